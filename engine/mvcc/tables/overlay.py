"""A transaction's write buffer for one table.

`writes` maps a key to the new row, or to None for a deletion. A read searches a small buffer directly, and builds a
private index over a larger one. From then on, writes only log their keys, and the next read updates the index.

A buffer that is too large for memory *spills*: `writes` becomes `LargeWrites`, which have their own B-tree entries.
"""

from abc import abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping, MutableMapping, Sequence
from itertools import filterfalse, islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.base.batches import BatchedMapping
from exdbsql.engine.mvcc.base.sorted_set import Bound, within
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.entries import Buckets, add_to_bucket, count_keys, keys_of_bucket
from exdbsql.engine.mvcc.indexing.entry_counts import in_range
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, OUTSIDE, Index

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

_SMALL: Final = 6
"""A buffer of up to this many keys is searched without an index."""
_MOST_LISTED: Final = 100_000


class LargeWrites(BatchedMapping[Row | None], MutableMapping[Key, Row | None]):
    """What readers need of a buffer that has spilled. :mod:`.spill.spilled_writes` implements it."""

    skips: dict[object, Any]
    """Stands for `Overlay.skips`."""
    deletions: int
    """The number of deleted keys."""

    @abstractmethod
    def held(self, keys: Collection[Key]) -> dict[Key, Row | None]:
        """Return the writes of those keys that have one."""

    @abstractmethod
    def prefetched(self, keys: Collection[Key]) -> Mapping[Key, Row | None]:
        """Return a mapping with the writes of these keys. It is a copy in memory, unless that would be large."""

    @abstractmethod
    def keys_with(self, index: Index, value: Any, limit: int | None = None) -> list[Key]:
        """Return the first keys of the rows with a value."""

    @abstractmethod
    def rows_with(self, index: Index, values: Collection[Any]) -> dict[Key, Row]:
        """Return the rows that have one of some distinct values in a secondary index."""

    @abstractmethod
    def between(self, index: Index, start: bytes, stop: bytes, reverse: bool, count: int) -> Iterator[Any]:
        """Yield the entries of a range, each with its key and its row. About `count` are read at first."""

    @abstractmethod
    def index_range(self, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> Iterator[tuple[Key, Row]]:
        """Yield the keys and rows of the first `size` distinct entries from `near` towards `far`."""

    @abstractmethod
    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterator[tuple[Any, Key]]:
        """Yield the (value, key) pairs of the rows that conflict with a value."""

    @abstractmethod
    def estimate(self, index: Index, start: Bound, stop: Bound) -> int:
        """Count the rows of a short range. A long one is taken for a tenth of all."""

    @abstractmethod
    def prevalidated_edits(self) -> bytes | None:
        """Return the `DotRun.edits` that a preparation has found for these writes, or None."""

    @abstractmethod
    def discard(self, keys: Sequence[Key]) -> None:
        """Forget the writes of some keys."""

    @abstractmethod
    def copy(self) -> LargeWrites:
        """Return a copy at constant cost. If both are changed afterwards, the second one copies the bytes."""


class OwnIndex:
    """An index over the rows of a write buffer.

    Attributes:
        values: the indexed value of each key.
        entries: the keys of each value. They are ordered from the first range scan on.
        position: the number of logged writes that it reflects; -1 during an update, which may be interrupted.
    """

    __slots__ = ("entries", "position", "values")

    def __init__(self, index: Index, writes: Mapping[Key, Row | None], position: int) -> None:
        value_of = index.value_of
        self.values = {key: value_of(row) for key, row in writes.items() if row is not None}
        self.entries: Any = index.new_entries(is_ordered=False)
        self.entries.add_many((value, key) for key, value in self.values.items() if value is not OUTSIDE)
        self.position = position


class Overlay:
    """The writes of one transaction to one table.

    Attributes:
        store: the table.
        writes: see the module.
        size: an estimate of the bytes that were written to it.
        measured: without a memory limit, the number of keys that `size` covers.
        rewritten: how often what the buffer held was written again or taken back. While that stays, new keys come
            behind the others, and nothing else has changed.
        indexed: the private indexes. While there are none, a caller may assign to `writes` directly.
        skips: by the origin of an index read, where the committed rows that this buffer hides end. It exists
            once `indexed` does. Without it, a transaction that consumes a queue would take quadratic time.
    """

    __slots__ = ("_log", "indexed", "measured", "rewritten", "size", "skips", "store", "writes")

    _log: list[Key]
    skips: dict[object, Any]

    def __init__(self, store: StoredTable, writes: dict[Key, Row | None] | None = None) -> None:
        self.store = store
        self.writes: dict[Key, Row | None] | LargeWrites = writes or {}
        self.rewritten = self.size = self.measured = 0
        self.indexed: dict[Index, OwnIndex] | None = None

    @property
    def is_spilled(self) -> bool:
        """Whether the writes are on disk."""
        return not isinstance(self.writes, dict)

    def put_many(self, rows: dict[Key, Any]) -> None:
        """Write many keys. The buffer takes ownership of the dictionary."""
        if self.indexed:
            self._log += rows
        if not isinstance(writes := self.writes, dict):
            self.rewritten += 1
            writes.update(rows)
        elif writes:
            if_all_new = len(writes) + len(rows)
            writes |= rows
            if len(writes) < if_all_new:
                self.rewritten += 1
        else:
            self.writes = rows

    def previous(self, keys: Collection[Key]) -> dict[Key, Row | None]:
        """What the buffer holds for some keys."""
        writes = self.writes
        if not isinstance(writes, dict):
            return writes.held(keys)
        return {} if writes.keys().isdisjoint(keys) else {key: writes[key] for key in keys if key in writes}

    def deleted_among(self, free: dict[Key, Any]) -> Collection[Key]:
        """Return the keys that the buffer deletes, among some that have no row."""
        if isinstance(writes := self.writes, dict):
            return () if writes.keys().isdisjoint(free.keys()) else [key for key in free if key in writes]
        return writes.held(free) if writes.deletions else ()

    def restore(self, keys: Collection[Key], previous: Mapping[Key, Row | None]) -> None:
        """Undo `put_many`. `previous` is what the buffer held for the keys."""
        if self.indexed:
            self._log += keys
            self.skips.clear()
        self.rewritten += 1
        added = [key for key in keys if key not in previous]
        if isinstance(self.writes, dict):
            for key in added:
                self.writes.pop(key, None)
        else:
            self.writes.discard(added)
        self.writes.update(previous)
        self.measured = min(self.measured, len(self.writes))

    def _entries(self, index: Index, in_order: bool) -> Any:
        """Return the entries of the private index, after applying the writes that were logged since the last call."""
        if not self.indexed:
            self._log, self.skips, self.indexed = [], {}, {}
        own, log = self.indexed.get(index), self._log
        if own is None or own.position < 0:
            own = self.indexed[index] = OwnIndex(index, self.writes, len(log))
        position, own.position = own.position, -1
        entries, values, value_of = own.entries, own.values, index.value_of
        while position < len(log):
            key = log[position]
            position += 1
            row = self.writes.get(key)
            new = OUTSIDE if row is None else value_of(row)
            if key in values and (old := values[key]) is not OUTSIDE:
                if old == new:
                    continue
                entries.remove(old, key)
            values[key] = new
            if new is not OUTSIDE:
                entries.add(new, key)
        if in_order and not entries.is_ordered:
            entries.keep_ordered()
        own.position = position
        return entries

    def entries(self, index: Index) -> Any:
        """Return the entries of own rows in an index, which need not be ordered."""
        return self._entries(index, False)

    def own_keys(self, index: Index, value: Any, limit: int | None = None) -> list[Key]:
        """Return the first `limit` keys of own rows with this value in `index`."""
        if index.is_primary:
            return [value] if self.writes.get(value) is not None else []
        if len(self.writes) <= _SMALL:
            return [key for key, row in self.writes.items() if row is not None and index.value_of(row) == value][:limit]
        if not isinstance(self.writes, dict):
            return self.writes.keys_with(index, value, limit)
        bucket = self._entries(index, False).buckets.get(value)
        return list(islice(bucket, limit)) if type(bucket) is dict else keys_of_bucket(bucket)

    def estimate_value(self, index: Index, value: Any) -> int:
        """Estimate the own rows that have a value."""
        if not isinstance(self.writes, dict):
            return self.writes.estimate(index, (value, False), (value, True))
        own = self.entries(index).buckets.get(value)
        return 0 if own is None else count_keys([own])

    def estimate_range(self, index: Index, start: Bound, stop: Bound) -> int:
        """Estimate the own rows between two bounds."""
        if not isinstance(self.writes, dict):
            return self.writes.estimate(index, start, stop)
        return in_range(self._entries(index, True), start, stop, True)

    def own_conflicts(self, index: ExclusionIndex, value: Any) -> Iterable[tuple[Any, Key]]:
        """Return the (value, key) pairs of own rows that conflict with a value."""
        if not isinstance(self.writes, dict):
            return self.writes.conflicting(index, value)
        if len(self.writes) > _SMALL:
            return [] if value is OUTSIDE else list(self._entries(index, False).conflicting(value))
        own = ((index.value_of(row), key) for key, row in self.writes.items() if row is not None)
        return [pair for pair in own if index.conflict(value, pair[0])]

    def batch(self, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> Buckets:
        """Return at least the first `size` entries of own rows from `near` towards `far`, with their keys."""
        found: Buckets = {}
        if len(self.writes) <= _SMALL:
            start, stop = (far, near) if reverse else (near, far)
            for key, row in self.writes.items():
                if row is not None and (value := index.value_of(row)) is not None and value is not OUTSIDE:
                    entry = value if index.width == 1 or None not in value else index.order.entry(value)
                    if within(entry, start, stop):
                        add_to_bucket(found, entry, key)
            return found
        if not isinstance(self.writes, dict):
            for key, row in self.writes.index_range(index, near, far, reverse, size):
                add_to_bucket(found, index.entry_of(row), key)
            return found
        entries = self._entries(index, True)
        for entry in entries.ordered.batch(near, far, reverse, size):
            found[entry] = entries.buckets.get(entry)
        return found

    def first_rows(self, index: Any, prefix: Any, near: Bound, far: Bound, reverse: bool, limit: int) -> list[Any]:
        """Return at least the first `limit` own rows of a range, in any order. See `read_short` for the arguments."""
        writes = self.writes
        found: list[Any] = []
        if len(writes) <= _SMALL:
            value_of = index.value_of
            for row in writes.values():
                if row is None or (value := value_of(row)) is None or value is OUTSIDE:
                    continue
                if prefix is not ALL_GROUPS and value[index._entries.head] != prefix:
                    continue
                if near or far:
                    entry = (
                        index.order.entry(value)
                        if prefix is ALL_GROUPS
                        else index.order.entry(value)[index._entries.tail]
                    )
                    if not (within(entry, far, near) if reverse else within(entry, near, far)):
                        continue
                found.append(row)
            return found
        if not isinstance(writes, dict):
            assert prefix is ALL_GROUPS, "short reads decline spilled writes"
            return [row for _, row in writes.index_range(index, near, far, reverse, limit)]
        entries = self._entries(index, prefix is ALL_GROUPS)
        if prefix is ALL_GROUPS:
            buckets = entries.bucket_batch(near, far, reverse, limit)[0]
        elif prefix not in entries.groups:
            return found
        elif type(group := entries.groups[prefix]) is tuple and not (near or far):
            return [writes[group[1]]]
        else:
            group, suffixes = entries.group_batch(prefix, near, far, reverse, limit)
            buckets = map(group.get, suffixes)
        for bucket in buckets:
            if type(bucket) is not dict:
                found.append(writes[bucket])
            elif len(found) < limit:
                found += map(writes.get, islice(bucket, limit))
        return found

    def first_unwritten(self, index: Index, keys: Collection[Key], count: int, version: int) -> list[Key]:
        """Return the first `count` keys that are not in the buffer. `keys` is constant for one `version`.

        A later call resumes the search, so that a transaction passes each written key only once.
        """
        is_written = self.writes.__contains__
        if len(self.writes) <= _SMALL or len(keys) <= _SMALL or self.is_spilled:
            return list(islice(filterfalse(is_written, keys), count))
        if not self.indexed:
            self._entries(index, False)
        known = self.skips.pop(id(keys), None)  # an interrupted search starts over
        _, _, found, rest = known if known and known[1] == version else (keys, version, (), iter(keys))
        found = list(filterfalse(is_written, found))
        if len(found) < count:
            found += islice(filterfalse(is_written, rest), count - len(found))
        self.skips[id(keys)] = (keys, version, found, rest)
        return found[:count]


def changed_among(store: StoredTable, snapshot: int, writes: Mapping[Key, Row | None]) -> list[Key]:
    """Return the written keys that commits after a snapshot have changed."""
    if type(writes) is dict or not isinstance(writes, LargeWrites):
        return store.changed_keys(snapshot, writes)
    if store.version_count() < min(len(writes), _MOST_LISTED):
        return list(writes.held(store.changed_keys(snapshot)))
    return [key for batch in writes.batches() for key in store.changed_keys(snapshot, batch)]
