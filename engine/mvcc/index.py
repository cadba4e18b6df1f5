"""Indexes for equality and range lookups.

The hash part, `buckets`, maps a value to a key, or to ``{key: None}`` if several keys share it. A key is never a dict.
The ordered part, `sorted_part`, holds the distinct values. Every commit maintains it, so no read has to sort. A primary
key uses the table's rows as its hash part.

Both parts describe the newest committed rows. For older snapshots, `gone` records which keys lost each value, and at
which version. It is filled before the parts change and pruned with the version chains.

A reader takes keys from the bucket first and from `gone` second, then checks each row against its snapshot. It thus
finds every visible row at any point in a concurrent commit.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import compress
from operator import is_not, itemgetter, ne
from typing import TYPE_CHECKING, Any, ClassVar, Final

from exdbsql.engine.mvcc.keys import KeyOrder, KeyPart, has_null, value_reader
from exdbsql.engine.mvcc.sorted_set import SortedBlocks
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.schema.model.table import IndexColumn, Table, UniqueKey

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore


class Outside:
    """The class of `OUTSIDE`, the value of a row that an index does not hold."""

    def __repr__(self) -> str:
        return "OUTSIDE"


OUTSIDE: Final = Outside()

Buckets = dict[Any, Any]


def keys_of_bucket(bucket: Any) -> list[Key]:
    """The keys in a bucket as a list of its own; none for None."""
    if bucket is None:
        return []
    return list(bucket) if type(bucket) is dict else [bucket]


def add_to_bucket(buckets: Buckets, value: Any, key: Key) -> bool:
    """Put a key under a value; whether the value is new."""
    bucket = buckets.get(value)
    if bucket is None:
        buckets[value] = key
        return True
    if type(bucket) is dict:
        bucket[key] = None
    elif bucket is not key and bucket != key:
        buckets[value] = {bucket: None, key: None}
    return False


def fill_buckets(buckets: Buckets, keys: Iterable[Key], values: Iterable[Any]) -> list[Any]:
    """Put distinct keys, which are in no bucket, under their values. Return the values that are new."""
    new = []
    for key, value in zip(keys, values, strict=True):
        if value is OUTSIDE:
            continue
        bucket = buckets.setdefault(value, key)
        if bucket is key:
            new.append(value)
        elif type(bucket) is dict:
            bucket[key] = None
        else:
            buckets[value] = {bucket: None, key: None}
    return new


def remove_from_bucket(buckets: Buckets, value: Any, key: Key) -> bool:
    """Take a key from a value; whether that was the value's last."""
    bucket = buckets.get(value)
    if bucket is None:
        return False
    if type(bucket) is not dict:
        if bucket is key or bucket == key:
            del buckets[value]
            return True
        return False
    bucket.pop(key, None)
    if len(bucket) == 1:
        buckets[value] = next(iter(bucket))
    return False


class Index:
    """A secondary index, or the index of a unique constraint.

    Attributes:
        store: the table.
        name: of the index or constraint.
        definition: its columns with their directions.
        columns: names of its columns.
        positions: of its columns in a row.
        unique: whether no two rows may share a value without NULL.
        order: how its values are ordered.
        value_of: reads the value from a row; never fails.
        verify: the same, and raises the error of an expression that fails.
        where: the condition of a partial index, or None.
        finds_all: whether every row has an entry, under the values of its columns.
        is_computed: whether its values are more than the values of columns (:mod:`exdbsql.engine.mvcc.computed_index`).
        nulls_equal: whether NULL is a value like any other for uniqueness.
        buckets, sorted_part, gone: see the module.
    """

    __slots__ = (
        "__weakref__",
        "buckets",
        "columns",
        "definition",
        "finds_all",
        "gone",
        "name",
        "nulls_equal",
        "one_key_each",
        "order",
        "positions",
        "sorted_part",
        "store",
        "unique",
        "value_of",
        "verify",
        "where",
        "width",
    )

    is_primary: ClassVar[bool] = False
    is_computed: ClassVar[bool] = False

    def __init__(
        self,
        store: "TableStore",
        name: str,
        columns: Sequence[IndexColumn],
        unique: bool,
        *,
        nulls_equal: bool = False,
    ) -> None:
        table = store.definition
        names = tuple(column.name for column in columns)
        positions = table.column_positions(names)
        parts = [column_part(table, column) for column in columns]
        value_of = value_reader(positions, any(part.may_be_nan for part in parts))
        self._fill(store, name, columns, unique, nulls_equal, positions, parts, value_of)

    def _fill(
        self,
        store: "TableStore",
        name: str,
        columns: Sequence[IndexColumn],
        unique: bool,
        nulls_equal: bool,
        positions: tuple[int, ...],
        parts: Sequence[KeyPart],
        value_of: Callable[[Row], Any],
    ) -> None:
        self.store = store
        self.name = name
        self.definition = tuple(columns)
        self.unique = unique
        self.nulls_equal = nulls_equal
        self.columns = tuple(column.name for column in columns)
        self.positions = positions
        self.width = len(columns)
        self.order = KeyOrder(parts)
        self.one_key_each = unique and not any(part.may_be_null for part in parts)
        self.value_of = value_of
        self.verify = value_of
        self.where: str | None = None
        self.finds_all = True
        self.buckets: Buckets = {}
        self.gone: dict[Any, dict[Key, int]] = {}
        self.sorted_part = SortedBlocks()

    # What readers ask

    def holds(self, value: Any) -> bool:
        """Whether rows with this value are in the index."""
        return value is not OUTSIDE

    def keys(self, value: Any) -> list[Key]:
        """Keys of the newest rows with this value."""
        return keys_of_bucket(self.buckets.get(value))

    def gone_keys(self, value: Any) -> list[Key]:
        """Keys that lost this value and whose former rows an open snapshot may see."""
        keys = self.gone.get(value)
        return list(keys) if keys else []

    def former_values(self) -> dict[Any, Any]:
        """Return a dict whose keys include every removed value that an open snapshot may see."""
        return self.gone

    def is_null(self, value: Any) -> bool:
        """Whether a value holds a NULL, and so is equal to none."""
        return not self.nulls_equal and has_null(value, self.width)

    def is_ordered(self, value: Any) -> bool:
        """Whether the value has a place in the order; the NULLs of an index of one column are kept apart."""
        return value is not None and value is not OUTSIDE

    def keys_in_order(self, entries: list[Any]) -> list[Key]:
        """Keys of the values that some entries of the ordered part stand for. Within a commit there may be buckets
        among them.
        """
        found = list(map(self.buckets.get, entries))
        if self.one_key_each or dict not in map(type, found):
            return found
        keys: list[Key] = []
        for bucket in found:
            if type(bucket) is dict:
                keys += list(bucket)
            else:
                keys.append(bucket)
        return keys

    # What a commit does, under the commit lock

    def note_gone(self, value: Any, key: Key, version: int) -> None:
        """Keep for older snapshots that `key` had `value` until `version`."""
        if value is OUTSIDE:
            return
        keys = self.gone.get(value)
        if keys is None:
            self.gone[value] = {key: version}
        else:
            keys[key] = version

    def replace(self, key: Key, before: Row | None, after: Row | None, version: int) -> None:
        """One row changed, appeared (`before` is None) or vanished (`after` is None)."""
        value_of, buckets = self.value_of, self.buckets
        new: Any = OUTSIDE if after is None else value_of(after)
        if before is not None and (old := value_of(before)) is not OUTSIDE:
            if old == new:
                return
            if self.gone:
                self.note_gone(old, key, version)
            else:
                self.gone[old] = {key: version}
            if remove_from_bucket(buckets, old, key) and old is not None:
                self.sorted_part.remove(old if self.width == 1 or None not in old else self.order.entry(old))
        if new is OUTSIDE:
            return
        bucket = buckets.get(new)
        if bucket is None:
            buckets[new] = key
            if new is not None:
                self.sorted_part.add(new if self.width == 1 or None not in new else self.order.entry(new))
        elif type(bucket) is dict:
            bucket[key] = None
        elif bucket != key:
            buckets[new] = {bucket: None, key: None}

    def replace_many(self, former: Sequence[Row], rows: Mapping[Key, Row], version: int) -> None:
        """Replace existing rows. `former` has their old contents in the same order."""
        if not self.is_computed and not any(
            any(map(is_not, map(read, former), map(read, rows.values()))) for read in map(itemgetter, self.positions)
        ):
            return
        before, after = list(map(self.value_of, former)), list(map(self.value_of, rows.values()))
        changed = list(map(ne, before, after))
        keys = list(compress(rows, changed))
        self._remove_values(keys, list(compress(before, changed)), version)
        self._add_values(keys, list(compress(after, changed)))

    def add_many(self, rows: Mapping[Key, Row]) -> None:
        """Add rows with new keys."""
        self._add_values(rows, list(map(self.value_of, rows.values())))

    def remove_many(self, former: Mapping[Key, Row], version: int) -> None:
        """Remove existing rows."""
        self._remove_values(former, list(map(self.value_of, former.values())), version)

    def _add_values(self, keys: Collection[Key], values: list[Any]) -> None:
        self.sorted_part.add_sorted(self.order.sorted_entries(fill_buckets(self.buckets, keys, values)))

    def _remove_values(self, keys: Collection[Key], values: list[Any], version: int) -> None:
        buckets, gone = self.buckets, self.gone
        emptied = []
        for key, value in zip(keys, values, strict=True):
            bucket = buckets.get(value)
            if bucket is None:
                continue
            gone.setdefault(value, {})[key] = version
            if type(bucket) is dict:
                bucket.pop(key, None)
                if len(bucket) == 1:
                    buckets[value] = next(iter(bucket))
            else:
                del buckets[value]
                emptied.append(value)
        self.sorted_part.remove_sorted(self.order.sorted_entries(emptied))

    def rebuild(self) -> None:
        """Rebuild the index from the rows."""
        rows = self.store.rows
        buckets: Buckets = {}
        self._reorder(fill_buckets(buckets, rows, map(self.value_of, rows.values())))
        self.buckets = buckets

    def _reorder(self, values: Iterable[Any]) -> None:
        ordered = SortedBlocks()
        ordered.add_sorted(self.order.sorted_entries(values))
        self.sorted_part = ordered

    def forget_gone(self, floor: int) -> None:
        """Forget what no snapshot from `floor` on needs. Readers rely on a `gone` dict never shrinking."""
        self.gone = {
            value: needed
            for value, keys in self.gone.items()
            if (needed := {key: version for key, version in keys.items() if version > floor})
        }


class PrimaryIndex(Index):
    """The primary key, seen as an index: its hash part is the table's rows, its `gone` the version chains."""

    __slots__ = ()

    is_primary: ClassVar[bool] = True

    def __init__(self, store: "TableStore", key: UniqueKey) -> None:
        super().__init__(store, key.name, [IndexColumn(column) for column in key.columns], True)

    def keys(self, value: Any) -> list[Key]:
        """The key itself, which may have no row now."""
        return [value]

    def gone_keys(self, value: Any) -> list[Key]:
        """Return no keys, because `keys` covers all versions."""
        return []

    def former_values(self) -> dict[Any, Any]:
        """Return the version chains, whose keys include the deleted ones."""
        return self.store.chains

    def keys_in_order(self, entries: list[Any]) -> list[Key]:
        """Return the entries, which are the keys."""
        return entries

    def replace_many(self, former: Sequence[Row], rows: Mapping[Key, Row], version: int) -> None:
        """Do nothing, because the keys stay."""

    def add_many(self, rows: Mapping[Key, Row]) -> None:
        """Add rows with new keys."""
        self.sorted_part.add_sorted(self.order.sorted_entries(rows))

    def remove_many(self, former: Mapping[Key, Row], version: int) -> None:
        """Remove existing rows."""
        self.sorted_part.remove_sorted(self.order.sorted_entries(former))

    def rebuild(self) -> None:
        """Rebuild the ordered part from the rows."""
        self._reorder(self.store.rows)

    def forget_gone(self, floor: int) -> None:
        """Nothing to forget: the chains are the table's."""


def column_part(table: Table, column: IndexColumn) -> KeyPart:
    """Return the sort properties of an index column."""
    definition = table.column(column.name)
    in_key = table.primary_key is not None and column.name in table.primary_key.columns
    return KeyPart(
        may_be_null=not (definition.not_null or in_key),
        may_be_nan=definition.type.is_float or definition.type.name == "numeric",
        descending=column.descending,
        nulls_swapped=column.nulls_swapped,
    )
