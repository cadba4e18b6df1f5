"""Statistics for tables with hidden rows.

EXPLAIN shows estimates, so exact counts would let a role search for each hidden value. These estimates come from one
sample, which lasts until a tenth of the rows have changed. They reveal about as much as PostgreSQL's statistics do.
"""

from bisect import bisect_left, bisect_right
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Row

SAMPLE_ROWS: Final = 200
_STALE_SHARE: Final = 10


class Histograms(NamedTuple):
    """A sample, and its sorted entries in each index. `changes` and `size` describe the table at that time."""

    rows: list[Row]
    changes: int
    size: int
    entries: WeakKeyDictionary[Index, list[Any]]


_known: Final[WeakKeyDictionary[TableStore, Histograms]] = WeakKeyDictionary()


def histograms_of(store: TableStore) -> Histograms:
    """Return the present statistics of a table."""
    counts, size, known = store.counts, store.count(), _known.get(store)
    changes = counts.inserted + counts.updated + counts.deleted
    if known is None or max(abs(changes - known.changes), abs(size - known.size)) * _STALE_SHARE > known.size:
        known = _known[store] = Histograms(store.sample(SAMPLE_ROWS), changes, size, WeakKeyDictionary())
    return known


def estimate_range(index: Index, start: Bound, stop: Bound, overlay: object = None) -> int:
    """Like `Storage.estimate_range`, without own writes. It returns 0 if the sample is too small to tell."""
    known = histograms_of(index.store)
    if (entries := known.entries.get(index)) is None:
        values = [value for value in map(index.value_of, known.rows) if value is not None and index.holds(value)]
        entries = known.entries[index] = sorted(map(index.order.entry, values))
    return _scaled(known, _position(entries, stop, len(entries)) - _position(entries, start, 0))


def estimate_value(index: Index, value: Any, overlay: object = None) -> int:
    """Like `estimate_range`, for one value."""
    if value is None:
        known = histograms_of(index.store)
        return _scaled(known, [*map(index.value_of, known.rows)].count(None))
    entry = index.order.entry(value)
    return estimate_range(index, (entry, False), (entry, True))


def _position(entries: list[Any], bound: Bound, default: int) -> int:
    return default if bound is None else (bisect_right if bound[1] else bisect_left)(entries, bound[0])


def _scaled(known: Histograms, hits: int) -> int:
    """A single hit is most likely a rare value."""
    return hits * known.size // len(known.rows) if hits > 1 else 0
