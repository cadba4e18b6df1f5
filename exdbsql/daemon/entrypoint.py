"""Starts a server from the variables of PostgreSQL's container image."""

import logging
import os
from pathlib import Path
from typing import Final

from exdbsql.daemon.initdb import Account, Initdb
from exdbsql.daemon.standalone import serve_folder
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.encodings import decode_file

log = logging.getLogger("exdbsql.server")

_ADMIN_PASSWORD: Final = "EXDBSQL_SQL_ADMIN_PASSWORD"
_IGNORED: Final = ("PGDATA", "POSTGRES_HOST_AUTH_METHOD", "POSTGRES_INITDB_ARGS", "POSTGRES_INITDB_WALDIR")
_POSTGRESQL_VOLUMES: Final = ("/var/lib/postgresql", "/var/lib/postgresql/data")


def serve_container(folder: Path, scripts: Path) -> None:
    """Serve `folder`, and initialize its database if it is new. Returns and raises like `serve`."""
    account = _account()
    _check_volumes(folder)
    for name in _IGNORED:
        if os.environ.get(name):
            log.warning("environment variable %s is ignored", name)
    if not (os.environ.get(_ADMIN_PASSWORD) or os.environ.get(f"{_ADMIN_PASSWORD}_FILE")):
        os.environ[_ADMIN_PASSWORD] = account.password
    serve_folder(folder, FolderSettings(), initialize=lambda node: Initdb(node, account, scripts).run())


def _account() -> Account:
    user, password = _value("POSTGRES_USER") or "postgres", _value("POSTGRES_PASSWORD")
    if not password:
        raise _error("the superuser has no password", "Set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE.")
    return Account(user, password, _value("POSTGRES_DB") or user)


def _value(name: str) -> str:
    value, path = os.environ.get(name, ""), os.environ.get(f"{name}_FILE")
    if not path:
        return value
    if value:
        raise _error(f"both {name} and {name}_FILE are set", "Unset one of them.")
    try:
        return decode_file(Path(path).read_bytes()).rstrip("\r\n")
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not UTF-8 text"
        raise _error(f"cannot read {path}, which {name}_FILE names: {why}") from None


def _check_volumes(folder: Path) -> None:
    """After a change of only the image's name, the rows would go to an anonymous volume and be lost with it."""
    if not (folder.is_relative_to(_POSTGRESQL_VOLUMES[0]) or strict_paths.exists(folder)):
        for path in filter(os.path.ismount, _POSTGRESQL_VOLUMES):
            raise _error(
                f"a volume is mounted at {path}, but the database would be created in {folder}",
                f"Mount a new volume at {folder.parent} instead.",
            )


def _error(message: str, hint: str | None = None) -> InterfaceError:
    return InterfaceError(message, sqlstate=sqlstate.CONFIG_FILE_ERROR, hint=hint)
