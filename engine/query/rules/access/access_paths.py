"""Chooses a scan's access path: key lookup, index lookup, range, search, union, hash table or full scan.

This is the planner's one index matcher. To ask about a join or a correlated subquery, add its conditions to the scan's
filters. Columns of other relations then count as values.

The cheapest path wins, and the conditions that it guarantees leave the filters. Counting index entries takes time in
each execution, so it is done only if several paths compete, or before a full scan is preferred to an index.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from operator import is_
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Column, Expr, Logical
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import (
    Access,
    HashAccess,
    Plan,
    PointAccess,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    TidAccess,
    UnionAccess,
    holds_plan,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.access.index_conditions import Conditions, list_length
from exdbsql.engine.query.rules.access.index_paths import SOME_ROWS, IndexMatch, Path
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.indexes.candidate_indexes import Candidate, KeyPart, candidate_indexes, partition_key
from exdbsql.engine.query.rules.indexes.index_searches import searches
from exdbsql.schema.threads.recursion import recursive

_NO_INDEX: Final = Candidate(None, (), False)
_FEW_ROWS: Final = 16
_FEW_ARMS: Final = 8
_MOST_ARMS: Final = 256


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Choose the access path of every scan."""
    return map_plans(
        plan, lambda node: choose(node, statistics) if isinstance(node, Scan) and node.access is None else node
    )


def choose(scan: Scan, statistics: Statistics) -> Scan:
    """The scan with its best access path. A hash table avoids reading the same many rows for each outer row."""
    path = best_path(scan, statistics)
    is_repeated = len(used_rels(scan.filters)) > 1 and (path is None or not used_rels(path.access))
    if is_repeated and (path is None or path.rows > _FEW_ROWS) and (hashed := _hashed(scan)):
        return hashed
    return scan if path is None else scan.by(path.access, path.ensured)


def _hashed(scan: Scan) -> Scan | None:
    equal = {
        one.side.index: one
        for one in Conditions(scan.rel, scan.filters).restrictions
        if isinstance(one.side, Column) and one.op == "==" and not (one.is_list or one.cast) and used_rels(one.value)
    }
    access = HashAccess(tuple(equal), tuple(one.value for one in equal.values()))
    return scan.by(access, {one.condition for one in equal.values() if one.is_exact}) if equal else None


def best_path(scan: Scan, statistics: Statistics) -> Path | None:
    """The cheapest path. None if there is none, or if a full scan is known to be cheaper."""
    found = paths(scan, statistics)
    for path in sorted(found, key=_rank) if len(found) > 1 else found:
        if not path.may_be_wide or used_rels(path.access):
            return path
        size = max(SOME_ROWS, statistics.row_count(scan.table))
        tests = sum(len(one.args) if isinstance(one, Logical) else 1 for one in scan.filters)
        full_scan = size * (unit_costs.scanned_row(scan, statistics) + unit_costs.FILTER * tests)
        if path.cost < full_scan:
            return path
        exact = counted(path, scan, statistics)
        if exact.cost < full_scan or (exact is path and _is_bounded(path.access)):
            return exact
    return None


def _is_bounded(access: Access) -> bool:
    """Whether an access has bounds and no lists. Bounds that cannot be counted are assumed to be narrow."""
    if isinstance(access, UnionAccess):
        return any(map(_is_bounded, access.branches)) and not holds_plan(access)
    if not isinstance(access, RangeAccess) or access.lists or access.skips:
        return False
    return bool(access.alternatives or access.low or access.high)


def _rank(path: Path) -> tuple[float, int, int]:
    return path.cost, -len(path.used), -path.candidate.restrictions


def paths(scan: Scan, statistics: Statistics) -> list[Path]:
    """The paths that the filters of a scan allow. A lookup of a few unique keys makes the others needless."""
    if not scan.filters:
        return []
    if (key := (scan.rel, scan.table, scan.keyed, *map(id, scan.filters))) not in statistics.matches:
        statistics.matches[key] = scan, _compared(_estimated_paths(scan, statistics), scan, statistics)
    return list(statistics.matches[key][1])  # The entry holds the scan, so that the ids stay unique.


def _compared(found: list[Path], scan: Scan, statistics: Statistics) -> list[Path]:
    """Count the rows of paths that compete. A path does not compete with one that uses all its conditions and more."""
    if len(found) < 2:
        return found
    direct = [one for one in found if not (isinstance(one.access, RangeAccess) and one.access.skips)]
    found = [path for path in found if path in direct or all(path.startup < other.cost for other in direct)]
    found = [path for path in found if not any(_is_narrower(other, path) for other in direct)]
    if unique := [path for path in found if path.is_unique and path.rows <= _FEW_ROWS]:
        return unique
    are_alike = len({(path.used, path.candidate.predicate, path.may_be_wide) for path in found}) == 1
    if are_alike:
        return found
    if any(is_small_lookup(path, scan, statistics) for path in found):
        found = [path for path in found if not isinstance(path.access, RangeAccess) or used_rels(path.access)]
    return [counted(path, scan, statistics) for path in found]


def is_small_lookup(path: Path, scan: Scan, statistics: Statistics) -> bool:
    """Whether a path looks up one key with so few rows that reading them costs less than counting a range."""
    if not isinstance(path.access, SeekAccess) or statistics.row_count(scan.table) < SOME_ROWS:
        return False
    count = statistics.count(scan.table, path.access)
    return count is not None and count <= _FEW_ROWS


def _is_narrower(path: Path, other: Path) -> bool:
    has_more = path.ensured > other.used and path.startup <= max(other.startup, unit_costs.RANGE)
    return has_more and not (other.candidate.is_partial or other.is_unique or isinstance(other.access, UnionAccess))


@recursive
def counted(path: Path, scan: Scan, statistics: Statistics) -> Path:
    """The path with its rows counted for the statement's values, if that is possible."""
    if path.branches:
        branches = tuple(counted(one, scan, statistics) for one in path.branches[:_FEW_ARMS])
        rows = sum(one.rows for one in branches) * len(path.branches) / len(branches)
        return path if all(map(is_, branches, path.branches)) else replace(path, estimate=lambda: rows)
    count = None if path.is_unique else statistics.count(scan.table, path.access)
    return path if count is None else replace(path, estimate=lambda: max(1.0, count))


@recursive
def _estimated_paths(scan: Scan, statistics: Statistics) -> list[Path]:
    conditions, found = Conditions(scan.rel, scan.filters), []
    for candidate in candidate_indexes(scan, statistics, scan.filters):
        if path := IndexMatch(candidate, scan, conditions, statistics, is_ordered=False).path():
            if isinstance(path.access, PointAccess):
                return [path]
            found.append(path)
    found += [*_tid_paths(conditions, statistics), *_search_paths(scan, statistics)]
    if (tree := statistics.tree(scan.table)) and not conditions.on(partition_key(scan, statistics)[0]):
        found = [replace(path, startup=path.startup * len(tree.leaves)) for path in found]  # No leaf is pruned.
    ors = [condition for condition, _ in conditions.disjunctions]
    for condition, arms in conditions.disjunctions:
        if len(arms) <= _MOST_ARMS and not any(_covers(path, condition, scan) for path in found):
            rest = replace(scan, filters=tuple(one for one in scan.filters if one not in ors))
            found += _union_paths(condition, arms, rest, statistics)
    return found


def _tid_paths(conditions: Conditions, statistics: Statistics) -> Iterator[Path]:
    for one in conditions.restrictions:
        is_tid = isinstance(one.side, Call) and one.side.template.startswith(("row_place(", "first_place("))
        if is_tid and one.op == "==":
            rows, used = list_length(one.value, statistics) if one.is_list else 1.0, frozenset((one.condition,))
            yield Path(
                TidAccess(one.value, one.is_list, one.field),
                frozenset(),  # The condition still compares the versions.
                used,
                partial(float, rows),
                rows * unit_costs.GET,
                _NO_INDEX,
                True,
            )


def _search_paths(scan: Scan, statistics: Statistics) -> Iterator[Path]:
    for search in searches(scan, statistics):
        share = statistics.share(replace(scan, filters=(*search.used, *search.candidate.predicate)))
        rows = max(SOME_ROWS, statistics.row_count(scan.table)) * share
        startup = len(search.access.branches) * unit_costs.SEARCH
        used, each = frozenset(search.used), unit_costs.fetched_row(scan, statistics)
        yield Path(search.access, frozenset(), used, partial(float, rows), startup, search.candidate, row_cost=each)


def _covers(path: Path, condition: Expr, scan: Scan) -> bool:
    """Whether a path makes full use of an OR, so that a union of its arms cannot be better."""
    if condition not in path.used or isinstance(path.access, SearchAccess):
        return condition in path.used
    columns = {part.index for part in walk(condition) if isinstance(part, Column) and part.rel == scan.rel}
    return columns.issubset(path.candidate.positions[: len(columns) + len(path.ensured)])


def _union_paths(condition: Expr, arms: list[Conditions], scan: Scan, statistics: Statistics) -> Iterator[Path]:
    """The union of a path for each arm of an OR, if each has one. Every arm may also use the filters of `scan`."""
    branches = []
    for arm in arms:
        narrowed = replace(scan, filters=(*arm.filters, *(one for one in scan.filters if not has_effects(one))))
        found = _estimated_paths(narrowed, statistics)
        found = [path for path in found if path.candidate.is_partial or not path.used.isdisjoint(arm.filters)]
        if not found:
            return
        branches.append(min(_compared(found, narrowed, statistics) if len(arms) <= _FEW_ARMS else found, key=_rank))
    used = frozenset([condition, *(one for one in scan.filters if any(one in path.used for path in branches))])
    startup = sum(path.startup + unit_costs.SEEK for path in branches)
    access = UnionAccess(tuple(dict.fromkeys(path.access for path in branches)))
    yield Path(
        access,
        frozenset(),
        used,
        lambda: sum(path.rows for path in branches),
        startup,
        _NO_INDEX,
        may_be_wide=True,
        branches=tuple(branches),
        row_cost=max(path.row_cost for path in branches),
    )


@immutable
class OrderedPath:
    """An index range that returns rows in key order. `RangeAccess.reverse` gives the opposite order.

    Attributes:
        fixed: the leading key parts that have one value in all rows. It may be NULL.
        order: the key parts after the prefix. There is at least one.
        not_null: whether the first part of `order` is not NULL in any row that passes the filters.
    """

    path: Path
    access: RangeAccess
    fixed: tuple[KeyPart, ...]
    order: tuple[KeyPart, ...]
    not_null: bool


def ordered_path(candidate: Candidate, scan: Scan, statistics: Statistics, merged: int) -> OrderedPath | None:
    """The narrowest range of an index, which may be all of it. None if the filters fix the whole key.

    Value lists on the first `merged` key parts give several ranges. These parts are neither fixed nor in order.
    """
    match = IndexMatch(candidate, scan, Conditions(scan.rel, scan.filters), statistics, is_ordered=True, merged=merged)
    path, width = match.path(), len(match.prefix)
    if path is None or not isinstance(path.access, RangeAccess):
        return None
    not_null = any(one.rejects_null for one in match.following)
    fixed = tuple(part for part, one in zip(candidate.keys, match.prefix, strict=False) if not one.is_list)
    return OrderedPath(path, replace(path.access, is_ordered=True), fixed, candidate.keys[width:], not_null)
