"""Reads a large table in batches, for a scan that the table's cached lists cannot serve."""

from collections.abc import Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.batches import CACHED_ROWS
from exdbsql.engine.mvcc.storage import View
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Row

COPIED_ROWS: Final = 16_384
"""A table with fewer rows is copied instead, which is faster."""


def is_large(store: TableStore) -> bool:
    """Whether a table is worth reading in batches."""
    return store.count() >= COPIED_ROWS


class TableScan:
    """The rows that a transaction sees now, without its later writes. The snapshot must stay open.

    The first pass holds one batch at a time. A second pass lists the rows, because a nested loop makes many more.
    The two passes may differ in their order.
    """

    def __init__(self, view: View, store: TableStore) -> None:
        self._store, self._snapshot = store, view.snapshot
        self._writes = view.by_table[store].writes.copy() if store in view.by_table else {}
        self._was_read = False
        self._listed: list[Row] | None = None

    def __iter__(self) -> Iterator[Row]:
        if not self._was_read:
            self._was_read = True
            return chain.from_iterable(self.batches())
        if self._listed is None:
            self._listed = list(chain.from_iterable(self.batches()))
        return iter(self._listed)

    def columns(self, positions: Sequence[int]) -> list[list[Any]]:
        """The list of each of some columns."""
        lists: list[list[Any]] = [[] for _ in positions]
        for rows in self.batches():
            for values, position in zip(lists, positions, strict=True):
                values.extend(map(itemgetter(position), rows))
        return lists

    def batches(self) -> Iterator[list[Row]]:
        """Yield the stored rows as changed by the transaction, and then those that it has inserted."""
        unseen = self._writes.copy()
        for keys, rows in self._store.export(self._snapshot, CACHED_ROWS):
            if unseen and not unseen.keys().isdisjoint(keys):
                yield [row for row in map(unseen.pop, keys, rows) if row is not None]
            else:
                yield rows
        yield [row for row in unseen.values() if row is not None]
