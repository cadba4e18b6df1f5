"""Values that describe backups to applications and to monitoring."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import BinaryIO

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

PathName = str | os.PathLike[str]
Place = PathName | BinaryIO
"""A path, the URL of an object, or an open binary file such as a pipe."""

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
    """

    database: str
    created_at: datetime
    rows: int
    cluster_id: int
    log_position: int
    node_id: int
    nodes: tuple[int, ...]
    is_current: bool


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """The outcome of a node's scheduled backups. Times are seconds since the epoch, and counts begin at its start."""

    last_success: float | None = None
    last_file: str | None = None
    last_failure: float | None = None
    last_error: str | None = None
    successes: int = 0
    failures: int = 0


def canceled() -> OperationalError:
    """The error of a canceled backup."""
    return OperationalError("canceling backup due to user request", sqlstate=sqlstate.QUERY_CANCELED)
