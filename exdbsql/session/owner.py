"""The interface through which a session uses the database that opened it."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Protocol

from exdbsql.commands.context import CommandDatabase

if TYPE_CHECKING:
    from exdbsql.common.notifications import NotificationBroker, Sent
    from exdbsql.engine.txn.transaction import Transaction
    from exdbsql.monitoring.certificates import CertificateWatch
    from exdbsql.monitoring.statistics import Statistics
    from exdbsql.session.group_commit import GroupCommit
    from exdbsql.session.limits.watchdog import Watchdog
    from exdbsql.session.locking.lock_manager import LockManager


class SessionOwner(CommandDatabase, Protocol):
    """The database of a session."""

    broker: NotificationBroker
    locks: LockManager
    statistics: Statistics
    other_names: Collection[str]
    certificates: CertificateWatch
    watch: Watchdog
    group_commit: GroupCommit | None
    is_stopping: bool

    @property
    def node_id(self) -> int | None:
        """The node's ID, or None outside a cluster."""

    @property
    def is_closed(self) -> bool:
        """Whether the database has been closed."""

    @property
    def is_joining(self) -> bool:
        """Whether the node has yet to join its cluster."""

    @property
    def is_at_hand(self) -> bool:
        """Whether a statement can start without waiting."""

    def wait_ready(self) -> None:
        """Wait until the node has the cluster's rows."""

    def commit(self, transaction: Transaction, sync: bool = True, sent: Sent | None = None) -> None:
        """Commit locally or through the replicated log."""
