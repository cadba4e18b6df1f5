"""Values that describe backups to applications and to monitoring."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, BinaryIO, Literal, get_args

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InvalidParameterError, NoQuorumError, OperationalError

if TYPE_CHECKING:
    from exdbsql.backup.stores import ObjectStore

PathName = str | os.PathLike[str]
Place = PathName | BinaryIO
"""A path, the URL of an object, or an open binary file such as a pipe."""

WithoutArchive = Literal["pause", "end"]
"""What a start without an archive does with a directory that has been archived."""

Progress = Callable[[int, int], object]
"""Receives the amount of work done and the total. An exception that it raises stops the work."""


@dataclass(frozen=True, slots=True)
class BackupInfo:
    """The description of a backup.

    Attributes:
        database: the name of the database.
        created_at: the time of the snapshot, in UTC.
        rows: the number of rows.
        cluster_id: the cluster's ID, or 0 for a standalone database.
        log_position: the position of the last change from the cluster's log.
        node_id: the node that wrote the backup. A standalone database counts as node 0.
        nodes: the nodes whose LOCAL and DISTRIBUTED rows it contains.
        is_current: false if the node had no quorum or was detached, and so may have lacked recent commits.
        missing_nodes: the members whose LOCAL and DISTRIBUTED rows it lacks, other than confined sites.
        database_id: the ID of a standalone database, or else 0.
        has_node_local_tables: whether the database has a LOCAL or DISTRIBUTED table. It is false in a file
            of a format before 5, and from a server of release 0.5.0 or older.
    """

    database: str
    created_at: datetime
    rows: int
    cluster_id: int
    log_position: int
    node_id: int
    nodes: tuple[int, ...]
    is_current: bool
    missing_nodes: tuple[int, ...] = ()
    database_id: int = 0
    has_node_local_tables: bool = False

    @property
    def source_id(self) -> int:
        """The ID of the cluster or of the standalone database, or 0 if the backup does not record it."""
        return self.cluster_id or self.database_id


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """The outcome of a node's scheduled backups. Times are seconds since the epoch, and counts begin at its start."""

    last_success: float | None = None
    last_file: str | None = None
    last_failure: float | None = None
    last_error: str | None = None
    successes: int = 0
    failures: int = 0


@dataclass(frozen=True, slots=True)
class ArchiveParams:
    """The settings of continuous archiving.

    Attributes:
        url: a folder, or the URL of an object store.
        retention: the period within which every moment can be restored.
        backup_interval: the time between backups. The retention limits it.
        recipients: the age public keys for which the archive is encrypted.
        history_limit: the most bytes of commits that wait on the node. The default is the last one, or 4 GB.
        interval: the time between uploads of commits. The default is 2 seconds.
    """

    url: PathName
    retention: timedelta = timedelta(days=7)
    backup_interval: timedelta = timedelta(days=1)
    recipients: str | Sequence[str] = ()
    history_limit: int | None = None
    interval: timedelta | None = None

    def __post_init__(self) -> None:
        for name in ("retention", "backup_interval", *["interval"] * (self.interval is not None)):
            if not isinstance(value := getattr(self, name), timedelta) or value <= timedelta():
                raise InvalidParameterError(f"{name}: expected a positive timedelta, got {value!r}")
        if (limit := self.history_limit) is not None and (type(limit) is not int or limit < 1):
            raise InvalidParameterError(f"history_limit: expected bytes, got {limit!r}")
        archive_store(self)


class ArchiveUrl(ArchiveParams):
    """An archive for which only the URL was given. A folder completes it with the settings that it has recorded."""

    __slots__ = ()


def archive_store(params: ArchiveParams) -> ObjectStore:
    """Check the location and the keys, without contacting the store."""
    from exdbsql.backup.encryption import Keys
    from exdbsql.backup.stores import open_store

    return open_store(params.url, Keys(params.recipients), "archive")


def with_absolute_url(params: ArchiveParams) -> ArchiveParams:
    """The same settings for a process with another working directory."""
    from exdbsql.backup.stores import is_url

    return params if is_url(params.url) else replace(params, url=archive_store(params).location)


def archive_params(given: PathName | ArchiveParams | None) -> ArchiveParams | None:
    """Check an `archive` argument."""
    return given if isinstance(given, ArchiveParams | None) else ArchiveUrl(given)


def check_without_archive(given: object) -> None:
    """Check a `without_archive` argument."""
    if given not in (None, *get_args(WithoutArchive)):
        raise InvalidParameterError(f'without_archive: expected "pause" or "end", got {given!r}')


@dataclass(frozen=True, slots=True)
class ArchiveStatus:
    """The state of a node's archiving. Times are seconds since the epoch.

    Attributes:
        lag_s: the time since the archive last had all commits of the node, or 0 if it has them now.
        gap_start, gap_end: the last gap. It has no end until a new backup is stored.
    """

    url: str | None
    timeline: str = ""
    lag_s: float = 0.0
    last_backup: float | None = None
    gaps: int = 0
    gap_start: float | None = None
    gap_end: float | None = None
    failures: int = 0
    is_failing: bool = False
    last_error: str | None = None


def stale_error(node_id: int, reason: str, *, lacks_nodes: bool) -> NoQuorumError:
    """The error for a node that cannot tell whether it has all commits."""
    flags, keywords = (" --one-node", ", all_nodes=False") if lacks_nodes else ("", "")
    return NoQuorumError(
        f"node {node_id} may lack recent commits: {reason}",
        hint="Connect to a node with a quorum. To save what this node has, "
        f"give --allow-stale{flags}, or allow_stale=True{keywords} in Python.",
    )


def canceled() -> OperationalError:
    """The error of a canceled backup."""
    return OperationalError("canceling backup due to user request", sqlstate=sqlstate.QUERY_CANCELED)
