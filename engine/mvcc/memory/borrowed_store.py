"""Shows a committed table at one snapshot under a transaction's uncommitted definition, without copying it.

The store reads the rows and index entries of its *lender*, and never changes them. Once a commit has changed the lender,
the store counts as changed after every snapshot. Its readers then check the entries against the rows.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import Any, cast

from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import FixedRows, Source
from exdbsql.engine.mvcc.memory.index_build import IndexBuild
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.memory.takeover import converted_size
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import AFTER_ALL
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.lazy_free import Footprint
from exdbsql.schema.model.objects.table import Table


class BorrowedTable(StoredTable):
    """A read-only table. `snapshot` must stay registered while it is used."""

    __slots__ = ("_lender", "_lent_at")

    def __init__(self, definition: Table, lender: StoredTable, snapshot: int) -> None:
        self._lender, self._lent_at = lender, snapshot
        super().__init__(definition, 0, MemoryStore, sized=lender.size_of is not None)

    @property
    def changed_at(self) -> int:
        return AFTER_ALL if self._lender.changed_at > self._lent_at else 0

    @changed_at.setter
    def changed_at(self, version: int) -> None:
        assert not version, "a borrowed store takes no commits"

    @property
    def is_committed(self) -> bool:
        return False


class BorrowedStore(MemoryStore):
    """The store of a `BorrowedTable`. `lent` has the lender's index for some of the table's."""

    __slots__ = ("_convert", "_lender", "_lent")

    def __init__(
        self,
        table: StoredTable,
        lender: MemoryStore,
        snapshot: int,
        projection: Projection,
        lent: Mapping[Index, Index],
    ) -> None:
        super().__init__(table)
        self._lender, self._convert, self._changes_from = lender.table, projection.convert, 0
        rows = cast(dict[Key, Row], _BorrowedRows(lender.table, snapshot, projection.convert))
        self._adopt_rows(rows, converted_size(lender.table, table, projection), self._lazy_free)
        if table.primary is not None and lender.table.primary is not None:
            lent = {**lent, table.primary: lender.table.primary}
        for index, former in lent.items():
            index.share_entries(former)
            index._gone_in_bulk = ((AFTER_ALL, partial(lender._former_values, former, snapshot), 0),)
        self._lent = {index.lazy_free for index in lent}

    def sample(self, size: int) -> list[Row]:
        return list(map(self._convert, self._lender.sample(size)))

    def build_index(
        self, index: Index, source: Source, duplicate: Callable[[Any], Error] | None, may_fail: bool
    ) -> IndexBuild:
        """A build lists keys and rows separately, and a commit to the lender could change their order."""
        return super().build_index(index, FixedRows(dict(self._rows.items())), duplicate, may_fail)

    def footprint(self) -> Footprint:
        return {
            index.lazy_free: index.size() for index in self.table.indexes.values() if index.lazy_free not in self._lent
        }


class _BorrowedRows(Mapping[Key, Row]):
    """`values` and `items` return iterators. The length is exact only until the lender changes."""

    def __init__(self, lender: StoredTable, snapshot: int, convert: Callable[[Row], Row]) -> None:
        self._lender, self._snapshot, self._convert = lender, snapshot, convert

    def get(self, key: Key, default: Any = None) -> Any:
        row = self._lender.get(key, self._snapshot)
        return default if row is None else self._convert(row)

    def __getitem__(self, key: Key) -> Row:
        row: Row | None = self.get(key)
        if row is None:
            raise KeyError(key)
        return row

    def __len__(self) -> int:
        return self._lender.count()

    def _pairs(self) -> Iterator[tuple[Key, Row]]:
        return chain.from_iterable(self._lender.scan(self._snapshot, list, True, itemgetter(0)))

    def __iter__(self) -> Iterator[Key]:
        return map(itemgetter(0), self._pairs())

    def items(self) -> Any:
        convert = self._convert
        return ((key, convert(row)) for key, row in self._pairs())

    def values(self) -> Any:
        return map(self._convert, map(itemgetter(1), self._pairs()))
