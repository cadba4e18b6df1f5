"""Allocates hidden row ids for tables without a primary key.

Ids must be unique across nodes without coordination. A standalone database counts from 1. In a cluster, an id is the
sum of ``(node id + 1) << 52``, the process start time in milliseconds since 2025 ``<< 12``, and a counter. A restarted
node could repeat an id only if its clock went back, or it averaged more than 4,096 inserts per millisecond.

An id in a DISTRIBUTED table lives on in other nodes after its row and its dot have vanished here. Recovery therefore
also continues after the ids in the checkpoint and in the log, whatever the clock says.
"""

import time
from collections.abc import Iterable
from itertools import chain, count
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.disk.contents import Contents
    from exdbsql.engine.mvcc.table import TableStore

_EPOCH_2025_MS: Final = 1_735_689_600_000
_NODE_SHIFT: Final = 52


class RowIds:
    """A thread-safe row id allocator. ``next(unused)`` allocates one id in one atomic call."""

    __slots__ = ("_prefix", "unused")

    def __init__(self) -> None:
        self.unused = count(1)
        self._prefix = 0

    def _skip_to(self, first: int) -> None:
        """No concurrent allocation can reach `first`: either no session is open, or it is far ahead."""
        if first > next(self.unused):
            self.unused = count(first)

    def follow(self, stores: "Iterable[TableStore]") -> None:
        """Continue after the highest id in these tables, following recovery of a standalone database."""
        keys = (
            chain(
                _last_key(store._contents) if store.is_on_disk else store._rows,
                [store.distributed.highest_row_id()] if store.distributed else (),
            )
            for store in stores
            if store.key_of is None
        )
        # A row from before its table's primary key was dropped has a tuple as its id.
        highest = max((key for key in chain.from_iterable(keys) if type(key) is int), default=0)
        self._skip_to(highest + 1)

    def continue_after(self, keys: Iterable[object]) -> None:
        """During recovery, skip those of the ids that this node has allocated."""
        own = (key for key in keys if type(key) is int and key >> _NODE_SHIFT == self._prefix)
        self._skip_to(max(own, default=0) + 1)

    def enter_cluster(self, node_id: int) -> None:
        """Switch to ids that are unique across nodes and incarnations."""
        since = max(int(time.time() * 1000) - _EPOCH_2025_MS, 0)
        self._prefix = node_id + 1
        self._skip_to((self._prefix << _NODE_SHIFT) + (since << 12))


def ships_row_ids(store: "TableStore") -> bool:
    """Whether a table is DISTRIBUTED and has no primary key."""
    return store.key_of is None and store.distributed is not None


def _last_key(contents: "Contents") -> list[object]:
    """Return the highest key of a table on disk, if it has one. Integers follow tuples there."""
    return list(contents.layouts.decode_many(contents.rows.read(reverse=True, count=1)[1])[0])
