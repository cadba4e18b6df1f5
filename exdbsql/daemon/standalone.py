"""``exdbsql serve DIR``: a durable standalone server without a configuration file.

The directory has the same format as that of ``connect("path/to/folder")``.
"""

import errno
import logging
import os
import shlex
import socket
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from exdbsql.common.address import DEFAULT_SQL_PORT, Address, parse_address
from exdbsql.daemon.config import NodeConfig, check_config
from exdbsql.daemon.environment import apply_overrides
from exdbsql.daemon.ports import LOOPBACK
from exdbsql.daemon.serve import Initializer, serve
from exdbsql.database.folders import checked_folder
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, InterfaceError, OperationalError

log = logging.getLogger("exdbsql.server")

_NODE_VARIABLES: Final = ("EXDBSQL_CLUSTER_", "EXDBSQL_DATABASE_IS_DISK", "EXDBSQL_DATABASE_STATE_DIR")
_NODE_FILES: Final = ("node*.toml", "node-*.marker.json", "deployment.json")


def serve_folder(
    folder: Path,
    port: int | None,
    schema: Path | None,
    *,
    listen: str | None = None,
    archive: str | None = None,
    initialize: Initializer | None = None,
    until_eof: bool = False,
) -> None:
    """Serve the database in `folder`, which is created if it is missing. Returns and raises like `serve`."""
    config = _config(_data_directory(folder), listen, port, schema, archive)
    _check_bindable(parse_address(config.sql.listen, lowest_port=0))
    try:
        greeting = partial(_how_to_connect, config.database.name)
        serve(config, greeting=greeting, initialize=initialize, until_eof=until_eof)
    except Error as error:
        if error.sqlstate == sqlstate.INVALID_SCHEMA_DEFINITION and error.file is None:
            error.hint = "--schema only creates a database. Start without it, and change the tables with SQL."
        elif error.sqlstate == sqlstate.OBJECT_IN_USE:
            error.hint = "Connect to that process if it is a server, or stop it."
        raise


def _data_directory(folder: Path) -> Path:
    if any(any(folder.glob(pattern)) for pattern in _NODE_FILES) or _is_node_storage(folder.resolve()):
        raise InterfaceError(
            f"directory {str(folder)!r} belongs to a configured node",
            hint="Start the node with its configuration: exdbsql serve -c FILE",
        )
    try:
        return checked_folder(folder)
    except InterfaceError as error:
        error.hint = (
            f"To use a configuration file, run: exdbsql serve -c {folder}"
            if folder.is_file()
            else "Give a new or empty directory, such as ./data, or one that holds a database."
        )
        raise


def _is_node_storage(folder: Path) -> bool:
    return os.path.exists(f"{folder}.marker.json")


def _config(folder: Path, listen: str | None, port: int | None, schema: Path | None, archive: str | None) -> NodeConfig:
    """The command line overrides the environment, which overrides the defaults."""
    database: dict[str, Any] = {"name": "exdb", "schema": os.devnull, "memory": "100%"}
    sql: dict[str, Any] = {"listen": LOOPBACK}
    values: dict[str, Any] = {"database": database, "sql": sql}
    for name in apply_overrides(values, NodeConfig, os.environ):
        if name.upper().startswith(_NODE_VARIABLES):
            log.warning("environment variable %s is ignored: it applies only to serve -c FILE", name)
    values.pop("cluster", None)
    if archive is not None:
        values.setdefault("archive", {})["url"] = archive
    database |= {"schema": str(schema or database["schema"]), "is_disk": True, "state_dir": str(folder)}
    address = parse_address(sql["listen"], default_port=DEFAULT_SQL_PORT, lowest_port=0)
    if listen is not None:
        address = parse_address(listen, default_port=address.port, lowest_port=0)
    sql["listen"] = str(address if port is None else Address(address.host, port))
    if not address.is_loopback:
        _require_password(sql)
    return check_config(values, Path("environment"))


def _require_password(sql: dict[str, Any]) -> None:
    """Loopback clients need it too, because a proxy or a container's port mapping makes remote clients look local."""
    if not (sql.get("admin_password") or sql.get("admin_password_file")):
        hint = "Set EXDBSQL_SQL_ADMIN_PASSWORD or EXDBSQL_SQL_ADMIN_PASSWORD_FILE for the user exdb."
    elif sql.setdefault("auth", "password") != "password":
        hint = "Unset EXDBSQL_SQL_AUTH."
    else:
        return
    raise InterfaceError(
        f"{sql['listen']} is reachable from the network, so the server requires a password",
        sqlstate=sqlstate.CONFIG_FILE_ERROR,
        hint=hint,
    )


def _check_bindable(address: Address) -> None:
    """This precedes the start, so that a wrong address creates no database."""
    try:
        family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
        socket.create_server((address.host, address.port), family=family).close()
    except OSError as error:
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            reason = "the port is in use or not permitted"
            hint = "Choose another port with --port N. --port 0 takes a free one."
        else:
            reason, hint = error.strerror or str(error), "Give --listen an address of this machine, or 0.0.0.0 for all."
        raise OperationalError(
            f"cannot serve SQL at {address}: {reason}", sqlstate=sqlstate.IO_ERROR, hint=hint
        ) from error


def _how_to_connect(database: str, bound: Address) -> list[str]:
    address = Address({"0.0.0.0": LOOPBACK, "::": "::1"}.get(bound.host, bound.host), bound.port)
    return [
        f"connect with:  psql -h {address.host} -p {address.port} -U exdb {shlex.quote(database)}",
        f"or the URL:    postgresql://exdb@{address}/{quote(database, safe='')}",
    ]
