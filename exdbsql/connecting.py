"""`connect` and `connect_async`. They do not need `init_runtime`.

The engine, the network client and asyncio are each imported by the first connection that needs them.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from exdbsql.backup.information import ArchiveParams, PathName, WithoutArchive, archive_params, check_without_archive
from exdbsql.cluster.parameters import check_bool
from exdbsql.common.address import is_remote_target
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.memory.collector import paused_collections

if TYPE_CHECKING:
    from exdbsql.dbapi.async_connection import AsyncConnection


def connect(
    target: str | Path | None = None,
    *,
    plain_values: bool = False,
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> Connection:
    """Open a connection.

    Args:
        target: None creates an in-memory database that closes with the connection. ``exdb://host:port/`` connects
            to a server, and ``exdb://h1:p1,h2:p2/`` to the first that responds; :mod:`exdbsql.client.options` lists the
            URL options. A ``postgresql://`` URL of an exdbsql server takes missing parts from libpq's variables.
            ``exdb:///NAME`` connects to a database opened with ``is_shm=True``. A directory path opens a
            durable database, which any number of processes can share, as with `open`.
        plain_values: return dict, list, str and timedelta in place of the database's own classes.
        archive: the folder or URL to which an embedded database archives backups and commits continuously.
        without_archive: needed to open a directory that has been archived without `archive`. With "pause", the commits
            wait for a later opening with it. "end" stops the archiving.

    Raises:
        InterfaceError: the target is invalid.
        OperationalError: no node responds (08001), or the directory is in use by another account (55006), needs its archive (55000), is
            damaged (XX001) or is inaccessible (58030).
    """
    check_bool("plain_values", plain_values)
    check_without_archive(without_archive)
    connection = _connect(target, archive_params(archive), without_archive)
    connection.plain_values = plain_values
    return connection


def _connect(
    target: str | Path | None, archive: ArchiveParams | None, without_archive: WithoutArchive | None
) -> Connection:
    if isinstance(target, str) and is_remote_target(target):
        if archive is not None or without_archive == "end":
            raise InterfaceError("archive: a server takes this setting from its configuration")
        _load("exdbsql.client.remote_session")
        from exdbsql.client.remote_session import connect_remote

        return Connection(connect_remote(target))
    if target is None:
        _load("exdbsql.database.private")
        from exdbsql.database.private import connect_private

        return connect_private(archive)
    from exdbsql.common.folder_paths import folder_path
    from exdbsql.daemon.folder_recipe import FolderRecipe
    from exdbsql.database.folder_settings import FolderSettings
    from exdbsql.sharing.shared_database import open_session

    settings = FolderSettings(archive=archive, without_archive=without_archive)
    return Connection(open_session(FolderRecipe(folder_path(target), settings)))


@cache
def _load(module: str) -> None:
    with paused_collections():
        import_module(module)


async def connect_async(
    target: str | Path | None = None,
    *,
    plain_values: bool = False,
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> AsyncConnection:
    """A connection for the tasks of the running event loop; arguments and errors are those of :func:`connect`."""
    import asyncio

    from exdbsql.dbapi.async_connection import AsyncConnection

    return AsyncConnection(
        await asyncio.to_thread(
            connect, target, plain_values=plain_values, archive=archive, without_archive=without_archive
        )
    )
