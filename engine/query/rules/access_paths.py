"""Chooses a scan's access path: key lookup, index lookup, range, search, hash table or full scan.

The leading key parts of each candidate index are matched with equalities and value lists (IN, = ANY). The next part is
matched with bounds and LIKE patterns. The cheapest path wins, and the conditions that it guarantees are removed from
the filters. Hash tables serve correlated subqueries.

A plan is reused for other values, so an index is preferred unless it is known to read much of the table.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import (
    Access,
    HashAccess,
    ListAccess,
    Plan,
    PointAccess,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    used_rels,
)
from exdbsql.engine.query.rules import join_costs
from exdbsql.engine.query.rules.candidate_indexes import (
    Candidate,
    KeyPart,
    candidate_indexes,
    distinct_values,
    share_held,
)
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.index_conditions import Bounds, Conditions, OneOf, is_null_value
from exdbsql.engine.query.rules.index_searches import IndexSearch, searches

SOME_ROWS: Final = 1000
"""A table is taken to have so many rows at least: it may be filled after the statement was planned."""


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Choose the access path of every scan."""
    found: Plan = map_plans(
        plan, lambda node: choose(node, statistics) if isinstance(node, Scan) and node.access is None else node
    )
    return found


@immutable
class Path:
    """A candidate access path.

    Attributes:
        access: the access method for the scan.
        ensured: the conditions that it guarantees.
        used: the conditions that it uses, including those that need a recheck.
        rows: the estimated number of rows.
        lookups: the estimated number of index lookups.
        candidate: the index.
    """

    access: Access
    ensured: frozenset[Expr]
    used: frozenset[Expr]
    rows: float
    lookups: float
    candidate: Candidate

    @property
    def has_lists(self) -> bool:
        """Whether the path looks up a list of values."""
        return isinstance(self.access, (ListAccess, RangeAccess)) and bool(self.access.lists)

    @property
    def is_whole_index(self) -> bool:
        """Whether it reads all rows that a partial index has."""
        access = self.access
        return (
            isinstance(access, RangeAccess)
            and not access.prefix
            and access.low is access.high is access.pattern is None
        )

    @property
    def cost(self) -> float:
        """In units of `join_costs`, for one use."""
        if isinstance(self.access, PointAccess):
            return join_costs.GET
        if isinstance(self.access, RangeAccess):
            return self.lookups * join_costs.RANGE + self.rows * join_costs.SEEK_ROW
        if isinstance(self.access, SearchAccess):
            return self.lookups * join_costs.SEARCH + self.rows * join_costs.SEEK_ROW
        if self.candidate.name is None:
            return self.lookups * join_costs.GET
        return self.lookups * join_costs.SEEK + self.rows * join_costs.SEEK_ROW


def choose(scan: Scan, statistics: Statistics) -> Scan:
    """The scan with the best access path that its filters allow."""
    conditions = Conditions.of(scan, statistics)
    path = best_path(scan, statistics)
    outer = {i: pair for i, pair in conditions.by_column().items() if used_rels(pair[1])}
    if path is not None and outer and not used_rels(path.access):
        path = None  # the same rows again for each row outside: those of one hash table are fewer
    if path is not None:
        return scan.by(path.access, path.ensured)
    if not outer:
        return scan
    access = HashAccess(tuple(outer), tuple(value for _, value in outer.values()))
    return scan.by(access, {condition for condition, _ in outer.values()})


def best_path(scan: Scan, statistics: Statistics) -> Path | None:
    """The cheapest path by an index; None where there is none, or a scan of all rows is known to be cheaper."""
    everything = max(SOME_ROWS, statistics.row_count(scan.table)) * (
        join_costs.ROW + join_costs.FILTER * len(scan.filters)
    )
    found = [
        path
        for path in paths(scan, statistics)
        if not (path.has_lists or path.is_whole_index) or used_rels(path.access) or path.cost < everything
    ]
    return min(found, key=lambda path: (path.cost, -len(path.used), -path.candidate.restrictions), default=None)


def paths(scan: Scan, statistics: Statistics) -> list[Path]:
    """A path for each index that the filters of a scan restrict."""
    conditions = Conditions.of(scan, statistics)
    found = [path_by(one, scan, conditions, statistics) for one in candidate_indexes(scan, statistics, scan.filters)]
    return [*filter(None, found), *(search_path(search, scan, statistics) for search in searches(scan, statistics))]


@immutable
class OrderedPath:
    """An index range that returns rows in key order. `RangeAccess.reverse` gives the opposite order.

    Attributes:
        fixed: the leading key parts, which have one value in all rows.
        order: the other key parts. There is at least one.
        not_null: whether the first part of `order` is not NULL in any row.
    """

    path: Path
    access: RangeAccess
    fixed: tuple[KeyPart, ...]
    order: tuple[KeyPart, ...]
    not_null: bool


def ordered_path(candidate: Candidate, scan: Scan, statistics: Statistics) -> OrderedPath | None:
    """The narrowest range of an index, which may be all of it. None if the filters fix the whole key."""
    conditions = Conditions.of(scan, statistics)
    prefix = []
    for part in candidate.keys:
        found = conditions.equality(part)
        if found is None or found[2] or is_null_value(found[1]):
            break
        prefix.append(found)
    if not (order := candidate.keys[len(prefix) :]):
        return None
    if (bounds := conditions.bounds(order[0])).pattern is not None:
        bounds = Bounds()
    demanded = conditions.not_null(order[0])
    used = [condition for condition, _, _ in prefix] + bounds.used
    access = replace(bounds.access(candidate.name, [value for _, value, _ in prefix]), nulls=not demanded)
    path = _estimated(access, candidate, scan, prefix, used, [*used, *demanded, *candidate.predicate], statistics)
    return OrderedPath(path, access, candidate.keys[: len(prefix)], order, bool(bounds.used or demanded))


def search_path(search: IndexSearch, scan: Scan, statistics: Statistics) -> Path:
    """The estimates for a search in inverted indexes."""
    share = statistics.share(replace(scan, filters=(*search.used, *search.candidate.predicate)))
    rows = max(SOME_ROWS, statistics.row_count(scan.table)) * share
    return Path(search.access, frozenset(), frozenset(search.used), rows, len(search.access.branches), search.candidate)


def path_by(candidate: Candidate, scan: Scan, conditions: Conditions, statistics: Statistics) -> Path | None:
    """The rows that an index finds for some conditions; None where it is of no use for them."""
    prefix: list[tuple[Expr, Expr, bool]] = []  # (condition, value, whether it is a list)
    for part in candidate.keys:
        found = conditions.equality(part)
        if found is None:
            break
        prefix.append(found)
    whole = len(prefix) == len(candidate.keys)
    while prefix and not whole and is_null_value(prefix[-1][1]):
        prefix.pop()  # a range has no rows with NULL
    if not whole and any(is_null_value(value) for _, value, _ in prefix):
        return None
    used = [condition for condition, _, _ in prefix]
    access: Access
    if whole:
        access = _whole_key(candidate, prefix)
        return _estimated(access, candidate, scan, prefix, used, [*used, *candidate.predicate], statistics)
    bounds = conditions.bounds(candidate.keys[len(prefix)])
    if not prefix and not bounds.used and not candidate.is_partial:
        return None
    access = replace(bounds.access(candidate.name, [value for _, value, _ in prefix]), lists=_flags(prefix))
    used += bounds.used
    ensured = [*(condition for condition, _, _ in prefix), *bounds.ensured, *candidate.predicate]
    return _estimated(access, candidate, scan, prefix, used, ensured, statistics)


def _whole_key(candidate: Candidate, prefix: list[tuple[Expr, Expr, bool]]) -> Access:
    values = tuple(value for _, value, _ in prefix)
    if any(is_list for _, _, is_list in prefix):
        return ListAccess(candidate.name, values, tuple(is_list for _, _, is_list in prefix))
    return PointAccess(values) if candidate.name is None else SeekAccess(candidate.name, values)


def _flags(prefix: list[tuple[Expr, Expr, bool]]) -> tuple[bool, ...]:
    flags = tuple(is_list for _, _, is_list in prefix)
    return flags if any(flags) else ()


def _estimated(
    access: Access,
    candidate: Candidate,
    scan: Scan,
    prefix: list[tuple[Expr, Expr, bool]],
    used: list[Expr],
    ensured: list[Expr],
    statistics: Statistics,
) -> Path:
    lookups = 1.0
    for _, value, is_list in prefix:
        if is_list:
            lookups *= OneOf(value).number(statistics)
    if candidate.unique and isinstance(access, (PointAccess, SeekAccess, ListAccess)):
        rows = lookups
    else:
        everything = float(max(SOME_ROWS, statistics.row_count(scan.table))) * share_held(candidate, scan, statistics)
        rows = everything
        if prefix:
            rows = lookups * everything / distinct_values(candidate, len(prefix), scan, statistics)
        others = used[len(prefix) :]
        if others:
            rows *= statistics.share_of_range(scan, tuple(others))
    return Path(access, frozenset(ensured), frozenset(used), min(rows, 1e15), lookups, candidate)
