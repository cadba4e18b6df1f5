"""Indexes for equality and range lookups.

The hash part, `_buckets`, maps a value to its keys. The ordered part, `_sorted_part`, holds the distinct values. Every
commit maintains both through `_entries` (:mod:`.indexing.entries` for one column, :mod:`.indexing.grouped_entries` for
several). A primary key uses the table's rows as its hash part.

Both parts describe the newest committed rows. For older snapshots, `_gone` records which keys lost each value, and at
which version. It is filled before the parts change and pruned with the version chains. A change of many rows only adds a
function to `_gone_in_bulk`, which builds such a dict when a reader needs it. Later commits never call that function.

A reader takes keys from the bucket first and from `_gone` second, then checks each row against its snapshot. It thus
finds every visible row at any point in a concurrent commit.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import compress, pairwise
from operator import is_not, itemgetter, ne
from sys import getsizeof, maxsize
from typing import TYPE_CHECKING, Any, ClassVar, Final

from exdbsql.engine.mvcc.base.atomic import last_of
from exdbsql.engine.mvcc.base.keys import KeyOrder, KeyPart, has_null, value_reader
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES
from exdbsql.engine.mvcc.base.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.entries import ColumnEntries, keys_of_bucket, keys_of_buckets
from exdbsql.engine.mvcc.indexing.grouped_entries import GroupedEntries
from exdbsql.schema.errors import InternalError
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.model.objects.table import IndexColumn, Table, UniqueKey

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable


class Outside:
    """The class of `OUTSIDE`, the value of a row that an index does not hold."""

    def __repr__(self) -> str:
        return "OUTSIDE"


OUTSIDE: Final = Outside()

ALL_GROUPS: Final = object()
"""Replaces the prefix of a group in a read that is not confined to one."""

Moves = tuple[list[Key], list[Row], list[Row]]
"""Keys, their old rows and their new rows."""

Gone = dict[Any, dict[Key, int]]

_SAMPLED_VALUES: Final = 200
_BUCKET_BYTES: Final = 260
"""The estimated bytes for each value in `_gone`: its entry there, and the small dictionary of its keys."""
_MOST_EXAMINED: Final = 100_000
"""`keep_gone` holds the commit lock, so it skips an index with more removed entries."""

LAZY_KEYS: Final = 5000
"""To join `_gone_in_bulk`, a change needs so many keys for each change that is there already.

This limits their number. Each retains its old rows, and costs older snapshots one more lookup for every value.
"""


class Index:
    """A secondary index, or the index of a unique constraint.

    Attributes:
        store: the table.
        name: of the index or constraint.
        definition: its columns with their directions.
        columns: names of its columns.
        positions: of its columns in a row.
        inputs: the positions of the columns on which a value may depend.
        unique: whether no two rows may share a value without NULL.
        split: the number of columns that identify a group; 0 for a single-column index.
        order: how its values are ordered.
        value_of: reads the value from a row; never fails.
        verify: the same, and raises the error of an expression that fails.
        stored_value_of: like `value_of`, for a row that the index gains or loses. It records a failure.
        is_functional, is_costly, is_usable: see :mod:`exdbsql.engine.mvcc.tables.computed_index`.
        where: the condition of a partial index, or None.
        method: the declared one.
        finds_all: whether every row has an entry, under the values of its columns.
        is_computed: whether its values are more than the values of columns (:mod:`.tables.computed_index`).
        is_inverted: whether it has postings instead of buckets (:mod:`exdbsql.engine.mvcc.tables.inverted_index`).
        nulls_equal: whether NULL is a value like any other for uniqueness.
        bucket_of: `_buckets.get` for generated code. A store on disk replaces it.
        _entries, _buckets, _sorted_part, _gone, _gone_in_bulk: see the module.
    """

    __slots__ = (
        "__weakref__",
        "_buckets",
        "_entries",
        "_gone",
        "_gone_in_bulk",
        "_sorted_part",
        "bucket_of",
        "columns",
        "definition",
        "finds_all",
        "inputs",
        "is_costly",
        "is_functional",
        "is_usable",
        "lazy_free",
        "method",
        "name",
        "nulls_equal",
        "order",
        "positions",
        "split",
        "store",
        "stored_value_of",
        "unique",
        "value_of",
        "verify",
        "where",
        "width",
    )

    is_primary: ClassVar[bool] = False
    is_computed: ClassVar[bool] = False
    is_inverted: ClassVar[bool] = False
    entry_cost: ClassVar[int] = 1
    """The relative time that a commit takes to change the entries of a row."""

    def __init__(
        self,
        store: StoredTable,
        name: str,
        columns: Sequence[IndexColumn],
        unique: bool,
        *,
        nulls_equal: bool = False,
        computed: tuple[Sequence[KeyPart], Callable[[Row], Any]] | None = None,
    ) -> None:
        """`computed` has the parts of the values and their function, unless they are those of the columns."""
        self.store = store
        self.name = name
        self.definition = tuple(columns)
        self.unique = unique
        self.nulls_equal = nulls_equal
        self.columns = tuple(column.name for column in columns)
        self.positions = () if computed else store.definition.column_positions(self.columns)
        self.inputs: Sequence[int] = self.positions
        self.width = len(columns)
        if computed:
            parts, value_of = computed
        else:
            parts = [column_part(store.definition, column) for column in columns]
            value_of = value_reader(self.positions, any(part.may_be_nan for part in parts))
        self.order = KeyOrder(parts)
        self.value_of = value_of
        self.verify = self.stored_value_of = value_of
        self.is_functional = self.is_costly = False
        self.is_usable = True
        self.where: str | None = None
        self.method = "btree"
        self.finds_all = True
        self._gone: Gone = {}
        self._gone_in_bulk: tuple[tuple[int, Callable[[], list[Gone]], int], ...] = ()
        self.split = self._split()
        self.adopt(self.new_entries(is_ordered=True))

    @property
    def may_have_conflicts(self) -> bool:
        """Whether committed rows may violate its constraint. They stay, and may be updated if they keep their values."""
        return self.is_functional or (self.store.definition.has_late_constraints and not self.is_primary)

    def new_entries(self, *, is_ordered: bool) -> ColumnEntries | GroupedEntries:
        """Return an empty container for entries of this index."""
        return ColumnEntries(is_ordered) if self.width == 1 else GroupedEntries(self.order, self.split, is_ordered)

    def _split(self) -> int:
        """Return how many columns identify a group.

        A last column that is the primary key, or that follows a timestamp, usually only breaks ties. Grouping by all
        other columns would then give one group per row.
        """
        table, positions = self.store.definition, self.positions
        breaks_ties = len(positions) > 2 and (
            positions[-1:] == table.key_positions or table.columns[positions[-2]].type.name.startswith("timestamp")
        )
        return self.width - (2 if breaks_ties else 1)

    def adopt(self, entries: ColumnEntries | GroupedEntries, lazy_free: LazyFree | None = None) -> None:
        """Replace the entries. `lazy_free` is that of their other owner, if they have one."""
        self.lazy_free = lazy_free or LazyFree(entries)
        self._entries = entries
        self._buckets: Mapping[Any, Any] = entries.buckets
        self._sorted_part: SortedBlocks | GroupedEntries = entries.ordered
        if not self.store.is_on_disk:
            self.bucket_of: Callable[..., Any] = self._buckets.get

    def share_entries(self, former: Index) -> None:
        """Use the entries of an index of another definition, which has the same value for each key."""
        self.adopt(former._entries, former.lazy_free)

    def pairs(self, keys: Iterable[Key], rows: Iterable[Row]) -> Iterator[tuple[Any, Key]]:
        """Iterate over (value, key) for those rows that the index holds."""
        pairs = zip(map(self.stored_value_of, rows), keys, strict=True)
        return (pair for pair in pairs if pair[0] is not OUTSIDE) if self.is_computed else pairs

    def entry_of(self, row: Row) -> Any:
        """Return the value of a row, with markers for its NULLs."""
        return self.order.entry(self.value_of(row))

    # What readers ask

    def holds(self, value: Any) -> bool:
        """Whether rows with this value are in the index."""
        return value is not OUTSIDE

    def _keys(self, value: Any) -> list[Key]:
        """Keys of the newest rows with this value."""
        return keys_of_bucket(self._buckets.get(value))

    def _former_values(self, snapshot: int) -> list[Gone]:
        """Return dicts whose keys include every removed value that an open snapshot may see. At most one can grow."""
        found = [gone] if (gone := self._gone) else []
        for version, dicts, _ in self._gone_in_bulk:
            if version > snapshot:
                found += dicts()
        return found

    def is_null(self, value: Any) -> bool:
        """Whether a value holds a NULL, and so is equal to none."""
        return not self.nulls_equal and has_null(value, self.width)

    def is_ordered(self, value: Any) -> bool:
        """Whether the value has a place in the order; the NULLs of an index of one column are kept apart."""
        return value is not None and value is not OUTSIDE

    def _key_batch(self, near: Bound, far: Bound, reverse: bool, size: int, row_count: int) -> tuple[list[Key], Bound]:
        """Return the keys of `size` entries, and the bound at which to continue, or None at the end of the range.

        The result is meaningless after a concurrent commit.
        """
        buckets, last = self._entries.bucket_batch(near, far, reverse, size)
        rest = (last, not reverse) if len(buckets) == size else None
        return keys_of_buckets(buckets) if self._has_duplicates(row_count) else buckets, rest

    def _buckets_between(self, start: Bound, stop: Bound) -> list[Any]:
        """Return all buckets of a range, in any order. The result is meaningless after a concurrent commit."""
        if self.is_primary and self.width == 1:
            return self._sorted_part.batch(start, stop, False, maxsize)
        return self._entries.buckets_between(start, stop)

    def _note_queue(self, value: Any) -> None:
        """Record that a reader has taken the first keys of a large bucket."""
        if isinstance(self._entries, ColumnEntries):
            self._entries.queues.setdefault(value, 0)

    def _has_duplicates(self, row_count: int) -> bool:
        """Whether a bucket may have several keys."""
        return not self.is_primary and len(self._buckets) < row_count

    def size(self) -> int:
        """Estimate the bytes of the entries."""
        return self.store.count() * KEY_ENTRY_BYTES

    def check(self, rows: Mapping[Key, Row]) -> None:
        """Raise InternalError if the entries disagree with the rows."""
        expected: dict[Any, set[Key]] = {}
        for value, key in self.pairs(rows, rows.values()):
            expected.setdefault(value, set()).add(key)
        if not self.is_primary and {value: set(self._keys(value)) for value in self._buckets} != expected:
            raise InternalError(f"index {self.name} of table {self.store.name} differs from the rows")
        found = list(self._sorted_part)
        values = set(rows if self.is_primary else filter(self.is_ordered, expected))
        if set(found) != values or not all(a < b for a, b in pairwise(found)):
            raise InternalError(f"the order of index {self.name} of table {self.store.name} is broken")

    # What a commit does, under the commit lock

    def note_gone(self, value: Any, key: Key, version: int) -> None:
        """Keep for older snapshots that `key` had `value` until `version`."""
        if value is not OUTSIDE:
            self._gone.setdefault(value, {})[key] = version

    def note_all_gone(self, lost: Mapping[Key, Any], version: int) -> None:
        """Like `note_gone`, for the values of many keys. The caller must not change them afterwards."""
        self._note_many(lost, lost.values, version)

    def _note_many(
        self, keys: Collection[Key], values: Callable[[], Iterable[Any]], version: int, *, may_wait: bool = True
    ) -> None:
        def recorded_in(gone: Gone) -> Gone:
            for value, key in zip(values(), keys, strict=True):
                if value is not OUTSIDE:
                    gone.setdefault(value, {})[key] = version
            return gone

        if may_wait and len(keys) >= LAZY_KEYS * len(self._gone_in_bulk):
            self.note_lazily(lambda: recorded_in({}), version, len(keys))
        else:
            recorded_in(self._gone)

    def note_lazily(self, build: Callable[[], Gone], version: int, count: int = 0) -> None:
        """Keep the `count` values that `version` removes. The first older snapshot that needs them calls `build`."""
        self._gone_in_bulk += ((version, cache(lambda: [build()]), count),)

    def change_entries(
        self, entries: ColumnEntries | GroupedEntries, lost: Mapping[Key, Any], gained: Mapping[Key, Any]
    ) -> None:
        """Remove and add the values of some keys, in its own entries or in those of a build."""
        entries.remove_many(zip(lost.values(), lost, strict=True))
        entries.add_many(zip(gained.values(), gained, strict=True))

    def replace(self, key: Key, before: Row | None, after: Row | None, version: int) -> None:
        """One row changed, appeared (`before` is None) or vanished (`after` is None)."""
        value_of = self.stored_value_of
        new: Any = OUTSIDE if after is None else value_of(after)
        if before is not None and (old := value_of(before)) is not OUTSIDE:
            if old == new:
                return
            self._gone.setdefault(old, {})[key] = version
            self._entries.remove(old, key)
        if new is not OUTSIDE:
            self._entries.add(new, key)

    def find_moves(self, keys: list[Key], former: list[Row], rows: list[Row], moves: Moves) -> None:
        """Append to `moves` those updated rows whose value changes."""
        if self.is_computed or any(
            any(map(is_not, map(read, former), map(read, rows))) for read in map(itemgetter, self.positions)
        ):
            changed = list(map(ne, map(self.value_of, former), map(self.stored_value_of, rows)))
            for found, batch in zip(moves, (keys, former, rows), strict=True):
                found.extend(compress(batch, changed))

    def move_many(self, moves: Moves, version: int) -> None:
        """Apply the result of `find_moves`."""
        keys, former, rows = moves
        if keys:
            self.remove_many(keys, former, version)
            self._entries.add_many(self.pairs(keys, rows))

    def add_many(self, rows: Mapping[Key, Row]) -> None:
        """Add rows with new keys."""
        self._entries.add_many(self.pairs(rows, rows.values()))

    def remove_many(self, keys: Collection[Key], former: Collection[Row], version: int) -> None:
        """Remove existing rows. The caller must not change the collections afterwards."""
        may_wait = not self.is_computed  # A reader must not evaluate expressions for the commit.
        values: Callable[[], Iterable[Any]] = partial(map, self.value_of, former)
        if self._gone_in_bulk:  # A long snapshot is open, and it may not see these rows. They must not stay alive.
            values = list(values()).__iter__
        self._note_many(keys, values, version, may_wait=may_wait)
        self._entries.remove_many(self.pairs(keys, former))

    def discard(self, rows: Mapping[Key, Row]) -> None:
        """Remove existing rows whose values are recorded as gone already."""
        self._entries.remove_many(self.pairs(rows, rows.values()))

    def rebuild(self, rows: Mapping[Key, Row]) -> None:
        """Rebuild the index from the rows."""
        entries = self.new_entries(is_ordered=True)
        entries.add_many(self.pairs(rows, rows.values()))
        self.adopt(entries)

    def forget_gone(self, floor: int) -> None:
        """Forget what no snapshot from `floor` on needs. Readers rely on a `_gone` dict never shrinking."""
        self._gone_in_bulk = tuple(one for one in self._gone_in_bulk if one[0] > floor)
        self._gone = {
            value: needed
            for value, keys in self._gone.items()
            if (needed := {key: version for key, version in keys.items() if version > floor})
        }

    def keep_gone(self, old_rows: Callable[[Key], Iterable[Row]]) -> int:
        """Forget the values that none of the remaining old rows has, like `forget_gone`. Return how many are left."""
        if self.gone_count() <= _MOST_EXAMINED:
            self._gone = {
                value: needed
                for value, keys in self._gone.items()
                if (needed := {key: at for key, at in keys.items() if value in map(self.value_of, old_rows(key))})
            }
        return self.gone_count()

    def gone_count(self) -> int:
        """The number of removed entries that it keeps for older snapshots. Any thread may ask."""
        return sum(map(len, list(self._gone.values()))) + sum(one[2] for one in self._gone_in_bulk)

    def gone_bytes(self) -> int:
        """Estimate the memory of those entries, from the newest values. Any thread may ask."""
        sample = last_of(self._gone, _SAMPLED_VALUES)
        parts = [part for value in sample for part in (value if type(value) is tuple else (value,))]
        value_bytes = sum(map(getsizeof, parts)) // (len(sample) or 1)
        return len(self._gone) * (_BUCKET_BYTES + value_bytes) + self.gone_count() * KEY_ENTRY_BYTES


class PrimaryIndex(Index):
    """The primary key, seen as an index: its hash part is the table's rows, its `_gone` the version chains."""

    __slots__ = ()

    is_primary: ClassVar[bool] = True

    def __init__(self, store: StoredTable, key: UniqueKey) -> None:
        super().__init__(store, key.name, [IndexColumn(column) for column in key.columns], True)

    def _keys(self, value: Any) -> list[Key]:
        """The key itself, which may have no row now."""
        return [value]

    def _key_batch(self, near: Bound, far: Bound, reverse: bool, size: int, row_count: int) -> tuple[list[Key], Bound]:
        """Like `Index._key_batch`. The entries of a single column are the keys."""
        if self.width > 1:
            return super()._key_batch(near, far, reverse, size, row_count)
        keys = self._sorted_part.batch(near, far, reverse, size)
        return keys, (keys[-1], not reverse) if len(keys) == size else None

    def add_many(self, rows: Mapping[Key, Row]) -> None:
        """Add rows with new keys."""
        self._add_keys(self._entries, rows)

    def remove_many(self, keys: Collection[Key], former: Collection[Row], version: int) -> None:
        """Remove existing rows."""
        self._remove_keys(self._entries, keys)

    def change_entries(
        self, entries: ColumnEntries | GroupedEntries, lost: Mapping[Key, Any], gained: Mapping[Key, Any]
    ) -> None:
        """Like `Index.change_entries`."""
        self._remove_keys(entries, lost)
        self._add_keys(entries, gained)

    def _remove_keys(self, entries: ColumnEntries | GroupedEntries, keys: Collection[Key]) -> None:
        if isinstance(entries, GroupedEntries):
            entries.remove_many(zip(keys, keys, strict=True))
        else:
            entries.ordered.remove_sorted(self.order.sorted_entries(keys))

    def discard(self, rows: Mapping[Key, Row]) -> None:
        """Remove existing rows."""
        self.remove_many(rows, rows.values(), 0)

    def rebuild(self, rows: Mapping[Key, Row]) -> None:
        """Rebuild the ordered part from the rows."""
        entries = self.new_entries(is_ordered=True)
        self._add_keys(entries, rows)
        self.adopt(entries)

    def _add_keys(self, entries: ColumnEntries | GroupedEntries, keys: Collection[Key]) -> None:
        if isinstance(entries, GroupedEntries):
            entries.add_many(zip(keys, keys, strict=True))
        else:
            entries.ordered.add_sorted(self.order.sorted_entries(keys))

    def forget_gone(self, floor: int) -> None:
        """Nothing to forget: the chains are the table's."""


def column_part(table: Table, column: IndexColumn) -> KeyPart:
    """Return the sort properties of an index column."""
    definition = table.column(column.name)
    return KeyPart(
        may_be_null=table.may_be_null(definition),
        may_be_nan=definition.type.is_float or definition.type.name == "numeric",
        descending=column.descending,
        nulls_swapped=column.nulls_swapped,
    )
