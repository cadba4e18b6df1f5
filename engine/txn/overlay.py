"""A transaction's write buffer for one table.

`writes` maps a key to the new row, or to None for a deletion. A read searches a small buffer directly, and builds a
private index over a larger one. From then on, writes only log their keys, and the next read updates the index.
"""

from collections.abc import Mapping
from typing import Any, Final

from exdbsql.engine.mvcc.index import (
    OUTSIDE,
    Buckets,
    Index,
    add_to_bucket,
    fill_buckets,
    keys_of_bucket,
    remove_from_bucket,
)
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks, within
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row


class Absent:
    """The class of `ABSENT`, which stands for "this transaction has not written this key"."""


ABSENT: Final = Absent()


_SMALL: Final = 6
"""A buffer of up to this many keys is searched without an index."""


class OwnIndex:
    """An index over the rows of a write buffer.

    Attributes:
        values: the indexed value of each key.
        buckets: the keys of each value.
        ordered: the sorted entries; None until the first range scan.
        position: the number of logged writes that it reflects; -1 during an update, which may be interrupted.
    """

    __slots__ = ("buckets", "ordered", "position", "values")

    def __init__(self, index: Index, writes: Mapping[Key, Row | None], position: int) -> None:
        value_of = index.value_of
        self.values = {key: value_of(row) for key, row in writes.items() if row is not None}
        self.buckets: Buckets = {}
        fill_buckets(self.buckets, self.values, self.values.values())
        self.ordered: SortedBlocks | None = None
        self.position = position

    def update(self, index: Index, writes: Mapping[Key, Row | None], log: list[Key]) -> None:
        """Apply the writes that were logged since the last update."""
        position, self.position = self.position, -1
        values, buckets, ordered = self.values, self.buckets, self.ordered
        for key in log[position:]:
            row = writes.get(key)
            old, new = values.get(key, OUTSIDE), OUTSIDE if row is None else index.value_of(row)
            if old == new:
                continue
            values[key] = new
            if old is not OUTSIDE and remove_from_bucket(buckets, old, key) and ordered and old is not None:
                ordered.remove(index.order.entry(old))
            if new is not OUTSIDE and add_to_bucket(buckets, new, key) and ordered and new is not None:
                ordered.add(index.order.entry(new))
        self.position = len(log)


class Overlay:
    """The writes of one transaction to one table.

    Attributes:
        store: the table.
        writes: see the module.
        rewritten: how often what the buffer held was written again or taken back. While that stays, new keys come
            behind the others, and nothing else has changed.
        indexed: the private indexes. While there are none, a caller may assign to `writes` directly.
        skips: by the origin of an index scan, the bound up to which this buffer hides all committed rows. It exists
            once `indexed` does. Without it, a transaction that consumes a queue would take quadratic time.
    """

    __slots__ = ("_log", "indexed", "rewritten", "skips", "store", "writes")

    _log: list[Key]
    skips: dict[object, Bound]

    def __init__(self, store: TableStore) -> None:
        self.store = store
        self.writes: dict[Key, Row | None] = {}
        self.rewritten = 0
        self.indexed: dict[Index, OwnIndex] | None = None

    def put(self, key: Key, row: Row | None) -> None:
        """Write one key."""
        if self.indexed:
            self._log.append(key)
        self.writes[key] = row

    def put_many(self, rows: dict[Key, Any]) -> None:
        """Write many keys. The buffer takes ownership of the dictionary."""
        if self.indexed:
            self._log += rows
        if self.writes:
            self.writes.update(rows)
        else:
            self.writes = rows

    def take_back(self, key: Key, previous: Row | None | Absent) -> None:
        """Undo one write; `previous` is what the buffer held before it."""
        if self.indexed:
            self._log.append(key)
            self.skips.clear()
        self.rewritten += 1
        if isinstance(previous, Absent):
            self.writes.pop(key, None)
        else:
            self.writes[key] = previous

    def _own_index(self, index: Index) -> OwnIndex:
        if not self.indexed:
            self._log, self.skips, self.indexed = [], {}, {}
        own = self.indexed.get(index)
        if own is None or own.position < 0:
            own = self.indexed[index] = OwnIndex(index, self.writes, len(self._log))
        elif own.position < len(self._log):
            own.update(index, self.writes, self._log)
        return own

    def own_keys(self, index: Index, value: Any) -> list[Key]:
        """Keys of own rows with this value in `index`."""
        if index.is_primary:
            return [value] if self.writes.get(value) is not None else []
        if len(self.writes) <= _SMALL:
            return [key for key, row in self.writes.items() if row is not None and index.value_of(row) == value]
        return keys_of_bucket(self._own_index(index).buckets.get(value))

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
        own = self._own_index(index)
        if own.ordered is None:
            ordered = SortedBlocks()
            ordered.add_sorted(index.order.sorted_entries(own.buckets))
            own.ordered = ordered
        for entry in own.ordered.batch(near, far, reverse, size):
            found[entry] = own.buckets[entry]
        return found
