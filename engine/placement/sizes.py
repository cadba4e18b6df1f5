"""Estimates the memory that tables take, with their indexes. Without a memory limit, a sample stands for the rows."""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.base.advisory_work import size_estimate
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable

_SAMPLED_ROWS: Final = 32
_DOT_BYTES: Final = 180


class Demand(NamedTuple):
    """The estimated bytes of a commit: the growth of its tables, its rows as objects, and its log entry."""

    added: int
    decoded: int
    encoded: int


@size_estimate
def _extrapolated(store: StoredTable, sample: Sequence[Row], count: int) -> int:
    return rows_size_function(store.definition)(sample) * count // len(sample) if sample else 0


@size_estimate
def bytes_in_memory(store: StoredTable) -> int:
    """Estimate what a table takes in memory, or would take there."""
    count = store.count()
    rows = store.size or _extrapolated(store, store.sample(_SAMPLED_ROWS) if count else (), count)
    if store.distributed is not None:
        rows += len(store.distributed.items()) * _DOT_BYTES
    return rows + sum(count * KEY_ENTRY_BYTES if store.is_on_disk else one.size() for one in store.indexes.values())


def resident_bytes(stores: Iterable[StoredTable]) -> int:
    """Estimate what some tables take in memory now."""
    return sum(bytes_in_memory(store) for store in stores if not store.is_on_disk)


def added_bytes(store: StoredTable, writes: Writes) -> int:
    """Estimate the memory that a commit adds to a table with new and longer rows."""
    first = dict(islice(writes.items(), _SAMPLED_ROWS))
    new = {key: row for key, row in first.items() if row is not None}
    old = [row for row in map(store.newest, new) if row is not None]
    growth = _extrapolated(store, list(new.values()), len(new)) - _extrapolated(store, old, len(old))
    growth += (len(new) - len(old)) * len(store.indexes) * KEY_ENTRY_BYTES
    return max(growth, 0) * len(writes) // (len(first) or 1)
