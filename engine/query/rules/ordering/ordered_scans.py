"""Finds the index range that returns the rows of a table in the order of some sort keys, and prices it.

After the key parts that conditions fix, the index must match the leading sort keys in sequence. Directions must all
agree or all be reversed. After a unique key, all sort keys of the same table match.

The NULLs of the first sort key are read separately if the index has them at the other end. Those of later keys must be
at the right end. Value lists on earlier key parts give several ranges, which are merged.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Column, Expr, InSubquery, IsNull, null
from exdbsql.engine.query.ir.plan import KeyTest, RangeAccess, Scan, SortKey, holds_plan, used_rels, walk
from exdbsql.engine.query.rules.access.access_paths import OrderedPath, best_path, counted, ordered_path
from exdbsql.engine.query.rules.access.index_conditions import list_length
from exdbsql.engine.query.rules.access.index_paths import SOME_ROWS, Path
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.indexes.candidate_indexes import candidate_indexes, distinct_values
from exdbsql.engine.query.rules.ordering.sort_keys import Demand
from exdbsql.schema.types.sql_types import BOOLEAN

_SORT_ROW: Final = 25.0
_TOP_ROW: Final = 3.0
_MERGED_ROW: Final = 60.0
_SUBQUERY_TEST: Final = 30.0


class OrderedScan(NamedTuple):
    """A scan by `range`, whose rows are ordered by `width` sort keys. These match `parts` parts of the index key."""

    scan: Scan
    range: OrderedPath
    width: int
    parts: int


class Priced(NamedTuple):
    """The `cost` of the `share` of an ordered scan that its reader needs."""

    found: OrderedScan
    share: float
    cost: float


def ordered_scans(scan: Scan, keys: Sequence[SortKey], statistics: Statistics) -> Iterator[OrderedScan]:
    """A scan for each index that gives the order of at least the first key."""
    if scan.access is not None:
        return
    for candidate in candidate_indexes(scan, statistics, scan.filters):
        first = next((at for at, part in enumerate(candidate.keys) if part.is_same(keys[0].expr)), None)
        if first is not None:
            found = ordered_path(candidate, scan, statistics, first)
            if found and (matched := _matched(scan, found, keys)):
                yield matched
                if holds_plan(found.access) and (plain := _without_subquery_lists(scan)) != scan:
                    found = ordered_path(candidate, plain, statistics, first)
                    yield from filter(None, [found and _matched(scan, found, keys)])


def _without_subquery_lists(scan: Scan) -> Scan:
    """An index lookup reads the whole subquery of an IN. Testing only the first rows against it can cost less."""
    return replace(scan, filters=tuple(one for one in scan.filters if not isinstance(one, InSubquery)))


def _matched(scan: Scan, found: OrderedPath, keys: Sequence[SortKey]) -> OrderedScan | None:
    candidate = found.path.candidate
    is_unique = candidate.unique and not found.access.lists and not any(part.expr.nullable for part in candidate.keys)
    access, parts, width = found.access, 0, 0
    for key in keys:
        is_decided = parts == len(found.order) and is_unique and used_rels(key.expr) == {scan.rel}
        if not is_decided and not any(part.is_same(key.expr) for part in found.fixed):
            if parts == len(found.order) or not (part := found.order[parts]).is_same(key.expr):
                break
            turned = part.descending is not key.descending
            has_nulls = part.expr.nullable and (parts > 0 or not found.not_null)
            has_misplaced_nulls = has_nulls and (part.nulls_first != turned) != key.nulls_first
            if not parts:
                access = replace(_with_nulls_swapped(access) if has_misplaced_nulls else access, reverse=turned)
            elif turned is not access.reverse or has_misplaced_nulls:
                break
            parts += 1
        width += 1
    return OrderedScan(scan.by(access, found.path.ensured), found, width, len(access.prefix) + parts) if parts else None


def _with_nulls_swapped(access: RangeAccess) -> RangeAccess:
    both = tuple((KeyTest(len(access.prefix), op, null()),) for op in ("IS", "IS NOT"))
    return replace(access, alternatives=access.alternatives or both, nulls_swapped=True)


def is_surely_best(found: OrderedScan, statistics: Statistics) -> bool:
    """Whether no other path reads fewer rows, whatever the values are. The plan then needs no counts of its own."""
    scan, path = found.scan, found.range.path
    if found.range.access.lists or not scan.filters:
        return not found.range.access.lists
    tests = [test for tests in found.range.access.alternatives for test in tests]
    if path.used.issuperset(scan.filters) and all(test.op[0] in "<>=" and not test.is_list for test in tests):
        read = {part.index for part in walk(scan.filters) if isinstance(part, Column) and part.rel == scan.rel}
        if read.issubset(path.candidate.positions):  # The filters only recheck the bounds of a keyset page.
            return True
    best = best_path(replace(scan, access=None, filters=(*scan.ensured, *scan.filters), ensured=()), statistics)
    return best is not None and best.access == path.access


def cheapest(
    scans: Sequence[OrderedScan], keys: Sequence[SortKey], rows: float, demand: Demand, statistics: Statistics
) -> Priced:
    """The best scan to lead a stream of `rows` rows that must be sorted by `keys`."""

    def priced(found: OrderedScan) -> Priced:
        scan, path = found.scan, _counted(found.range.path, found.scan, statistics)
        share = 1.0 if demand.rows is None else demand.rows / rows
        has_ties = found.width < len(keys) or demand.is_grouped
        if has_ties:
            ties = statistics.row_count(scan.table) / distinct_values(path.candidate, found.parts, scan, statistics)
            share += ties / max(1.0, path.rows)
            if found.width == 1 and keys[0].nulls_first and keys[0].expr.nullable and not found.range.not_null:
                share += statistics.share(replace(scan, filters=(IsNull(BOOLEAN, False, keys[0].expr, False),)))
        share = min(1.0, share)
        reading = path.rows * (path.row_cost + _cost_of_tests(scan.filters))
        lists = {test.value for tests in found.range.access.alternatives for test in tests if test.is_list}
        startup = path.startup + unit_costs.RANGE * sum(list_length(one, statistics) for one in lists)
        if found.range.access.lists:  # Each range reads a first batch.
            startup, reading = 3 * startup, reading + path.rows * _MERGED_ROW
        return Priced(found, share, startup + share * (reading + has_ties * rows * _SORT_ROW))

    return min(map(priced, scans), key=attrgetter("cost"))


def _cost_of_tests(filters: Iterable[Expr]) -> float:
    return sum(_SUBQUERY_TEST if holds_plan(one) else unit_costs.FILTER for one in filters)


def _counted(path: Path, scan: Scan, statistics: Statistics) -> Path:
    is_needed = (path.used or path.candidate.is_partial) and statistics.row_count(scan.table) >= SOME_ROWS
    return counted(path, scan, statistics) if is_needed else path


def growth(scan: Scan, statistics: Statistics) -> float:
    """The factor by which access paths overestimate a small table."""
    return max(1.0, SOME_ROWS / max(1, statistics.row_count(scan.table)))


def cost_of_reading(scan: Scan, statistics: Statistics) -> float:
    """The cost of all rows of a scan, in any order."""
    if scan.filters and (path := best_path(scan, statistics)):
        path = _counted(path, scan, statistics)
        return path.cost + path.rows * _cost_of_tests(one for one in scan.filters if one not in path.ensured)
    each = unit_costs.scanned_row(scan, statistics) + _cost_of_tests(scan.filters)
    return max(SOME_ROWS, statistics.row_count(scan.table)) * each


def cost_of_sorting(rows: float, demand: Demand) -> float:
    """The work that the reader of `rows` rows has if they are not ordered."""
    is_top_n = demand.rows is not None and demand.rows * 20 <= rows and not demand.is_grouped
    return rows * (_TOP_ROW if is_top_n else _SORT_ROW)
