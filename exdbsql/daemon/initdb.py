"""Creates the superuser and the database of a container, and runs its scripts, once for the whole cluster.

1. The state is in the replicated dictionary. A database is *new* if it has never had a definition, *unfinished* while
   it has the role `INITDB_ROLE`, and otherwise *initialized*, as a restored one is. No object remains afterwards.
2. The first DDL creates that role and the last one drops it, so the state never goes back. A node that sees an
   initialized database in its own copy needs no quorum.
3. Any other node competes for an advisory lock. The holder catches up and reads the state again.
4. Scripts are not atomic, so the holder empties an unfinished database and begins again. No server admits remote
   clients to such a database (:mod:`exdbsql.auth.authenticator`). Clients on loopback cannot be told from scripts, and
   their work is lost too.
5. The session that holds the lock drops the role, so a node that has lost the lock cannot finish (R16). Its script is
   killed at the next check. Until then it fails only because the new holder has dropped its user, unless that is `exdb`.

`_run_scripts` runs the files of ``/docker-entrypoint-initdb.d``. They were written for PostgreSQL's image, so psql and
bash read them here too. Those programs report the line of an error.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from exdbsql.auth.authenticator import INITDB_ROLE, has_initdb_role
from exdbsql.common.address import Address
from exdbsql.daemon.ports import reachable_locally
from exdbsql.daemon.serve import NodeProcess
from exdbsql.engine.durability import progress
from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.schema.errors import Error, InterfaceError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.system_databases import is_initial
from exdbsql.session.session import Session

_LOCK: Final = int.from_bytes(b"initdb.d")
_RETRY_S: Final = 0.2

_CHECK_INTERVAL_S: Final = 0.2
# DISCARD ALL fails if a script ends inside a transaction, which would otherwise be rolled back silently.
_PSQL: Final = "psql --no-psqlrc --no-password --quiet --set ON_ERROR_STOP=1 --file {} --command 'DISCARD ALL'"
_COMMANDS: Final = {
    ".sql": _PSQL.format('"$0"'),
    ".sql.gz": 'gzip -dc "$0" | ' + _PSQL.format("-"),
    ".sql.xz": 'xz -dc "$0" | ' + _PSQL.format("-"),
    ".sql.zst": 'zstd -dc "$0" | ' + _PSQL.format("-"),
    ".sh": """if [ -x "$0" ]; then exec "$0"; fi; trap 'echo "$0:$LINENO: exit status $?" >&2' ERR; . "$0" """,
}


@dataclass(frozen=True, slots=True)
class Account:
    """The superuser of a new database, and the database in which its scripts start."""

    user: str
    password: str = field(repr=False)
    database: str


class Initdb:
    """One node's part in the initialization."""

    def __init__(self, node: NodeProcess, account: Account, scripts: Path) -> None:
        assert isinstance(node.service.address, Address)
        self._database, self._address = node.database, reachable_locally(node.service.address)
        self._account = account
        self._scripts = scripts

    def run(self) -> None:
        """Return when this node or another has initialized the database. Raises the error of this node's attempt."""
        while not self._is_initialized:
            with closing(self._database.open_session("")) as session:
                session.autocommit = True
                session.execute("SET default_transaction_read_only = off")  # A failed script may have changed it.
                if self._try_lock(session) and not self._is_initialized:
                    self._initialize(session)
                    return
            time.sleep(_RETRY_S)
        progress.log.info("the database is already initialized; POSTGRES_USER, POSTGRES_DB and scripts are skipped")

    @property
    def _is_initialized(self) -> bool:
        dictionary = self._database.dictionary
        is_new = dictionary.version == 0 and not dictionary.to_sql()
        return not (is_new or has_initdb_role(dictionary.access))

    def _try_lock(self, session: Session) -> bool:
        with suppress(Error):  # The node may have no cluster or no quorum yet.
            self._database.catch_up()
            if session.execute(f"SELECT pg_try_advisory_lock({_LOCK})").rows[0][0]:
                self._database.catch_up()
                return True
        return False

    def _initialize(self, session: Session) -> None:
        if not self._address.is_loopback and any(strict_paths.glob(self._scripts, "[!.]*")):
            raise InterfaceError(
                f"initialization scripts need loopback, but SQL listens only at {self._address}",
                sqlstate=sqlstate.CONFIG_FILE_ERROR,
                hint="Set EXDBSQL_SQL_LISTEN to * for the first start.",
            )
        if has_initdb_role(self._database.dictionary.access):
            progress.log.info("the last initialization failed or was interrupted; dropping what it has created")
            _empty(session)
        else:
            session.execute(f"CREATE ROLE {INITDB_ROLE} SUPERUSER")
        self._create_account(session)
        _run_scripts(self._scripts, self._environment(), check=lambda: session.execute("SELECT 1"))
        session.execute(f"DROP ROLE {INITDB_ROLE}")
        progress.log.info("the database is initialized")

    def _create_account(self, session: Session) -> None:
        account = self._account
        verb, user = "ALTER" if account.user == SUPERUSER else "CREATE", quote_name(account.user)
        attributes = "SUPERUSER CREATEDB CREATEROLE REPLICATION BYPASSRLS LOGIN"
        session.execute(f"{verb} ROLE {user} {attributes} PASSWORD {quote_text(make_verifier(account.password))}")
        if quote_name(account.database) not in _names(session, "SELECT datname FROM pg_database"):
            session.execute(f"CREATE DATABASE {quote_name(account.database)} OWNER {user}")

    def _environment(self) -> dict[str, str]:
        account, address = self._account, self._address
        return os.environ | {
            "POSTGRES_USER": account.user,
            "POSTGRES_PASSWORD": account.password,
            "POSTGRES_DB": account.database,
            "PGUSER": account.user,
            "PGPASSWORD": account.password,
            "PGDATABASE": account.database,
            "PGHOST": address.host,
            "PGPORT": str(address.port),
            "PGSSLMODE": "disable",
        }


def _empty(session: Session) -> None:
    """Drop what scripts can have created, except for `INITDB_ROLE`. The default database cannot be dropped."""
    session.execute(f"ALTER DATABASE {_names(session, 'SELECT current_database()')[0]} RESET ALL")
    for role in (SUPERUSER, "ALL"):
        session.execute(f"ALTER ROLE {role} RESET ALL")
    for name in _names(session, "SELECT datname FROM pg_database WHERE oid >= 16384 AND datistemplate"):
        session.execute(f"ALTER DATABASE {name} IS_TEMPLATE false")
    for name in _names(session, "SELECT datname FROM pg_database WHERE oid >= 16384 AND datname <> current_database()"):
        session.execute(f"DROP DATABASE {name} WITH (FORCE)")
    for name in (name for name in ("template1", "postgres") if not is_initial(session.dictionary, name)):
        if session.dictionary.has_database(name):
            session.execute(f"ALTER DATABASE {name} IS_TEMPLATE false")
            session.execute(f"DROP DATABASE {name} WITH (FORCE)")
        session.execute(f"CREATE DATABASE {name} TEMPLATE template0 IS_TEMPLATE {name == 'template1'}")
    for name in _names(session, "SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)'"):
        session.execute(f"DROP SCHEMA {name} CASCADE")
    session.execute("CREATE SCHEMA public AUTHORIZATION pg_database_owner")
    session.execute("GRANT USAGE ON SCHEMA public TO PUBLIC")
    for name in _names(session, "SELECT pubname FROM pg_publication"):
        session.execute(f"DROP PUBLICATION {name}")
    session.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    if roles := _names(session, f"SELECT rolname FROM pg_roles WHERE oid >= 16384 AND rolname <> '{INITDB_ROLE}'"):
        session.execute(f"DROP OWNED BY {', '.join(roles)} CASCADE")
        session.execute(f"DROP ROLE {', '.join(roles)}")


def _names(session: Session, query: str) -> list[str]:
    return [quote_name(name) for (name,) in session.execute(query).rows]


def _run_scripts(folder: Path, environment: Mapping[str, str], check: Callable[[], object]) -> None:
    """Run the scripts in `folder`, if it exists. `check` is called several times a second, and its error ends them.

    Raises:
        OperationalError: a script has failed.
    """
    # Kubernetes keeps the files of a volume in hidden folders.
    paths = [path for path in folder.iterdir() if not path.name.startswith(".")] if strict_paths.exists(folder) else []
    for path in sorted(paths, key=_dictionary_order):
        command = next((command for suffix, command in _COMMANDS.items() if path.name.endswith(suffix)), None)
        if command is None:
            progress.log.warning("ignoring %s: the name ends in none of %s", path, ", ".join(_COMMANDS))
            continue
        progress.log.info("running %s", path)
        if path.suffix == ".sql":
            _check_text(path)
        if status := _run(["bash", "-Eeo", "pipefail", "-c", command, str(path.absolute())], environment, check):
            raise _failure(path, f"exit status {status}")


def _dictionary_order(path: Path) -> tuple[list[tuple[bool, str]], str]:
    """PostgreSQL's image sorts in the locale en_US, which ignores case and puts punctuation before digits."""
    return [(character.isalnum(), character) for character in path.name.lower()], path.name


def _check_text(path: Path) -> None:
    """psql skips a line from its first zero byte, so it would pass over a whole file in UTF-16."""
    with path.open("rb") as file:
        if b"\0" in file.read(4096):
            raise _failure(path, "it has zero bytes and may be UTF-16; save it as UTF-8")


def _run(command: list[str], environment: Mapping[str, str], check: Callable[[], object]) -> int:
    check()
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    return process.wait(_CHECK_INTERVAL_S)
                check()
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def _failure(path: Path, why: str) -> OperationalError:
    return OperationalError(
        f"initialization script {path} failed: {why}",
        sqlstate=sqlstate.CONFIG_FILE_ERROR,
        hint="Correct the script and restart. The server then empties the database and runs all scripts again.",
    )
