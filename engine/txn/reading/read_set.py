"""The read set of a SERIALIZABLE transaction.

A read depends on one of these parts of a table:

- Keys that were returned or looked up, whether or not a row existed.
- Index values and ranges. A row that enters one is a phantom.
- The whole table, after a scan.

A row that leaves a range is detected by its key, and a row that enters one by its current value. Validation thus needs
only the newest rows, so every node can perform it (:mod:`exdbsql.engine.txn.certifying.serialized_read_set`).

Only index conditions are recorded. A filtered scan depends on the whole table. Any new row counts as a phantom of a
costly index, because validation holds the commit lock.
"""

from collections.abc import Callable, Iterable
from typing import Any

from exdbsql.engine.mvcc.base.sorted_set import within
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable

Range = tuple[Any, Any, bool, bool]
"""(low, high, low inclusive, high inclusive), as ``Reads.range`` takes them."""


class TableReads:
    """A transaction's reads of one table.

    Attributes:
        whole: the table was scanned, so the other attributes are ignored.
        keys: the keys looked up or returned.
        values: equality lookups, by index.
        ranges: range lookups, by index.
    """

    __slots__ = ("keys", "ranges", "values", "whole")

    def __init__(self) -> None:
        self.whole = False
        self.keys: set[Key] = set()
        self.values: dict[Index, set[Any]] = {}
        self.ranges: dict[Index, dict[Range, None]] = {}

    def read_all(self) -> None:
        """The table was scanned."""
        self.whole = True
        self.keys.clear()
        self.values.clear()
        self.ranges.clear()

    @property
    def number(self) -> int:
        """How many keys, values and ranges there are."""
        return len(self.keys) + sum(map(len, self.values.values())) + sum(map(len, self.ranges.values()))

    def first_changed(self, keys: Iterable[Key], newest: Callable[[Key], Row | None]) -> Key | None:
        """The first of `keys`, rows that another transaction changed, that the read depends on; None if it does not.

        `newest` returns the current row of a key.
        """
        for key in keys:
            if self.whole or key in self.keys or self._has_phantom(newest(key)):
                return key
        return None

    def _has_phantom(self, row: Row | None) -> bool:
        if row is None:
            return False
        for index, values in self.values.items():
            if index.is_costly or index.value_of(row) in values:
                return True
        return any(index.is_costly or lies_in(index, row, ranges) for index, ranges in self.ranges.items())


def lies_in(index: Index, row: Row, ranges: Iterable[Range]) -> bool:
    """Whether a row lies in one of several ranges of an index; in doubt (NULLs in keys of several columns) it does."""
    value = index.value_of(row)
    if not index.is_ordered(value):
        return False
    entry = index.order.entry(value)
    return any(within(entry, *index.order.bounds(*one)) for one in ranges)


ReadSet = dict[StoredTable, TableReads]
