"""``exdbsql serve DIR``: a durable server without a configuration file, standalone or with ``--join``.

A standalone server's directory has the format of ``connect("path/to/folder")``. A node's is its ``state_dir``.
"""

import asyncio
import errno
import logging
import os
import select
import shlex
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import quote

from exdbsql.cluster.transport.listening import listen_at
from exdbsql.common.address import Address, SharedName, parse_address
from exdbsql.common.shared_socket import SharingError
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.folder_start import FolderStart
from exdbsql.daemon.join import RETRY_S
from exdbsql.daemon.node import Node
from exdbsql.daemon.ports import reachable_locally
from exdbsql.daemon.serve import Initializer, Sharing, serve
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DuplicateNodeIdError, Error, OperationalError
from exdbsql.sharing.ownership import Ownership, enter

log = logging.getLogger("exdbsql.server")

_LONGEST_DELAY_S: Final = 30.0


def serve_folder(
    folder: Path, settings: FolderSettings, *, initialize: Initializer | None = None, until_eof: bool = False
) -> None:
    """Serve the database in `folder`, which is created if it is missing. Returns and raises like `serve`.

    Other processes of the account can attach, as they do to an application.
    """
    start = FolderStart(folder, settings, os.environ, is_embedded=False)
    pause, delay_s = _pause_until_eof if until_eof else time.sleep, RETRY_S
    with _owning(start.folder) as ownership:
        while True:
            config = start.config(pause)
            try:
                return _run(config, partial(_sharing, ownership, start), start, initialize, until_eof)
            except DuplicateNodeIdError as error:
                if not start.may_get_another_id:
                    error.hint = "Another process has this node's --advertise address, or a copy of its directory."
                    raise
            pause(delay_s)  # A cluster has appeared, and may have another ID for this address.
            delay_s = min(delay_s * 3, _LONGEST_DELAY_S)


@contextmanager
def _owning(folder: Path) -> Iterator[Ownership | None]:
    try:
        ownership = enter(SharedName(str(folder), is_folder=True), {"is_server": True})
    except SharingError as obstacle:
        log.warning("other processes cannot attach to the database: %s", obstacle)
        yield None
        return
    assert isinstance(ownership, Ownership)  # An owner refuses a server, or gives way to it.
    try:
        yield ownership
    finally:
        ownership.end()


@contextmanager
def _sharing(ownership: Ownership | None, start: FolderStart, node: Node) -> Iterator[None]:
    host = start.host(node)
    if ownership is not None:
        ownership.publish(host)
    try:
        yield
    finally:
        if ownership is not None:
            ownership.withdraw()


def _pause_until_eof(seconds: float) -> None:
    if select.select([0], [], [], seconds)[0] and not os.read(0, 4096):
        sys.exit()


def _run(
    config: NodeConfig, sharing: Sharing, start: FolderStart, initialize: Initializer | None, until_eof: bool
) -> None:
    _check_bindable(parse_address(config.sql.listen, lowest_port=0))
    try:
        greeting = partial(_how_to_connect, config.database.name)
        serve(
            config,
            greeting=greeting,
            initialize=initialize,
            until_eof=until_eof,
            sharing=sharing,
            archive=start.archive(config),
        )
    except Error as error:
        if error.sqlstate == sqlstate.INVALID_SCHEMA_DEFINITION and error.file is None:
            error.hint = "--schema only creates a database. Start without it, and change the tables with SQL."
        elif error.sqlstate == sqlstate.OBJECT_IN_USE and config.cluster is None:
            error.hint = "Connect to that process if it is a server, or stop it."
        raise


def _check_bindable(address: Address) -> None:
    """This precedes the start, so that a wrong address creates no database."""

    async def probe() -> None:
        (await listen_at(asyncio.Protocol, address.host, address.port, start_serving=False)).close()

    try:
        asyncio.run(probe())
    except OSError as error:
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            reason = "the port is in use or not permitted"
            hint = "Choose another port with --port N. --port 0 takes a free one."
        else:
            reason, hint = error.strerror or str(error), "Give --listen an address of this machine, or '*' for all."
        raise OperationalError(
            f"cannot serve SQL at {address}: {reason}", sqlstate=sqlstate.IO_ERROR, hint=hint
        ) from error


def _how_to_connect(database: str, bound: Address) -> list[str]:
    address = reachable_locally(bound)
    return [
        f"connect with:  psql -h {address.host} -p {address.port} -U exdb {shlex.quote(database)}",
        f"or the URL:    postgresql://exdb@{address}/{quote(database, safe='')}",
    ]
