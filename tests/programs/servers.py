"""The servers that run programs: PostgreSQL, one exdbsql node, or three."""

import os
import re
import shutil
import sys
import tempfile
import uuid
from contextlib import closing
from pathlib import Path

import released
import tiny_batches
from psycopg.conninfo import make_conninfo

import forked
from exdbsql.daemon.local_cluster import LocalCluster

from .sessions import Failure, Session

POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")
ROLES = ("program_ann", "program_bob")
OWN_SETTINGS = (":own.a", ":own.b")
"""Only these may be set for all roles, because others use the same PostgreSQL."""
PLACES = {"node": ["auto"], "disk": ["disk"], "cluster": ["memory", "disk", "auto"]}
"""The `storage` key of each node of a target. Under `auto`, the smallest budget moves large tables."""
LOGGED_ERROR = re.compile(r"^.*(\bERROR\b|\bCRITICAL\b|Traceback)", re.MULTILINE)


def temporary_folder():
    """Programs kill processes and not the machine, so syncs to a real disk would only take time."""
    return Path(tempfile.mkdtemp(prefix="exdbsql-programs-", dir="/dev/shm" if os.path.isdir("/dev/shm") else None))


class Server:
    """`own` names a role that can log in, and is the prefix of `OWN_SETTINGS`. Programs run in `database`."""

    own = database = "program"

    def filled(self, text):
        return text.replace(":own", self.own).replace(":database", self.database)

    def login(self, number):
        return make_conninfo(self.url(number), user=self.own, password=self.own)

    def copy(self, number):
        """Continue in a copy under another name, and drop the template."""
        old, new = self.database, f"{self.own}_copy" if self.database == self.own else self.own
        with closing(self.admin(number)) as admin:
            admin.require(f"ALTER DATABASE {old} IS_TEMPLATE true ALLOW_CONNECTIONS false")
            try:
                admin.require(f"CREATE DATABASE {new} TEMPLATE {old}")
            finally:
                admin.require(f"ALTER DATABASE {old} IS_TEMPLATE false")
            self.database = new
            admin.require(f"DROP DATABASE {old} WITH (FORCE)")


class PostgreSQL(Server):
    """A database, a role and settings of its own. Concurrent runs share `ROLES`, and the last run drops them."""

    configuring = "SELECT pg_advisory_xact_lock(hashtext('settings of programs'));"
    """The values for all roles are one row, and a concurrent update of it fails."""

    def __init__(self):
        self.own = self.database = f"programs_{uuid.uuid4().hex[:12]}"
        self._admin = self.admin(0)
        self._admin.require("SELECT pg_advisory_lock_shared(hashtext('programs'))")
        self._admin.require(f"CREATE ROLE {self.own} LOGIN PASSWORD '{self.own}'")
        for role in ROLES:
            self._admin.run(f"CREATE ROLE {role}")

    def url(self, number):
        return make_conninfo(POSTGRESQL, dbname=self.database, options="-c jit=off")

    def admin(self, number):
        return Session(POSTGRESQL)

    def empty(self):
        self._drop()
        self._admin.require(f"CREATE DATABASE {self.database}")

    def reset_settings(self):
        for scope in (":own", ":own IN DATABASE :database", "ALL IN DATABASE :database"):
            self._admin.run(self.filled(f"ALTER ROLE {scope} RESET ALL"))  # The database may not exist yet.
        for name in OWN_SETTINGS:
            self._admin.require(self.filled(f"{self.configuring} ALTER ROLE ALL RESET {name}"))

    def _drop(self):
        self.reset_settings()
        self._admin.require(f"DROP DATABASE IF EXISTS {self.database} WITH (FORCE)")

    def close(self):
        self._drop()
        self._admin.require(f"DROP ROLE {self.own}")
        if self._admin.require("SELECT 1 WHERE pg_try_advisory_lock(hashtext('programs'))"):
            self._admin.run(f"DROP ROLE {', '.join(ROLES)}")
        self._admin.close()


class Nodes(LocalCluster):
    """Durable node processes that run the code of `commit`, or else that of the working tree."""

    commit = None

    @classmethod
    def configure(cls, places, commit=None):
        nodes = cls.create(temporary_folder(), len(places))
        nodes.use(commit)
        for node, place in enumerate(places):
            path = nodes.folder / f"node{node}.toml"
            keys = f'memory = "2GB"\nstorage = "{place}"\ntable_budget = "1MB"'
            text = re.sub(r"(?m)^memory = .*", keys, path.read_text())
            path.write_text(text if len(places) > 1 else text.partition("[cluster]")[0])
        return nodes

    def use(self, commit):
        self.commit, self.popen = commit, forked.Popen

    def cli(self, *arguments):
        program = [str(Path(sys.executable).with_name("exdbsql"))]
        return [*(released.python(released.CLI, self.commit) if self.commit else program), *map(str, arguments)]

    def command(self, node):
        path = self._file(node, "toml")
        command = self.cli("serve", *([] if self.commit else ["--until-eof"]), "-c", path)
        if self.commit or 'storage = "disk"' not in path.read_text():
            return command
        return [sys.executable, "-P", tiny_batches.__file__, *command[1:]]

    def is_ready(self, node):
        if len(self.nodes) > 1:
            return super().is_ready(node)
        self.connect(node).close()
        return True

    def check(self):
        """Fail if a node has logged an error or has stopped."""
        for node in self.processes:
            log = (self.folder / f"node{node}.log").read_text(errors="replace")
            if error := LOGGED_ERROR.search(log):
                raise Failure("a node logged an error", f"node {node}: {log[error.start() :][:8000]}")
            if not self.is_running(node):
                raise Failure("a node stopped", f"node {node}: {self.log(node)}")

    def close(self):
        for node in list(self.processes):
            self.kill(node)
        self.__exit__()
        shutil.rmtree(self.folder)


class Target(Server):
    """The exdbsql under test. Its nodes serve one program after another, and start anew after `close`."""

    configuring = "SET synchronous_commit = 'all';"

    def __init__(self, name, commit=None):
        self.name, self.size, self._commit = name, len(PLACES[name]), commit
        self.nodes = None

    def url(self, number):
        return f"postgresql://exdb@{self._addresses[number % self.size]}/{self.database}"

    def admin(self, number):
        session = Session(self.nodes.url(number % self.size))
        session.require(self.configuring)
        return session

    def empty(self):
        setup = [f"DROP DATABASE {self.database} WITH (FORCE)", f"DROP ROLE {self.own}"]
        if self.nodes is None:
            self.nodes = Nodes.configure(PLACES[self.name], self._commit)
            self.nodes.__enter__()
            self._addresses = [self.nodes.address(node) for node in range(self.size)]
            setup = [f"CREATE ROLE {role}" for role in ROLES]
        with closing(self.admin(0)) as admin:
            admin.run("ALTER ROLE ALL RESET ALL")  # An earlier commit may lack the statement.
            login = f"CREATE ROLE {self.own} LOGIN PASSWORD '{self.own}'"
            for statement in [*setup, login, f"CREATE DATABASE {self.database}"]:
                admin.require(statement)

    def restart(self, numbers, *, kill):
        nodes = sorted({number % self.size for number in numbers})
        for node in nodes:
            if kill:
                self.nodes.kill(node)
            elif code := self.nodes.terminate(node):
                raise Failure(f"a node exited with code {code}", self.nodes.log(node))
        for node in nodes:
            self.nodes.start(node)
        for node in range(self.size):
            self.nodes.wait_ready(node)

    def dump_and_restore(self, tool):
        """Replace the database by its dump."""
        script = str(self.nodes.folder / "dump.sql")
        if tool == "pg_dump":
            dump, restore = ["pg_dump", self.url(1)], ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", self.url(0)]
        else:
            url = f"exdb://{self._addresses[-1]}/{self.database}"
            dump, restore = self.nodes.cli("dump", url, "--one-node"), self.nodes.cli("shell", url)
        _run_tool("the dump failed", [*dump, "-f", script])
        self.empty()
        _run_tool("the restore failed", [*restore, "-f", script])

    def close(self):
        if self.nodes is not None:
            self.nodes.close()
            self.nodes = None


def _run_tool(kind, command):
    done = forked.run(command)
    if done.returncode:
        raise Failure(kind, done.stderr[-2000:])
