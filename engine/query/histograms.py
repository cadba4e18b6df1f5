"""Statistics for tables with hidden rows.

EXPLAIN shows estimates, so exact counts would let a role search for each hidden value. These estimates come from one
sample, which lasts until a tenth of the rows have changed. They reveal about as much as PostgreSQL's statistics do.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable

SAMPLE_ROWS: Final = 200
_STALE_SHARE: Final = 10


class Histograms(NamedTuple):
    """A sample, and its sorted entries in each index. `changes` and `size` describe the table at that time.

    `mixed` has the same values in arbitrary combinations, so that a condition on several columns cannot identify a row.
    """

    rows: list[Row]
    mixed: list[Row]
    changes: int
    size: int
    entries: WeakKeyDictionary[Index, list[Any]]


_known: Final[WeakKeyDictionary[StoredTable, Histograms]] = WeakKeyDictionary()


def histograms_of(
    store: StoredTable, leaves: Sequence[StoredTable] = (), sample: Callable[[int], list[Row]] | None = None
) -> Histograms:
    """Return the present statistics of a table. A partitioned one needs its `leaves`, and the function for a `sample`."""
    changes, size, known = 0, 0, _known.get(store)
    for one in leaves or (store,):
        changes, size = changes + one.counts.changed, size + one.count()
    if known is None or max(abs(changes - known.changes), abs(size - known.size)) * _STALE_SHARE > known.size:
        rows, shuffled = (sample or store.sample)(SAMPLE_ROWS), Random(0).sample
        columns = [shuffled(sorted(values, key=repr), len(rows)) for values in zip(*rows, strict=True)]
        known = _known[store] = Histograms(rows, list(zip(*columns, strict=True)), changes, size, WeakKeyDictionary())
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
