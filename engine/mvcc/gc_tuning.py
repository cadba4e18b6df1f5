"""Python's cyclic collector, and why a table of millions of rows costs it nothing.

The collector visits every container that it *tracks*. CPython untracks what cannot be part of a cycle: a tuple of plain values when
the collector first meets it, a dictionary as long as nothing tracked was ever put in (Objects/dictobject.c, "GC tracking"). So a
dictionary of rows is no concern of the collector's, until one fresh row is put in, which is tracked still; from then on the
next collection of each generation goes through all the rows, 20 ms for a million. With a row per commit that made inserts slower
the larger the table was: measured 1.7 µs where no collection came, 4.1 µs at 100,000 rows, 24 µs at a million.

So rows are untracked before they go into a table (:mod:`exdbsql.schema.base.gc_untracking`): what the collector would do a moment later.

Nothing is done to the host program's collector: no thresholds, no freeze, never disabled. A bulk insert runs one collection of
the youngest generation, which happens all the time anyway, and only if the program has the collector enabled.
"""

import gc
from collections.abc import Collection
from typing import Any, Final

from exdbsql.schema.base.gc_untracking import IS_QUICK, untrack, untrack_each

__all__ = ["BULK", "MANY", "untrack", "untrack_each", "untrack_rows"]

BULK: Final = 64
"""So many rows are left to one collection of the youngest generation, 2 to 12 µs; to untrack each costs 0.13. Not in the compiled build,
where that is the quicker way for any number."""

MANY: Final = 500
"""Where rows come into a table, fewer are looked at one by one: whoever made them may have left that to us. Of more the collector
has met nearly all by itself, after each 700."""


def untrack_rows(rows: Collection[Any]) -> None:
    """Take rows away from the collector's sight, at the least cost for their number; not under a lock."""
    if IS_QUICK or len(rows) < BULK or gc.get_count()[1] > gc.get_threshold()[1]:
        # Where the older generations' turn has come, a collection of the youngest would put that off each time.
        untrack_each(rows)
    elif gc.isenabled():
        gc.collect(0)
