"""Moves the rows and index entries of a table to the store of its next definition, without copying them.

1. While a schema change is prepared, the new store only reads what it inherits. The old store is unaffected.
2. `complete` retires the old store. Its rows never change again (:mod:`exdbsql.engine.mvcc.memory.converting_rows`).
3. Commits to the new store change the index entries, which a reader of the old store may still use.

The old store therefore counts as changed after every snapshot, and all its rows count as gone from the entries. Its
readers then check each key against the rows, as in any old snapshot. The list of gone rows is made on first use.
"""

from collections.abc import Collection
from functools import partial
from typing import Any, cast

from exdbsql.engine.mvcc.base.advisory_work import size_estimate
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.memory.converting_rows import ConvertingRows
from exdbsql.engine.mvcc.memory.history import chains_after_deletion, gone_from
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import AFTER_ALL
from exdbsql.engine.mvcc.tables.table import StoredTable


class Takeover:
    """The :class:`~exdbsql.engine.mvcc.tables.storage.Inheritance` of a store in memory."""

    def __init__(self, store: MemoryRows, old: MemoryRows, without: Collection[Key]) -> None:
        self._store, self._old = store, old
        self._omitted = {key: row for key in without if (row := old.table.newest(key)) is not None}
        self._indexes: dict[Index, Index] = {}
        self._has_begun = False
        if self._omitted:  # The entries still have their keys, so readers must check each key against the rows.
            store.table.changed_at = AFTER_ALL

    def rows(self, projection: Projection) -> None:
        """See `Inheritance`."""
        store, old = self._store, self._old
        rows = ConvertingRows(old._rows, projection, store.table.size_of_rows)
        for key in self._omitted:
            del rows[key]
        size = converted_size(old.table, store.table, projection, self._omitted.values())
        store._adopt_rows(cast(dict[Key, Row], rows), size, old._lazy_free)
        if store.table.primary is not None and old.table.primary is not None:
            self.entries(store.table.primary, old.table.primary)

    def entries(self, index: Index, former: Index) -> None:
        """See `Inheritance`."""
        index.share_entries(former)
        self._indexes[index] = former

    def complete(self, version: int) -> None:
        """See `Inheritance`."""
        is_repeated, self._has_begun = self._has_begun, True
        for former in self._indexes.values():
            former.note_lazily(partial(_all_gone, self._old, former), AFTER_ALL)
        self._old.table.changed_at = AFTER_ALL
        for index, former in self._indexes.items() if self._omitted else ():
            if is_repeated:
                index.rebuild(self._store._rows)
            else:
                former.discard(self._omitted)  # These rows need not fit the expressions of the new index.
        self._store.table.changed_at = version


def _all_gone(store: MemoryRows, index: Index) -> dict[Any, Any]:
    if index.is_primary:
        return chains_after_deletion(store, AFTER_ALL)
    return gone_from(index, store._rows.items(), AFTER_ALL)


@size_estimate
def converted_size(old: StoredTable, store: StoredTable, projection: Projection, omitted: Collection[Row] = ()) -> int:
    """Estimate the bytes of inherited rows. The long values of a dropped column count until the conversion ends.

    The `omitted` rows need not have the types of `store`, so only `old` can measure them.
    """
    nulls = (None,) * projection.width
    growth = store.size_of_rows([projection.convert(nulls)]) - old.size_of_rows([nulls])
    return old.size - old.size_of_rows(omitted) + (old.count() - len(omitted)) * growth
