"""Counts the memory that rows take, and refuses the writes that would pass the limit.

Scan caches may use the room that rows leave, and are evicted when rows need it. Fast paths only compare `used` and an
upper bound of their growth with `ceiling`. They call `check_growth`, which measures each row, if that test fails.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from sys import maxsize

from exdbsql.engine.mvcc.base.row_sizes import refuse_for_lack_of_memory, refuse_growth
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import batch_in_memory
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.table import Table

_Changes = Sequence[tuple[StoredTable, Writes]]


class MemoryAccount:
    """The estimated bytes of one database's rows.

    Args:
        tables: returns the current tables.
        allows_disk: tells whether a table can move to disk when it grows.

    Attributes:
        limit: the most bytes, or None.
        used: the bytes of the rows, counted only if there is a limit.
        ceiling: `limit` less the scan caches, or 0 if they may have grown since they were measured.
        allowed_growth: while the process is short of memory, the bytes that one transaction may add; otherwise None.
        largest_row: the most encoded bytes that the node's memory allows for a row that it replicates.
    """

    __slots__ = ("_allows_disk", "_tables", "allowed_growth", "ceiling", "largest_row", "limit", "used")

    def __init__(
        self, limit: int | None, tables: Callable[[], Mapping[str, StoredTable]], allows_disk: Callable[[Table], bool]
    ) -> None:
        self.limit = limit
        self.used = self.ceiling = 0
        self.allowed_growth: int | None = None
        self.largest_row = maxsize
        self._tables = tables
        self._allows_disk = allows_disk

    def check_overlays(self, overlays: Iterable[Overlay], bound: int) -> None:
        """Raise OperationalError 53200 if these writes, at most `bound` bytes, would pass the limit."""
        self.check_growth([(overlay.store, overlay.writes) for overlay in overlays], bound)

    def check_rewrite(self, before: Iterable[StoredTable], after: Iterable[StoredTable], changes: _Changes) -> None:
        """Raise OperationalError 53200 if replacing the tables `before` by `after`, with `changes`, would pass the
        limit.
        """
        if self.limit is None:
            return
        old, new = set(before), set(after)
        growth = sum(store.size for store in new - old) - sum(store.size for store in old - new)
        self.check_growth(changes, self.limit + 1 if changes else growth, growth)

    def check_growth(self, changes: _Changes, bound: int, growth: int = 0) -> None:
        """Raise OperationalError 53200 if `changes` and `growth` more bytes, at most `bound` in all, would pass the
        limit.
        """
        limit = self.limit
        if limit is None or self.used + bound <= self.ceiling:
            return
        allowed = self.allowed_growth
        if allowed is None:
            self.ceiling = limit - self.scan_bytes
            if self.used + bound > self.ceiling:
                self.forget_scans()
        if self.used + bound <= limit and (allowed is None or bound <= allowed):
            return
        for store, writes in changes:
            if store.is_on_disk or self._allows_disk(store.definition):
                continue
            if type(writes) is SpilledWrites and (batch := batch_in_memory(writes)) and batch.has_rows_of(store):
                growth, allowed = growth + batch.growth, None  # The process has grown already.
                continue
            assert store.size_of is not None
            for key, row in writes.items():
                before = store.newest(key)
                growth += (store.size_of(row) if row is not None else 0) - (store.size_of(before) if before else 0)
        if growth > 0 and self.used + growth > limit:
            raise refuse_growth(limit, self.used, growth)
        if allowed is not None and growth > allowed:
            raise refuse_for_lack_of_memory(growth)

    @property
    def scan_bytes(self) -> int:
        """The estimated size of the scan caches."""
        return sum(store.storage.cache_size() for store in list(self._tables().values()))

    def room_for_scans(self) -> int:
        """Return the bytes still available to scan caches. Requires a memory limit."""
        assert self.limit is not None
        self.ceiling = 0
        return self.limit - self.used - self.scan_bytes if self.allowed_growth is None else 0

    def forget_scans(self) -> None:
        """Evict all scan caches."""
        for store in list(self._tables().values()):
            store.storage.drop_caches()
