"""A bounded cache of decoded rows, which the tables of one disk share.

Each table has a young and an old dict. A read or a commit puts its row into the young one. When the young dicts fill half
of the budget, they replace the old ones. That approximates LRU without work for most hits. Long reads use
:mod:`.column_cache` instead, which may take half of the budget.
"""

from collections.abc import Iterable, Mapping
from typing import Final
from weakref import WeakKeyDictionary, WeakSet

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES, ColumnCache, Segment, first_part
from exdbsql.engine.mvcc.encoding.layouts import Item
from exdbsql.schema.memory.gc_untracking import BULK, untrack_each, untrack_nested
from exdbsql.schema.memory.lazy_free import LARGE, free_lazily
from exdbsql.schema.threads.locks import new_lock

_UNREAD_WRITES: Final = 200
"""After so many writes without a long read, a table gives up its chunks, so that commits need not evict them."""


class RowCache:
    """The budget and the counters.

    Attributes:
        reads, misses: the rows that were read by key, and those of them that had to be decoded.
    """

    __slots__ = ("capacity", "columns", "lock", "misses", "reads", "tables", "young_bytes")

    def __init__(self, capacity: int) -> None:
        self.capacity, self.columns = capacity, ColumnCache(capacity // 2)
        self.lock = new_lock()
        self.tables: WeakSet[CachedRows] = WeakSet()
        self.reads = self.misses = self.young_bytes = 0


_CACHES: Final[WeakKeyDictionary[Disk, RowCache]] = WeakKeyDictionary()


def cache_of(disk: Disk) -> RowCache:
    """Return the cache of a disk."""
    return _CACHES.get(disk) or _CACHES.setdefault(disk, RowCache(disk.memory_bytes * 3 // 8))


class CachedRows:
    """The newest rows of one table, by stored key.

    Attributes:
        segments: those of each key space, by its number.
        read_at: the value of `writes` at the last long read.
        writes: counts the finished writes. A reader notes it before it reads, so that it cannot cache a replaced row.
    """

    __slots__ = ("__weakref__", "old", "read_at", "segments", "shared", "writes", "young")

    def __init__(self, disk: Disk) -> None:
        self.shared = cache_of(disk)
        self.young: dict[bytes, Item | None] = {}
        self.old: dict[bytes, Item | None] = {}
        self.segments: dict[int, list[Segment]] = {}
        self.writes = self.read_at = 0
        with self.shared.lock:
            self.shared.tables.add(self)

    def keep(self, items: Mapping[bytes, Item | None], size: int, writes: int) -> None:
        """Cache rows of `size` bytes that were read after `writes` writes."""
        # The collector never untracks a row with a numeric or an enum label, so it would take long to visit a large cache.
        if len(items) >= BULK and len(self.young) >= LARGE:
            untrack_nested([item[1] for item in items.values() if item])
            untrack_each(one for item in items.values() if item for one in (item, item[1]))
        with self.shared.lock:
            if writes == self.writes:
                self._add(items, size)

    def replace(self, items: Mapping[bytes, Item | None], size: int) -> None:
        """Cache the rows that were just written. None stands for a deleted row."""
        with self.shared.lock:
            for stored_key in items if self.old else ():
                self.old.pop(stored_key, None)
            self._add(items, size)
            self.writes += 1
            if self.segments and self.writes > self.read_at + _UNREAD_WRITES:
                self.segments = {}

    def evict_chunks(self, number: int, changes: Iterable[tuple[bytes, Iterable[int]]] | None) -> None:
        """Evict the chunks of some entries and positions, or else all of a key space. The call follows `replace`."""
        with self.shared.lock:
            segments, evict = self.segments.get(number, []), self.shared.columns.evict
            while changes is None and segments:
                evict(segments[0], ENTRIES)
            for entry, positions in changes or ():
                if segment := first_part(segments, (entry, entry), False)[0]:
                    for position in positions:
                        evict(segment, position)

    def clear(self) -> None:
        """Evict all rows. The chunks become unreachable, and age."""
        with self.shared.lock:
            free_lazily(self.young)
            free_lazily(self.old)
            self.young, self.old, self.segments = {}, {}, {}
            self.writes += 1

    def move_to(self, other: CachedRows) -> None:
        """Give the rows to the next generation. They are copied, because a reader may still hold these dicts."""
        with self.shared.lock:
            other.young, other.old = self.young.copy(), self.old.copy()
        self.clear()

    def _add(self, items: Mapping[bytes, Item | None], size: int) -> None:
        shared = self.shared
        self.young.update(items)
        shared.young_bytes += size
        if shared.young_bytes > (shared.capacity - shared.columns.size) // 2:
            shared.columns.age()
            shared.young_bytes = 0
            for table in shared.tables:
                free_lazily(table.old)
                table.old, table.young = table.young, {}
