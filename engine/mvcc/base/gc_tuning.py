"""Keeps table rows out of Python's cyclic garbage collector.

The collector visits every tracked container. CPython untracks a tuple of plain values at its first collection. A dict
stays untracked until it receives a tracked object (Objects/dictobject.c, "GC tracking"). One new row would thus make
the next collection of each generation visit the whole table, which takes 20 ms per million rows. Measured single-row
inserts then take 4.1 µs at 100,000 rows and 24 µs at a million, against 1.7 µs without collections.

Rows are therefore untracked before they are stored (:mod:`exdbsql.schema.memory.gc_untracking`). The collector never
untracks a row with a UUID or a document, so :mod:`.base.sharing` untracks these rows and their values.

The host program's collector is never disabled, frozen or retuned. If it is enabled, a bulk insert runs one collection
of the youngest generation.
"""

import gc
from collections.abc import Collection
from itertools import chain, islice
from typing import Any, Final

from exdbsql.schema.memory.gc_untracking import untrack, untrack_each

__all__ = ["BULK", "MANY", "untrack", "untrack_each", "untrack_rows"]

BULK: Final = 64
"""So many rows are left to one collection of the youngest generation, 2 to 12 µs; to untrack each costs 0.13."""

MANY: Final = 500
"""Where rows come into a table, fewer are looked at one by one: whoever made them may have left that to us. Of more the collector
has met nearly all by itself, after each 700."""

_SAMPLED_ROWS: Final = 8
_ROWS_PER_CALL: Final = 500


def untrack_rows(rows: Collection[Any]) -> None:
    """Untrack rows by the cheapest method for their number. The caller must hold no lock."""
    if len(rows) < BULK:
        untrack_each(rows)
    elif gc.get_count()[1] > gc.get_threshold()[1]:  # Collecting the youngest generation would postpone the older ones.
        _untrack_in_steps(rows)
    elif gc.isenabled():
        gc.collect(0)
        # The collector keeps a row with an untracked object. A new object is left to `Sharing`, with its row.
        kept = list(filter(gc.is_tracked, islice(rows, 0, None, len(rows) // _SAMPLED_ROWS)))
        if kept and not any(map(gc.is_tracked, chain(*kept))):
            _untrack_in_steps(rows)


def _untrack_in_steps(rows: Collection[Any]) -> None:
    """Other threads can run between the calls."""
    rest = iter(rows)
    for _ in range(0, len(rows), _ROWS_PER_CALL):
        untrack_each(islice(rest, _ROWS_PER_CALL))
