"""Counts the rows that a node's commits have changed, for the statistics views. The counts are not stored."""

from collections import defaultdict
from collections.abc import Iterable
from time import time
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.schema.lexer.stored_names import split_name

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable


class Maintenance(NamedTuple):
    """The runs of VACUUM or ANALYZE on a table, with the time of the last and the rows that were counted until then."""

    runs: int = 0
    time_s: float | None = None
    rows: int = 0


_NEVER: Final = Maintenance()


class RowCounts:
    """A key counts once for each commit, by its state before and after that commit."""

    __slots__ = ("analyze", "deleted", "inserted", "updated", "vacuum")

    def __init__(self) -> None:
        self.inserted = self.updated = self.deleted = 0
        self.vacuum = self.analyze = _NEVER

    @property
    def changed(self) -> int:
        """The sum of the three counts."""
        return self.inserted + self.updated + self.deleted

    def note_vacuum(self) -> None:
        """Record a VACUUM."""
        self.vacuum = Maintenance(self.vacuum.runs + 1, time(), self.inserted)

    def note_analyze(self) -> None:
        """Record an ANALYZE."""
        self.analyze = Maintenance(self.analyze.runs + 1, time(), self.changed)

    @advisory("count changed rows")
    def note(self, written: int, deleted: int, growth: int) -> None:
        """Count a batch that has inserted or updated `written` rows, and has made the table `growth` rows larger."""
        self.inserted += growth + deleted
        self.updated += written - growth - deleted
        self.deleted += deleted

    def add(self, other: RowCounts) -> None:
        """Add the counts of another table."""
        self.inserted += other.inserted
        self.updated += other.updated
        self.deleted += other.deleted
        self.keep_maintenance(other)

    def keep_maintenance(self, other: RowCounts) -> None:
        """Take the runs of VACUUM and ANALYZE from an earlier store of the same table."""
        self.vacuum, self.analyze = max(self.vacuum, other.vacuum), max(self.analyze, other.analyze)


class RowCountsByDatabase:
    """The sums over the current tables and the dropped ones."""

    def __init__(self) -> None:
        self._retired: defaultdict[str, RowCounts] = defaultdict(RowCounts)

    @advisory("count changed rows")
    def retire(self, store: StoredTable, successor: StoredTable | None = None) -> None:
        """Move the counts of a store to its successor, or else to the sum of its database."""
        counts, store.counts = store.counts, RowCounts()
        (self._retired[split_name(store.name)[0]] if successor is None else successor.counts).add(counts)

    def total(self, database: str, stores: Iterable[StoredTable]) -> RowCounts:
        """The sum for a database that has these tables."""
        total = RowCounts()
        for counts in (self._retired[database], *(store.counts for store in stores)):
            total.add(counts)
        return total

    def forget(self, database: str) -> None:
        """Drop the counts that `retire` has added to a database."""
        self._retired.pop(database, None)
