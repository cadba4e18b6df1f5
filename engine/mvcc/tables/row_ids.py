"""Allocates the hidden row IDs of tables without a primary key.

A standalone database counts from 1, and continues after its highest ID at each start. A cluster node cannot do that,
because it may have lost its state or returned to a backup. Its IDs are unique for these reasons:

- **Replicated and LOCAL tables.** Each node counts in its own range of ``2**52`` IDs. An insert skips the IDs that its
  transaction sees. A row that it cannot see yet causes a write conflict.
- **DISTRIBUTED tables.** Earlier rows may exist only on other nodes, where an insert cannot look. These IDs are wider,
  and each start of a node draws 60 random bits for them.

The clock only makes the IDs of a later start greater, so that ``ctid`` follows the order of insertion.
"""

import secrets
import time
from collections.abc import Callable, Iterable
from itertools import chain
from typing import Final

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.threads.locks import new_lock

_EPOCH_2025_MS: Final = 1_735_689_600_000
_LATEST_MS: Final = 15 << 36
"""Later times would leave too little of a node's range."""
_UNSET_CLOCK_BITS: Final = 32
"""An unset clock counts as a random time early in 2025, so inserts seldom meet the IDs of an earlier start."""
_NODE_SHIFT: Final = 52
_TIME_SHIFT: Final = 12
_RANDOM_BITS: Final = 60
_FIRST_WIDE_ID: Final = 1 << 100
"""It lies above the ranges of all nodes, and below the hashes that serve as ``ctid``."""


class RowIds:
    """A thread-safe allocator."""

    __slots__ = ("_lock", "_next", "_next_wide")

    def __init__(self) -> None:
        self._lock = new_lock()
        self._next = 1
        self._next_wide: int | None = None  # None in a standalone database

    def allocate(self, store: StoredTable, count: int, has_rows: Callable[[range], bool]) -> range:
        """Return IDs for new rows. `has_rows` tells whether the transaction sees a row with one of some IDs."""
        if self._next_wide is None:
            return self._take(count)
        if store.distributed is not None:
            with self._lock:
                end = self._next_wide = self._next_wide + count
            return range(end - count, end)
        gap = count
        while has_rows(ids := self._take(count)):
            self._take(gap)
            gap *= 2
        return ids

    def _take(self, count: int) -> range:
        with self._lock:
            end = self._next = self._next + count
        return range(end - count, end)

    def follow(self, stores: Iterable[StoredTable]) -> None:
        """Continue after the highest ID in these tables, before a standalone database has sessions."""
        keys = (
            chain(
                store.storage.highest_keys(),
                [store.distributed.storage.highest_row_id()] if store.distributed else (),
            )
            for store in stores
            if store.key_of is None
        )
        # A row from before its table's primary key was dropped has a tuple as its id.
        highest = max((key for key in chain.from_iterable(keys) if type(key) is int), default=0)
        self._next = max(self._next, highest + 1)

    def enter_cluster(self, node_id: int) -> None:
        """Switch to the IDs of a cluster node."""
        start_ms = min(max(int(time.time() * 1000) - _EPOCH_2025_MS, secrets.randbits(_UNSET_CLOCK_BITS)), _LATEST_MS)
        with self._lock:
            self._next = (node_id + 1 << _NODE_SHIFT) + (start_ms << _TIME_SHIFT)
            self._next_wide = _FIRST_WIDE_ID + (start_ms << _RANDOM_BITS) + secrets.randbits(_RANDOM_BITS)
