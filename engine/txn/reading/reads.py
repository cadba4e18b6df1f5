"""The read methods that compiled SQL calls. They see the snapshot and the transaction's own writes.

They use only the storage interface (:mod:`exdbsql.engine.mvcc.tables.storage`).

`_search_old` searches inverted indexes in a snapshot after which many rows have changed. Each changed row is a
candidate of such a search. A reader that searches repeatedly therefore indexes the versions that it sees, in the way
of own writes. It then needs only the candidates of later commits.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain, filterfalse, islice
from operator import countOf, itemgetter
from typing import Any, Final, Protocol
from weakref import ref

from exdbsql.engine.mvcc.base.batches import FIRST_BATCH, batches_of
from exdbsql.engine.mvcc.base.keys import AFTER, canonical
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import ROWS, Key, Row
from exdbsql.engine.mvcc.indexing.term_search import Matches, StreamedMatches
from exdbsql.engine.mvcc.memory_account import MemoryAccount
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.tables.inverted_scan import Branch
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE
from exdbsql.engine.mvcc.tables.storage import NEWEST, View, scan_state
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.index_scan import (
    by_keys,
    read_whole,
    scan,
    scan_mixed,
)
from exdbsql.engine.txn.reading.table_scan import StreamingScan, TableScan, is_large, reads_disk
from exdbsql.schema.errors import ConflictError, ProgrammingError
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT
from exdbsql.schema.threads.preemption import give_way, preempted

_POINTER_BYTES: Final = 8
_LARGE_BUCKET: Final = 256
_WRITES_PER_VALUE: Final = 200
"""An index lookup that regards own writes takes as long as a test of so many writes for deletions."""
_INDEX_ROW_COST: Final = 6
"""A row from a multicolumn index costs about as much as this many rows of a table scan."""

_MANY_CANDIDATES: Final = 256
_PLAIN_SEARCHES: Final = 2


class ReadState(Protocol):
    """What reads need of :class:`exdbsql.engine.txn.shared.state.EngineState`."""

    head: tuple[int, int]
    memory: MemoryAccount


class Reads(View):
    """The reading half of a transaction.

    Attributes:
        snapshot: the version that it sees; -1 while it is being opened.
        position: the log position that `snapshot` belongs to.
    """

    __slots__ = ("_database", "position")

    _database: ReadState
    position: int

    def has_written_earlier_version(self, store: StoredTable) -> bool:
        """Whether the transaction has written to a version of this table that DDL has since replaced."""
        for written, overlay in self.by_table.items():
            is_earlier = written.is_obsolete and written is not store and written.definition.id == store.definition.id
            if is_earlier and overlay.writes:
                return True
        return False

    def get(self, store: StoredTable, key: Key) -> Row | None:
        """The row with this key, or None."""
        if store in self.by_table and key in (writes := self.by_table[store].writes):
            return writes[key]
        row = store.newest(key)
        if store.changed_at > self.snapshot:
            return store.get(key, self.snapshot)
        return row

    def get_many(self, store: StoredTable, keys: Collection[Key]) -> list[Row]:
        """The rows with these keys, which are distinct; those that are not there are left out."""
        rows = Reads.get_each(self, store, keys) if store in self.by_table else store.get_many(keys, self.snapshot)
        return [*filter(None, rows)]

    def get_many_items(self, store: StoredTable, keys: Collection[Key]) -> list[tuple[Key, Row]]:
        """As `get_many`, with the keys."""
        return [(key, row) for key, row in zip(keys, self.get_each(store, keys), strict=True) if row is not None]

    def get_each(self, store: StoredTable, keys: Collection[Key]) -> list[Row | None]:
        """The row of each key, or None; in the order of the keys, which may repeat."""
        rows = store.get_many(keys, self.snapshot)
        if store not in self.by_table:
            return rows
        writes = self.by_table[store].writes
        return list(map((writes if isinstance(writes, dict) else writes.held(keys)).get, keys, rows))

    def rows(self, store: StoredTable) -> Collection[Row]:
        """All rows, in no particular order. Those of a table on disk are read on demand."""
        rows = self._merged(store).values()
        return rows if store.is_on_disk else list(rows)

    def scan(self, store: StoredTable) -> Sequence[Row]:
        """Like `rows`, in a list that may be shared and must never be modified."""
        lists = self._lists(store, (ROWS,))
        return list(self._merged(store).values()) if lists is None else lists[0]

    def scan_in_batches(
        self, store: StoredTable, columns: frozenset[int] | None = None, keyed: bool = False
    ) -> Iterable[Row]:
        """Like `scan`, but it makes no copy of the table where there is no cached list. See `StreamingScan`."""
        if keyed or reads_disk(self, store):
            self.record_scan(store)
            return StreamingScan(self, store, columns, keyed)
        lists = self.cached_lists(store, ROWS)
        return TableScan(self, store) if lists is None else lists[0]

    def cached_lists(self, store: StoredTable, *positions: int) -> list[list[Any]] | None:
        """Like `columns`. Return None if the table cannot cache them. The caller then uses a `TableScan`."""
        self.record_scan(store)
        room = None if self._database.memory.limit is None else self._database.memory.room_for_scans()
        if room is not None and room < store.count() * _POINTER_BYTES and not store.storage.has_cached_rows():
            return None
        return self._lists(store, positions)

    def record_scan(self, store: StoredTable) -> None:
        """Record that a result depends on all rows of a table. Only SERIALIZABLE needs this."""

    def columns(self, store: StoredTable, *positions: int) -> list[list[Any]]:
        """The values of some columns of all rows, each a list, in the same order of rows; shared as those of `scan`."""
        lists = self._lists(store, positions)
        if lists is not None:
            return lists
        if is_large(store):
            return TableScan(self, store).columns(positions)
        rows = list(self._merged(store).values())
        return [list(map(itemgetter(position), rows)) for position in positions]

    def fixed_columns(self, store: StoredTable, *lists: tuple[int, list[Any], int]) -> list[list[int]] | None:
        """Columns that `columns` gave, as integers (:mod:`exdbsql.engine.mvcc.base.fixed_point`), or None; `lists` are
        position, values and scale.
        """
        database = self._database
        room = None if database.memory.limit is None else database.memory.room_for_scans()
        found = [store.storage.cached_integers(position, values, scale, room) for position, values, scale in lists]
        made = [numbers for numbers in found if numbers is not None]
        return made if len(made) == len(found) else None

    def _lists(self, store: StoredTable, positions: Sequence[int]) -> list[list[Any]] | None:
        """Rows and columns from lists that the table keeps; None if they do not have what this transaction sees."""
        self.record_scan(store)
        database = self._database
        room = None if database.memory.limit is None else database.memory.room_for_scans()
        overlay = self.by_table.get(store)
        return store.storage.cached_columns(self.snapshot, positions, None if overlay is None else overlay.writes, room)

    def items(self, store: StoredTable) -> Collection[tuple[Key, Row]]:
        """All (key, row), in no particular order."""
        return self._merged(store).items()

    def keys(self, store: StoredTable) -> list[Key]:
        """All keys, in no particular order."""
        return list(self._merged(store))

    def count(self, store: StoredTable) -> int:
        """How many rows there are."""
        self.record_scan(store)
        known, overlay = store.count_at(self.snapshot), self.by_table.get(store)
        if known is not None:
            for writes in () if overlay is None else batches_of(overlay.writes):
                known += store.get_many(writes, self.snapshot).count(None) - countOf(writes.values(), None)
                if preempted:
                    give_way()
            return known
        if reads_disk(self, store):
            return sum(1 for _ in StreamingScan(self, store, frozenset(), False))
        return sum(map(len, TableScan(self, store).batches())) if is_large(store) else len(self._merged(store))

    def _merged(self, store: StoredTable) -> Mapping[Key, Row]:
        self.record_scan(store)
        return store.rows_at(self.snapshot, self.by_table[store].writes if store in self.by_table else None)

    def seek(self, index: Index, value: Any, columns: frozenset[int] | None = None) -> Iterable[Row]:
        """Rows whose key in `index` equals `value`: bare for one column, else a tuple.

        A None in `value` finds rows with NULL there, for IS NULL; `=` never finds them, so its caller must not ask.
        Values outside `columns` may be None.
        """
        return index.store.seek(self, index, value, False, columns)

    def seek_items(self, index: Index, value: Any, columns: frozenset[int] | None = None) -> Iterable[tuple[Key, Row]]:
        """As `seek`, with the keys."""
        items = index.store.seek(self, index, value, True, columns)
        return items if index.store.is_on_disk else [*items]

    def seek_many(self, index: Index, values: Collection[Any]) -> list[Row]:
        """As `seek`, for several distinct values."""
        store = index.store
        if store in self.by_table:
            return [row for value in values for row in store.seek(self, index, value, False)]
        return store.get_many(store.lookup(index, values, self.snapshot), self.snapshot)

    def seek_many_items(self, index: Index, values: Collection[Any]) -> list[tuple[Key, Row]]:
        """As `seek_many`, with the keys."""
        store = index.store
        writes = self.by_table[store].writes if store in self.by_table else {}
        if not (isinstance(writes, dict) or index.is_primary):
            written = writes.held(keys := store.lookup(index, values, self.snapshot))
            keys = [*filterfalse(written.__contains__, keys)]
            return [
                *zip(keys, store.get_many(keys, self.snapshot), strict=True),
                *writes.rows_with(index, values).items(),
            ]
        if len(writes) <= _WRITES_PER_VALUE * len(values) and not any(writes.values()):  # at most deletions
            keys = list(filterfalse(writes.__contains__, store.lookup(index, values, self.snapshot)))
            return list(zip(keys, store.get_many(keys, self.snapshot), strict=True))
        return [item for value in values for item in store.seek(self, index, value, True)]

    def search(
        self, store: StoredTable, branches: Sequence[Branch], most: int, with_keys: bool
    ) -> Iterable[Any] | None:
        """Rows, or items, that include all matches in inverted indexes. None if there may be more than `most`."""
        self.record_scan(store)  # Other nodes have other terms.
        if self.snapshot < store.changed_at < NEWEST:
            keys = _search_old(self, store, branches, most, self._database.head[0])
        else:
            keys = store.search(branches, self.snapshot, self.by_table.get(store), most)
        if keys is None:
            return None
        if store.is_on_disk and len(keys) > store.batch_rows():
            found = by_keys(self.get_many_items if with_keys else self.get_many, store, keys)
            return StreamedMatches(found) if type(keys) is Matches and not with_keys else found
        rows = Reads.get_each(self, store, keys)
        if with_keys:
            return [item for item in zip(keys, rows, strict=True) if item[1]]
        return type(keys)(filter(None, rows))

    def range(
        self,
        index: Index | StoredTable,
        low: Any = None,
        high: Any = None,
        low_inclusive: bool = True,
        high_inclusive: bool = True,
        reverse: bool = False,
        nulls: bool = True,
        limit: int | None = None,
        any_order: bool = False,
        with_keys: bool = False,
        columns: frozenset[int] | None = None,
    ) -> Iterable[Any]:
        """Rows whose key in `index` (a table: its primary key) lies between `low` and `high`, lazily, in the index's
        order.

        Bounds speak of values, whatever the direction of the columns; None is no bound. For an index of several columns
        they are tuples: prefixes of its columns, equal except in their last part. None in their common prefix finds
        NULL. A row with NULL in a bounded column is out; without bounds, NULLs sort last, or first where descending.
        `reverse` reads the index backwards. Without `nulls`, rows with NULL behind the common prefix are left out.

        At most `limit` rows are returned. With `any_order`, the caller reads all rows and ignores their order.
        Values outside `columns` may be None.
        """
        if not isinstance(index, Index):
            index = index.primary or primary_of(index)
        store, order = index.store, index.order
        backwards = reverse is not order.flipped
        if order.width > 1:
            prefix: Any = low or ()
            if low != high:
                prefix, nulls = max(prefix, high or (), key=len)[:-1], False
            if None in prefix:
                prefix = order.entry(prefix)
            elif (
                nulls
                and order.uniform_from <= len(prefix) == index.split
                and low_inclusive
                and high_inclusive
                and not with_keys
                and (columns is None or limit is not None)
            ):
                short = store.storage.read_group(index, prefix, backwards, limit, self.snapshot, self.by_table)
                if short is not None:
                    return short
                if any_order and self._is_frequent(index, prefix):
                    position, value = index.positions[0], canonical(prefix[0])
                    return (row for row in self.scan_in_batches(store) if row[position] == value)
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
            short = store.storage.read_short(
                index, ALL_GROUPS, start, stop, backwards, limit, self.snapshot, self.by_table
            )
            if short is not None:
                return short
        if columns is not None:
            rows = store.storage.read_columns(self, index, start, stop, backwards, with_keys, columns)
            if rows is not None:
                return rows if limit is None else islice(rows, limit)
        if limit and limit > FIRST_BATCH and store.is_on_disk and limit > store.batch_rows():
            return islice(scan(self, index, start, stop, backwards, with_keys), limit)
        size = limit or FIRST_BATCH
        found, rest = store.read_range(self, index, start, stop, backwards, with_keys, size, limit is not None)
        if limit is not None:
            return found if len(found) <= limit else found[:limit]
        if rest is None:
            return found
        return chain(found, scan(self, index, rest, stop, backwards, with_keys))

    @staticmethod
    def _is_frequent(index: Index, prefix: Any) -> bool:
        """Whether a group is one column value of so many rows that a table scan finds them faster than the index."""
        if index.is_computed or len(prefix) > 1 or index.store.is_on_disk:
            return False
        count = index.store.storage.count_short(index, prefix[0], None, None, NEWEST, ()) or 0
        return count > _LARGE_BUCKET and count * _INDEX_ROW_COST > index.store.count()

    def range_items(
        self,
        index: Index | StoredTable,
        low: Any = None,
        high: Any = None,
        low_inclusive: bool = True,
        high_inclusive: bool = True,
        reverse: bool = False,
        nulls: bool = True,
        columns: frozenset[int] | None = None,
    ) -> Iterable[tuple[Key, Row]]:
        """As `range`, with the keys."""
        return self.range(index, low, high, low_inclusive, high_inclusive, reverse, nulls, None, False, True, columns)

    def _may_see_null(self, index: Index) -> bool:
        """Whether a visible row may have NULL in a single-column index."""
        overlay = self.by_table.get(index.store)
        return index.store.may_contain(index, (None,), self.snapshot) or bool(overlay and overlay.own_keys(index, None))

    def _nulls(self, index: Index, with_keys: bool) -> Iterator[Any]:
        yield from index.store.seek(self, index, None, with_keys)


NEWEST_READS: Final = Reads()
"""Reads the newest rows, for a caller that holds the commit lock."""
NEWEST_READS.by_table, NEWEST_READS.snapshot = {}, NEWEST


def primary_of(store: StoredTable) -> Index:
    """The primary key of a table as an index; ProgrammingError if it has none."""
    if store.primary is None:
        raise ProgrammingError(f"table {store.name} has no primary key", sqlstate=UNDEFINED_OBJECT)
    return store.primary


def _search_old(
    view: View, store: StoredTable, branches: Sequence[Branch], most: int, published: int
) -> list[Key] | None:
    """Like `Storage.search` for a view. All commits up to the version `published` are complete."""
    if not store.is_frozen_at(view.snapshot):
        with suppress(ConflictError):  # It has been frozen meanwhile.
            keys = _search_later_version(view, store, branches, most, published)
            if not store.is_frozen_at(view.snapshot):
                return keys
    return store.search(branches, view.snapshot, view.by_table.get(store), most)


def _search_later_version(
    view: View, store: StoredTable, branches: Sequence[Branch], most: int, published: int
) -> list[Key] | None:
    known = scan_state(view)
    indexes, own = tuple(ref(index) for index, _ in branches), view.by_table.get(store)
    searches, version, former = known.get(indexes, (0, view.snapshot, None))
    keys = store.search(branches, version, own, most)
    if keys is None:
        return None
    if former is not None:
        others = store.search(branches, version, former, most)
        return None if others is None else list(dict.fromkeys(keys + others))
    if min(len(keys), store.version_count()) > _MANY_CANDIDATES:
        if searches + 1 >= _PLAIN_SEARCHES:
            changed = store.changed_keys(version, keys)
            former = Overlay(store)
            former.put_many(dict(zip(changed, store.get_many(changed, version), strict=True)))
            version = published
        known[indexes] = searches + 1, version, former
    return keys
