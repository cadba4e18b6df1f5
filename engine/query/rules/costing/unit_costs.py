"""The cost model of joins and scans. The unit is one loop iteration of generated code, about 10 ns.

A hash table of lists costs more than one of single rows, which requires a unique key. An index lookup costs more than a
hash lookup, because it checks visibility and returns rows one at a time.
"""

from __future__ import annotations

from typing import Final

from exdbsql.engine.query.ir.plan import Plan, Scan

ROW: Final = 1.0
FILTER: Final = 1.0
JOINED: Final = 2.0
HASH_UNIQUE: Final = 7.0
HASH_LISTS: Final = 12.0
TUPLE: Final = 8.0
PROBE: Final = 4.0
GET: Final = 9.0
SEEK: Final = 15.0
SEEK_ROW: Final = 10.0
RANGE: Final = 150.0
SEARCH: Final = 400.0


def by_hash(left_rows: float, right: Plan, right_rows: float, right_cost: float, *, unique: bool) -> float:
    """The cost of a join by a hash table of its right side, beside those of its left one and of the rows it gives."""
    row = HASH_UNIQUE if unique else HASH_LISTS
    if not isinstance(right, Scan):
        row += TUPLE
    return right_cost + right_rows * row + left_rows * PROBE
