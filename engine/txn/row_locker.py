"""The interface between statements and a session's row locks."""

from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any, Final, Protocol

from exdbsql.engine.mvcc.base.snapshots import SnapshotRegistry
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.read_set import ReadSet

if TYPE_CHECKING:
    from exdbsql.engine.txn.session_sequences import OrderedSource
    from exdbsql.engine.txn.transaction import Transaction

Space = tuple[Any, ...]

Need = tuple[Space, Collection[Any], int]
"""A lock space, keys in it and a mode. The second element of the space is the ID of a table."""

NEW_KEY: Final = 1 << 29
"""A mode only in a `Need`: REPLACED on keys that no row has. It escalates to KEY_SHARE, which does not stop updates."""


class RowLocker(Protocol):
    """The row locks of a session.

    Attributes:
        selected: the rows that the running statement of an optimistic transaction has selected, with their lock mode.
        effects: functions that undo what the running statement has done outside its transaction.
    """

    selected: list[tuple[StoredTable, Sequence[Key], int]]
    effects: list[Callable[[], object]]

    @property
    def ordered(self) -> OrderedSource | None:
        """The session's source of ordered sequence values, or None if it uses the node's blocks."""

    @property
    def is_idle(self) -> bool:
        """Whether the session is between statements, and has no queued lock. Any thread may ask."""

    @property
    def has_lost_locks(self) -> bool:
        """Whether this node knows that the transaction's lock epoch has ended."""

    def lock(self, needs: Sequence[Need], waits: bool = True) -> bool:
        """Take locks in one request. Without `waits`, return False if one is busy; earlier ones may stay."""

    def expect(self, count: int) -> None:
        """Announce the locks of many rows, so that a lock on all rows can replace them from the start."""

    def lock_soon(self, needs: Sequence[Need], verify: Callable[[], None]) -> None:
        """Take locks and then call `verify`, at the latest in `settle`. Queued locks share one round trip."""

    def settle(self) -> None:
        """Take and verify the queued locks. This must precede all that could observe their outcome."""

    def end_statement(self) -> None:
        """Call `settle`, unless an enclosing statement will."""

    def before_volatile(self) -> None:
        """Settle the locks that ended statements have left in the queue."""

    def reach_server(self, space: Space) -> None:
        """Bring this node up to date with the transactions that have released locks in a space."""

    def unlock(self, needs: Sequence[Need], position: int) -> None:
        """Release those of the locks that were taken since a position."""

    @property
    def position(self) -> int:
        """The argument for `unlock_from`."""

    def unlock_from(self, position: int) -> None:
        """Release the locks that were taken since a position."""

    def claim(self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int) -> bool:
        """Lock all the rows without waiting, or return False and lock none."""

    def claim_first(
        self, transaction: Transaction, store: StoredTable, keys: Sequence[Key], mode: int, most: int, after: int = 0
    ) -> list[bool]:
        """Lock at most `most` of the first available rows, without waiting. Return which rows are now locked.

        The result covers at least the first key, and may end early. A repeated key counts each time. Rows that were
        locked after the log position `after` may count as unavailable.
        """

    def applied_since(self, position: int) -> int:
        """The log position that this node has applied, or 0 unless it has got a cluster-wide lock since `position`."""

    @property
    def round_trip_ms(self) -> float:
        """The network time of a request for a cluster-wide lock."""

    def await_reservations(self, store: StoredTable, keys: Sequence[Key]) -> None:
        """Wait while an exchange or a pending commit is changing one of these node-local rows."""

    def run_ddl(self, transaction: Transaction, work: Callable[[], object]) -> None:
        """Run long work before a commit. The session can cancel it, and reports the progress of its builds."""

    def for_commit(self, *, has_ddl: bool) -> Any:
        """What a replicated commit asks of the cluster's lock server, or None."""

    def lock_sequence(self, sequence_id: int) -> None:
        """With waiting locks, wait for uncommitted DDL on a sequence."""

    def before_large_object_write(self) -> None:
        """Raise an error unless this node can commit changes of large objects."""

    def counts_updates(self, store: StoredTable) -> bool:
        """Begin the update counts of a table if that is possible. Return whether this node's commits write them."""

    def share(self, transaction: Transaction, store: StoredTable, rows: dict[Key, Row | None]) -> None:
        """Require that committed rows keep these values until the commit."""

    def excludes_writers(self, store: StoredTable) -> bool:
        """Whether the transaction holds a table lock that makes other sessions' changes wait."""

    def shared_reads(self, transaction: Transaction) -> ReadSet:
        """Return the keys of those rows in their current tables, or raise ConflictError if one has changed."""


def written_by_others(
    snapshots: SnapshotRegistry, transaction: Transaction, store: StoredTable, keys: Sequence[Key]
) -> set[Key]:
    """The rows that other optimistic transactions on this node, which hold no locks, have changed."""
    found: set[Key] = set()
    for other in list(snapshots.holders):
        overlay = getattr(other, "by_table", {}).get(store)
        is_optimistic = other is not transaction and not getattr(other, "takes_locks", False)
        if overlay is not None and is_optimistic:
            found.update(filter(overlay.writes.__contains__, keys))
    return found
