"""``exdbsql serve DIR``: a durable standalone server without a configuration file.

The directory has the same format as that of ``connect("path/to/folder")``.
"""

import os
from pathlib import Path
from typing import Any, Final

from exdbsql.common.address import Address
from exdbsql.daemon.config import NodeConfig, check_config
from exdbsql.daemon.environment import apply_overrides
from exdbsql.daemon.ports import LOOPBACK, ports_free
from exdbsql.daemon.serve import serve
from exdbsql.database.folders import checked_folder
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, InterfaceError, OperationalError

_NODE_FILES: Final = ("node*.toml", "node-*.marker.json", "deployment.json")


def serve_folder(folder: Path, port: int, schema: Path | None, *, until_eof: bool = False) -> None:
    """Serve the database in `folder`, which is created if it is missing. Returns and raises like `serve`."""
    config = _config(_data_directory(folder), port, schema)
    if not ports_free([port]):  # checked first, so that a failed start creates no database
        raise OperationalError(
            f"cannot serve SQL at {config.sql.listen}: the port is in use or not permitted",
            sqlstate=sqlstate.IO_ERROR,
            hint="Choose another port with --port N. --port 0 takes a free one.",
        )
    try:
        serve(config, greeting=_how_to_connect, until_eof=until_eof)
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


def _config(folder: Path, port: int, schema: Path | None) -> NodeConfig:
    """The environment can set every key that the command line does not determine."""
    values: dict[str, Any] = {"database": {"memory": "100%"}, "sql": {}}
    apply_overrides(values, NodeConfig, os.environ)
    values.pop("cluster", None)
    values["database"] |= {
        "name": "exdb",
        "schema": str(schema or os.devnull),
        "is_disk": True,
        "state_dir": str(folder),
    }
    values["sql"]["listen"] = str(Address(LOOPBACK, port))
    return check_config(values, Path("environment"))


def _how_to_connect(address: Address) -> list[str]:
    return [
        f"connect with:  psql -h {address.host} -p {address.port} -U exdb exdb",
        f"or the URL:    postgresql://exdb@{address}/exdb",
    ]
