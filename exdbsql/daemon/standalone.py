"""``exdbsql serve DIR``: a durable server without a configuration file, standalone or with ``--join``.

A standalone server's directory has the format of ``connect("path/to/folder")``. A node's is its ``state_dir``.
"""

import errno
import logging
import os
import select
import shlex
import socket
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import quote

from exdbsql.backup.information import WithoutArchive
from exdbsql.common.address import DEFAULT_SQL_PORT, Address, parse_address
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.folder_options import FolderOptions, checked
from exdbsql.daemon.identity import stored_identity
from exdbsql.daemon.ignored_data import refuse_ignored_data
from exdbsql.daemon.join import RETRY_S, JoiningNode, JoinOptions
from exdbsql.daemon.ports import LOOPBACK, reachable_locally
from exdbsql.daemon.serve import Initializer, serve
from exdbsql.database.folders import checked_folder
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DuplicateNodeIdError, Error, InterfaceError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import local_path

log = logging.getLogger("exdbsql.server")

_CONFIGURATIONS: Final = ("node*.toml", "deployment.json")
_LONGEST_DELAY_S: Final = 30.0


def serve_folder(
    folder: Path,
    port: int | None,
    schema: Path | None,
    *,
    listen: str | None = None,
    archive: str | None = None,
    without_archive: WithoutArchive | None = None,
    join: JoinOptions | None = None,
    initialize: Initializer | None = None,
    until_eof: bool = False,
) -> None:
    """Serve the database in `folder`, which is created if it is missing. Returns and raises like `serve`."""
    options = FolderOptions(folder, listen, port, schema, archive, without_archive)
    join = (join or JoinOptions()).with_variables(os.environ)
    run = partial(_run, initialize=initialize, until_eof=until_eof)
    if join.founders:
        _serve_node(replace(options, folder=_node_directory(folder)), join, run, until_eof)
        return
    options = replace(options, folder=_data_directory(folder))
    values = options.values(refused=("EXDBSQL_CLUSTER_",), reason="needs --join or EXDBSQL_CLUSTER_JOIN")
    options.choose_sql_address(values["sql"], Address(LOOPBACK, DEFAULT_SQL_PORT))
    run(checked(values))


def _serve_node(options: FolderOptions, join: JoinOptions, run: Callable[[NodeConfig], None], until_eof: bool) -> None:
    node, pause = JoiningNode(options, join), _pause_until_eof if until_eof else time.sleep
    delay_s = RETRY_S
    while True:
        config = node.wait_for_config(pause)
        try:
            return run(config)
        except DuplicateNodeIdError as error:
            if not node.is_provisional or stored_identity(options.folder):
                error.hint = "Another process has this node's --advertise address, or a copy of its directory."
                raise
        pause(delay_s)  # A cluster has appeared, and may have another ID for this address.
        delay_s = min(delay_s * 3, _LONGEST_DELAY_S)


def _pause_until_eof(seconds: float) -> None:
    if select.select([0], [], [], seconds)[0] and not os.read(0, 4096):
        sys.exit()


def _run(config: NodeConfig, *, initialize: Initializer | None, until_eof: bool) -> None:
    _check_bindable(parse_address(config.sql.listen, lowest_port=0))
    try:
        greeting = partial(_how_to_connect, config.database.name)
        serve(config, greeting=greeting, initialize=initialize, until_eof=until_eof)
    except Error as error:
        if error.sqlstate == sqlstate.INVALID_SCHEMA_DEFINITION and error.file is None:
            error.hint = "--schema only creates a database. Start without it, and change the tables with SQL."
        elif error.sqlstate == sqlstate.OBJECT_IN_USE and config.cluster is None:
            error.hint = "Connect to that process if it is a server, or stop it."
        raise


def _node_directory(folder: Path) -> Path:
    path = local_path("DIR", folder).expanduser().resolve()
    if any(
        strict_paths.glob(path, "*.checkpoint")
    ):  # The check of the opening would come only after the wait for an ID.
        refuse_ignored_data(path, 0, is_disk=True, is_named=True)
    return path if _has_node(path) and not _has_configuration(path) else _data_directory(folder)


def _has_node(folder: Path) -> bool:
    return any(strict_paths.glob(folder, "node-*.marker.json")) or any(strict_paths.glob(folder, "node-[0-9]*/"))


def _has_configuration(folder: Path) -> bool:
    return any(any(strict_paths.glob(folder, pattern)) for pattern in _CONFIGURATIONS)


def _data_directory(folder: Path) -> Path:
    if _has_configuration(folder) or _has_node(folder) or _is_node_storage(folder.resolve()):
        raise InterfaceError(
            f"directory {str(folder)!r} belongs to a configured node",
            hint="Start the node with its --join or EXDBSQL_CLUSTER_JOIN, or its configuration: exdbsql serve -c FILE",
        )
    try:
        return checked_folder(folder)
    except InterfaceError as error:
        error.hint = (
            f"To use a configuration file, run: exdbsql serve -c {folder}"
            if strict_paths.is_file(folder)
            else "Give a new or empty directory, such as ./data, or one that holds a database."
        )
        raise


def _is_node_storage(folder: Path) -> bool:
    return os.path.exists(f"{folder}.marker.json")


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
    address = reachable_locally(bound)
    return [
        f"connect with:  psql -h {address.host} -p {address.port} -U exdb {shlex.quote(database)}",
        f"or the URL:    postgresql://exdb@{address}/{quote(database, safe='')}",
    ]
