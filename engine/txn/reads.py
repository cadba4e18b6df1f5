"""The read methods that compiled SQL calls. They see the snapshot and the transaction's own writes.

The fast path is one atomic read of the newest rows and one version comparison (:mod:`exdbsql.engine.mvcc.table`). The
remaining code handles tables that changed after the snapshot or have buffered writes.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain, filterfalse, islice
from operator import countOf, itemgetter
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.fixed_point import integers
from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.keys import AFTER, canonical
from exdbsql.engine.mvcc.scan_cache import ROWS, columns_with, shared_columns
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.index_scan import (
    FIRST_BATCH,
    RemovedEntries,
    collect,
    committed,
    first_committed,
    read_whole,
    rows_of_keys,
    scan,
    scan_mixed,
)
from exdbsql.engine.txn.inverted_scan import Branch, candidates
from exdbsql.engine.txn.overlay import Overlay
from exdbsql.engine.txn.short_scan import SHORT_RANGE, read_short
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState


_LARGE_BUCKET: Final = 256
_WRITES_PER_VALUE: Final = 200
"""An index lookup that regards own writes takes as long as a test of so many writes for deletions."""
_INDEX_ROW_COST: Final = 6
"""A row from a multicolumn index costs about as much as this many rows of a table scan."""


class Reads:
    """The reading half of a transaction.

    Attributes:
        by_table: own writes, by table.
        snapshot: the version that it sees; -1 while it is being opened.
        position: the log position that `snapshot` belongs to.
        removed_entries: set by the first index scan that meets a newer commit.
    """

    __slots__ = ("_database", "by_table", "position", "removed_entries", "snapshot")

    _database: "EngineState"
    by_table: dict[TableStore, Overlay]
    snapshot: int
    position: int
    removed_entries: dict[int, RemovedEntries]

    def get(self, store: TableStore, key: Key) -> Row | None:
        """The row with this key, or None."""
        if store in self.by_table and key in (writes := self.by_table[store].writes):
            return writes[key]
        row = store.rows.get(key)
        if store.changed_at > self.snapshot:
            return store.row_at(key, row, self.snapshot)
        return row

    def get_many(self, store: TableStore, keys: Collection[Key]) -> list[Row]:
        """The rows with these keys, which are distinct; those that are not there are left out."""
        if store not in self.by_table:
            rows = list(filter(None, map(store.rows.get, keys)))
            if store.changed_at <= self.snapshot:
                return rows
        get = self.get
        return [row for key in keys if (row := get(store, key)) is not None]

    def get_each(self, store: TableStore, keys: Sequence[Key]) -> list[Row | None]:
        """The row of each key, or None; in the order of the keys, which may repeat."""
        if store not in self.by_table:
            rows = list(map(store.rows.get, keys))
            if store.changed_at <= self.snapshot or store.chains.keys().isdisjoint(keys):
                return rows
        get = self.get
        return [get(store, key) for key in keys]

    def rows(self, store: TableStore) -> Sequence[Row]:
        """All rows, in no particular order."""
        if store not in self.by_table:
            rows = list(store.rows.values())
            if store.changed_at <= self.snapshot:
                return rows
        return list(self._merged(store).values())

    def scan(self, store: TableStore) -> Sequence[Row]:
        """Like `rows`, but the list may be shared and must never be modified."""
        lists = self._lists(store, (ROWS,))
        return list(self._merged(store).values()) if lists is None else lists[0]

    def columns(self, store: TableStore, *positions: int) -> list[list[Any]]:
        """The values of some columns of all rows, each a list, in the same order of rows; shared as those of `scan`."""
        lists = self._lists(store, positions)
        if lists is not None:
            return lists
        rows = list(self._merged(store).values())
        return [list(map(itemgetter(position), rows)) for position in positions]

    def fixed_columns(self, store: TableStore, *lists: tuple[int, list[Any], int]) -> list[list[int]] | None:
        """Columns that `columns` gave, as integers (:mod:`exdbsql.engine.mvcc.fixed_point`), or None; `lists` are
        position, values and scale.
        """
        database = self._database
        room = None if database.memory_limit is None else database.room_for_scans()
        found = [integers(store, position, values, scale, room) for position, values, scale in lists]
        made = [numbers for numbers in found if numbers is not None]
        return made if len(made) == len(found) else None

    def _lists(self, store: TableStore, positions: Sequence[int]) -> list[list[Any]] | None:
        """Rows and columns from lists that the table keeps; None if they do not have what this transaction sees."""
        database = self._database
        room = None if database.memory_limit is None else database.room_for_scans()
        overlay = self.by_table.get(store)
        if overlay is None or not overlay.writes:
            return shared_columns(store, self.snapshot, positions, room)
        return columns_with(store, self.snapshot, positions, overlay.writes, room)

    def items(self, store: TableStore) -> Sequence[tuple[Key, Row]]:
        """All (key, row), in no particular order."""
        if store not in self.by_table:
            try:
                items = list(store.rows.items())
            except RuntimeError:  # a commit came: this call is not atomic
                pass
            else:
                if store.changed_at <= self.snapshot:
                    return items
        return list(self._merged(store).items())

    def keys(self, store: TableStore) -> list[Key]:
        """All keys, in no particular order."""
        if store not in self.by_table:
            keys = list(store.rows)
            if store.changed_at <= self.snapshot:
                return keys
        return list(self._merged(store))

    def count(self, store: TableStore) -> int:
        """How many rows there are."""
        rows, overlay = store.rows, self.by_table.get(store)
        number = len(rows)
        if overlay is not None:
            writes = overlay.writes
            number += len(writes) - countOf(writes.values(), None) - sum(map(rows.__contains__, writes))
        return number if store.changed_at <= self.snapshot else len(self._merged(store))

    def _merged(self, store: TableStore) -> dict[Key, Row]:
        rows = store.rows_at(self.snapshot)
        overlay = self.by_table.get(store)
        if overlay is not None:
            for key, row in overlay.writes.items():
                if row is None:
                    rows.pop(key, None)
                else:
                    rows[key] = row
        return rows

    def seek(self, index: Index, value: Any) -> Iterable[Row]:
        """Rows whose key in `index` equals `value`: bare for one column, else a tuple.

        A None in `value` finds rows with NULL there, for IS NULL; `=` never finds them, so its caller must not ask.
        """
        store = index.store
        bucket = index.buckets.get(value)
        if type(bucket) is dict and len(bucket) > _LARGE_BUCKET:
            return chain.from_iterable(self._seek_lazily(index, value, bucket))
        if store not in self.by_table and not index.is_primary:
            if type(bucket) is dict:
                rows = list(map(store.rows.get, list(bucket)))
            elif bucket is None:
                rows = []
            else:
                rows = [store.rows.get(bucket)]
            if store.changed_at <= self.snapshot:
                return rows  # type: ignore[return-value]  # a None could only come from a newer commit
        return [row for _, row in self._sought(index, value)]

    def _seek_lazily(self, index: Index, value: Any, bucket: dict[Key, None]) -> Iterator[Iterable[Row]]:
        """Yield a few rows before the rest, because LIMIT and EXISTS may need no more."""
        overlay, snapshot = self.by_table.get(index.store), self.snapshot
        first = first_committed(self, index, value, bucket, FIRST_BATCH)
        yield first.values()
        if overlay is None and first:
            keys = index.keys(value)
            if index.store.changed_at <= snapshot:
                del keys[: len(first)]
                untrack(keys)
                yield rows_of_keys(index, keys, snapshot)
                return
        yield [row for key, row in self._sought(index, value) if key not in first]

    def seek_many(self, index: Index, values: Collection[Any]) -> list[Row]:
        """As `seek`, for several distinct values."""
        store = index.store
        if store not in self.by_table and not index.is_primary:
            rows: list[Any] = []
            get = store.rows.get
            for bucket in map(index.buckets.get, values):
                if type(bucket) is dict:
                    rows += map(get, list(bucket))
                elif bucket is not None:
                    rows.append(get(bucket))
            if store.changed_at <= self.snapshot:
                return rows
        return [row for value in values for row in self.seek(index, value)]

    def seek_many_items(self, index: Index, values: Collection[Any]) -> list[tuple[Key, Row]]:
        """As `seek_many`, with the keys."""
        store = index.store
        writes = self.by_table[store].writes if store in self.by_table else {}
        if len(writes) <= _WRITES_PER_VALUE * len(values) and not any(writes.values()):  # at most deletions
            keys = list(filterfalse(writes.__contains__, chain.from_iterable(map(index.keys, values))))
            items = [(key, row) for key in keys if (row := store.rows.get(key)) is not None]
            if store.changed_at <= self.snapshot:
                return items
        return [item for value in values for item in self.seek_items(index, value)]

    def seek_items(self, index: Index, value: Any) -> list[tuple[Key, Row]]:
        """As `seek`, with the keys."""
        store = index.store
        if store not in self.by_table:
            keys = index.keys(value)
            rows = list(map(store.rows.get, keys))
            if store.changed_at <= self.snapshot:
                return [(key, row) for key, row in zip(keys, rows, strict=True) if row is not None]
        return self._sought(index, value)

    def _sought(self, index: Index, value: Any) -> list[tuple[Key, Row]]:
        overlay = self.by_table.get(index.store)
        found = committed(index, value, {} if overlay is None else overlay.writes, self.snapshot, True)
        if overlay is not None:
            for key in overlay.own_keys(index, value):
                own = overlay.writes[key]
                if own is not None:
                    found.append((key, own))
        return found

    def search(self, store: TableStore, branches: Sequence[Branch], most: int, with_keys: bool) -> list[Any] | None:
        """Rows, or items, that include all matches in inverted indexes. None if there may be more than `most`."""
        keys = candidates(branches, self.snapshot, self.by_table.get(store), most)
        if keys is None:
            return None
        rows = Reads.get_each(self, store, keys)
        if with_keys:
            return [item for item in zip(keys, rows, strict=True) if item[1]]
        return type(keys)(filter(None, rows))

    def range(
        self,
        index: Index | TableStore,
        low: Any = None,
        high: Any = None,
        low_inclusive: bool = True,
        high_inclusive: bool = True,
        reverse: bool = False,
        nulls: bool = True,
        limit: int | None = None,
        any_order: bool = False,
        with_keys: bool = False,
    ) -> Iterable[Any]:
        """Rows whose key in `index` (a table: its primary key) lies between `low` and `high`, lazily, in the index's
        order.

        Bounds speak of values, whatever the direction of the columns; None is no bound. For an index of several columns
        they are tuples: prefixes of its columns, equal except in their last part. A row with NULL in a column that a
        bound speaks of is out; without bounds, NULLs sort last, or first where descending. `reverse` reads the index
        backwards. Without `nulls`, rows with NULL in the column behind the common prefix are left out.

        At most `limit` rows are returned. With `any_order`, the caller reads all rows and ignores their order.
        """
        if isinstance(index, TableStore):
            index = index.primary or primary_of(index)
        order = index.order
        backwards = reverse is not order.flipped
        if order.width > 1:
            prefix: Any = low or ()
            if low != high:
                prefix, nulls = max(prefix, high or (), key=len)[:-1], False
            if None in prefix:
                return ()
            if (
                nulls
                and order.uniform_from <= len(prefix) == index.split
                and low_inclusive
                and high_inclusive
                and not with_keys
            ):
                short = self._group(index, prefix, backwards, limit)
                if short is not None:
                    return short
                if any_order and self._is_frequent(index, prefix):
                    position, value = index.positions[0], canonical(prefix[0])
                    return (row for row in self.scan(index.store) if row[position] == value)
            if nulls and prefix and low_inclusive and high_inclusive and not order.may_be_nan:
                start: Bound = (prefix, False)
                stop: Bound = (prefix + AFTER, False)
            else:
                start, stop = order.bounds(low, high, low_inclusive, high_inclusive)
                if not (nulls or index.is_primary or len(prefix) == order.width):
                    start, stop = order.without_nulls(start, stop, prefix)
            if len(prefix) < order.uniform_from and not any_order:
                return islice(scan_mixed(self, index, start, stop, len(prefix), reverse, with_keys), limit)
        elif low is None and high is None and nulls and self._may_see_null(index):
            parts = [scan(self, index, None, None, backwards, with_keys), self._nulls(index, with_keys)]
            return islice(chain.from_iterable(parts if backwards is order.nulls_low else reversed(parts)), limit)
        else:
            start, stop = order.bounds(low, high, low_inclusive, high_inclusive)
        if any_order and not with_keys and (whole := read_whole(self, index, start, stop)) is not None:
            return whole
        if backwards:
            start, stop = stop, start
        if not with_keys and limit and limit <= SHORT_RANGE:
            short = read_short(index, ALL_GROUPS, start, stop, backwards, limit, self.snapshot, self.by_table)
            if short is not None:
                return short
        found, rest = collect(self, index, start, stop, backwards, with_keys, limit or FIRST_BATCH, limit is not None)
        if limit is not None:
            return found if len(found) <= limit else found[:limit]
        if rest is None:
            return found
        return chain(found, scan(self, index, rest, stop, backwards, with_keys))

    def _group(self, index: Any, prefix: Any, reverse: bool, limit: int | None) -> list[Row] | None:
        """Read one group of a multicolumn index at once. Return None if it must be read in batches."""
        prefix = (tuple(map(canonical, prefix)) if index.order.may_be_nan else prefix)[index.entries.head]
        if limit is None and prefix in index.entries.suffixes:
            return None
        if limit is not None and not 0 < limit <= SHORT_RANGE:
            return None
        found = read_short(index, prefix, None, None, reverse, limit or SHORT_RANGE, self.snapshot, self.by_table)
        return found if limit or found is None or len(found) < SHORT_RANGE else None

    @staticmethod
    def _is_frequent(index: Any, prefix: Any) -> bool:
        """Whether a group is one column value of so many rows that a table scan finds them faster than the index."""
        if index.is_computed or len(prefix) > 1:
            return False
        count: int = index.entries.count_in_group(prefix[0], None, None)
        return count > _LARGE_BUCKET and count * _INDEX_ROW_COST > len(index.store.rows)

    def range_items(
        self,
        index: Index | TableStore,
        low: Any = None,
        high: Any = None,
        low_inclusive: bool = True,
        high_inclusive: bool = True,
        reverse: bool = False,
        nulls: bool = True,
    ) -> Iterable[tuple[Key, Row]]:
        """As `range`, with the keys."""
        return Reads.range(self, index, low, high, low_inclusive, high_inclusive, reverse, nulls, None, False, True)

    def _may_see_null(self, index: Index) -> bool:
        """Whether a visible row may have NULL in a single-column index."""
        overlay = self.by_table.get(index.store)
        return None in index.buckets or None in index.gone or bool(overlay and overlay.own_keys(index, None))

    def _nulls(self, index: Index, with_keys: bool) -> Iterator[Any]:
        for item in self._sought(index, None):
            yield item if with_keys else item[1]


def primary_of(store: TableStore) -> Index:
    """The primary key of a table as an index; ProgrammingError if it has none."""
    if store.primary is None:
        raise ProgrammingError(f"table {store.name} has no primary key", sqlstate=UNDEFINED_OBJECT)
    return store.primary
