"""`open`: a durable database or a cluster node in the application, in one call."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from exdbsql.backup.information import ArchiveParams, PathName, WithoutArchive, archive_params, check_without_archive
from exdbsql.cluster.parameters import check_bool, check_int, check_str
from exdbsql.common.folder_paths import folder_path
from exdbsql.daemon.folder_recipe import FolderRecipe
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.schema.errors import InvalidParameterError
from exdbsql.schema.files.local_paths import local_path, refuse_url
from exdbsql.schema.files.schema_sources import is_path
from exdbsql.sharing.shared_database import SharedDatabase


def open(
    folder: str | Path,
    *,
    schema: str | Path | None = None,
    join: str | Sequence[str] | None = None,
    advertise: str | None = None,
    certs: PathName | None = None,
    no_tls: bool = False,
    listen: str | None = None,
    port: int | None = None,
    http: str | bool = False,
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
    in_process: bool = True,
) -> SharedDatabase:
    """Open the durable database in a folder, which is created if it is missing.

    Any number of processes of one account can open the same folder. The first one owns the database, and the others
    attach to it. The options and the ``EXDBSQL_`` variables are those of ``exdbsql serve DIR``.

    Args:
        folder: its path.
        schema: the SQL text or the file from which a new database is created.
        join: the first nodes of the cluster, each as ``HOST[:PORT]``. The call does not wait for a quorum.
        advertise: this node's cluster address, if it cannot be found in `join`.
        certs: a folder from ``exdbsql certs --create``.
        no_tls: allow clear text beyond loopback.
        listen, port: also serve SQL at this TCP address.
        http: serve ``/ready``, the metrics and the status page, at the default address or at ``HOST:PORT``.
        archive: the folder or URL to which backups and commits are archived continuously.
        without_archive: with "pause", the commits wait for a later opening with the archive. "end" stops the archiving.
        in_process: whether this process may own the database. A program that only uses `url` gains nothing from that.

    Raises:
        InterfaceError: the folder holds something else, or an option or a variable is invalid.
        InvalidParameterError: an argument is invalid, or contradicts the process that has the folder open.
        ProgrammingError: the stored definitions differ from `schema` (42P15).
        OperationalError: a port is in use, or the folder is damaged (XX001) or inaccessible (58030).
    """
    path = folder_path(folder, "folder")
    check_without_archive(without_archive)
    if not isinstance(schema, str | Path | None):
        raise InvalidParameterError(f"schema: expected SQL text or a path, got {type(schema).__name__}")
    refuse_url("schema", schema or "")
    is_file = bool(schema) and is_path(schema or "")
    settings = FolderSettings(
        schema=None if is_file or not schema else str(schema),
        schema_file=_absolute("schema", schema) if schema and is_file else None,
        join=None if join is None else _founders(join),
        advertise=None if advertise is None else check_str("advertise", advertise),
        certs=None if certs is None else _absolute("certs", certs),
        no_tls=check_bool("no_tls", no_tls) or None,
        listen=None if listen is None else check_str("listen", listen),
        port=None if port is None else check_int("port", port, 0, 65535),
        http=None if http is False else "" if http is True else check_str("http", http),
        archive=archive_params(archive),
        without_archive=without_archive,
    )
    variables = {name: text for name, text in os.environ.items() if name.upper().startswith("EXDBSQL_")}
    recipe = FolderRecipe(path, settings.with_variables(variables), variables, not check_bool("in_process", in_process))
    return SharedDatabase(recipe)


OPEN_OPTIONS: Final = frozenset(open.__kwdefaults__ or ())
"""The names of the options of `open`."""


def _absolute(option: str, name: PathName) -> str:
    if not isinstance(name, str | os.PathLike):
        raise InvalidParameterError(f"{option}: expected a path, got {type(name).__name__}")
    return str(local_path(option, name).expanduser().absolute())


def _founders(join: str | Sequence[str]) -> str:
    addresses = [join] if isinstance(join, str) else join
    if not (isinstance(addresses, Sequence) and addresses and all(isinstance(one, str) and one for one in addresses)):
        raise InvalidParameterError(f'join: expected addresses such as ["a", "b", "c:5600"], got {join!r}')
    return ",".join(addresses)
