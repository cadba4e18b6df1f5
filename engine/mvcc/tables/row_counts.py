"""Counts the rows that a node's commits have changed, for the statistics views. The counts are not stored."""

from collections import defaultdict
from collections.abc import Iterable
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.schema.lexer.stored_names import split_name

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable


class RowCounts:
    """A key counts once for each commit, by its state before and after that commit."""

    __slots__ = ("deleted", "inserted", "updated")

    def __init__(self) -> None:
        self.inserted = self.updated = self.deleted = 0

    @advisory("count changed rows")
    def note(self, written: int, deleted: int, growth: int) -> None:
        """Count a batch that has inserted or updated `written` rows, and has made the table `growth` rows larger."""
        self.inserted += growth + deleted
        self.updated += written - growth - deleted
        self.deleted += deleted

    def add(self, other: "RowCounts") -> None:
        """Add the counts of another table."""
        self.inserted += other.inserted
        self.updated += other.updated
        self.deleted += other.deleted


class RowCountsByDatabase:
    """The sums over the current tables and the dropped ones."""

    def __init__(self) -> None:
        self._retired: defaultdict[str, RowCounts] = defaultdict(RowCounts)

    @advisory("count changed rows")
    def retire(self, store: "StoredTable", successor: "StoredTable | None" = None) -> None:
        """Move the counts of a store to its successor, or else to the sum of its database."""
        counts, store.counts = store.counts, RowCounts()
        (self._retired[split_name(store.name)[0]] if successor is None else successor.counts).add(counts)

    def total(self, database: str, stores: Iterable["StoredTable"]) -> RowCounts:
        """The sum for a database that has these tables."""
        total = RowCounts()
        for counts in (self._retired[database], *(store.counts for store in stores)):
            total.add(counts)
        return total

    def forget(self, database: str) -> None:
        """Drop the counts that `retire` has added to a database."""
        self._retired.pop(database, None)
