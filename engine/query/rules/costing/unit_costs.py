"""The cost model of joins and scans. The unit is one loop iteration of generated code, about 10 ns.

A hash table of lists costs more than one of single rows, which requires a unique key. An index lookup costs more than a
hash lookup, because it checks visibility and returns rows one at a time.
"""

from __future__ import annotations

from typing import Final

from exdbsql.engine.query.ir.plan import Plan, Scan
from exdbsql.engine.query.rules.common import Statistics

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
DISK_ROW: Final = 200.0
"""A row on disk that is read in key order."""
DISK_FETCH: Final = 1500.0
"""A row on disk that is read by its key, or the start of a range there."""
SPILLED_ROWS: Final = 100_000
"""A hash table of more rows from disk is assumed to be a file."""


def scanned_row(scan: Scan, statistics: Statistics) -> float:
    """The cost of one row of a full scan."""
    return DISK_ROW if statistics.is_on_disk(scan.table) else ROW


def fetched_row(scan: Scan, statistics: Statistics, *, in_key_order: bool = False) -> float:
    """The cost of one row from an index."""
    if not statistics.is_on_disk(scan.table):
        return SEEK_ROW
    return DISK_ROW if in_key_order else DISK_FETCH


def lookup(scan: Scan, statistics: Statistics, in_memory: float) -> float:
    """The cost of starting an index read that costs `in_memory` there."""
    return DISK_FETCH * max(1.0, in_memory / RANGE) if statistics.is_on_disk(scan.table) else in_memory


def by_hash(left_rows: float, right: Plan, right_rows: float, right_cost: float, *, unique: bool) -> float:
    """The cost of a join by a hash table of its right side, beside those of its left one and of the rows it gives."""
    row = HASH_UNIQUE if unique else HASH_LISTS
    if not isinstance(right, Scan):
        row += TUPLE
    return right_cost + right_rows * row + left_rows * PROBE
