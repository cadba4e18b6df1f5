"""Prices the ways to join one right side, for `join_search` and `index_joins`.

1. The right side is *gathered* once: in a hash table if the conditions have an equality, or else in a list.
2. A table is searched by an index for each left row. `access_paths` decides which conditions an index serves.
3. A nested join or a subquery becomes lateral (`_lateral_side`), and runs for each left row.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from math import inf
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Derived, Filter, Join, Plan, Scan, holds_plan, provided_rels, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.access.access_paths import best_path, paths
from exdbsql.engine.query.rules.access.index_paths import Path
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.conditions.equal_constants import fixed_side
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import covers_unique_key
from exdbsql.engine.query.rules.costs import INDEX_PROBE, Pricing, cost, subqueries
from exdbsql.engine.query.rules.joins.join_graph import inputs_in_tree
from exdbsql.engine.query.rules.joins.join_keys import split_equality
from exdbsql.engine.query.rules.subqueries.subquery_filters import parameterized
from exdbsql.schema.threads.recursion import recursive

RUNS: Final = 10.0
"""The assumed number of runs of a correlated subquery. They share the hash tables that read no outer row."""

LATERAL_CALL: Final = 150.0
"""The cost of starting a lateral side."""

_MOST_TABLES: Final = 12
"""Nested sides are planned again at each level, so larger ones would take too long."""


class LateralSide(NamedTuple):
    """A right side that reads the left row, the conditions that its join still tests, and the cost of one run."""

    right: Plan
    conditions: tuple[Expr, ...]
    cost: float


def _lateral_side(
    right: Plan, conditions: tuple[Expr, ...], left_rels: frozenset[int], statistics: Statistics, replan: Rule
) -> LateralSide | None:
    """The lateral form of a right side, or None if it has none that uses indexes.

    Join conditions move into a nested join or a subquery, so that it runs for each left row.
    In ``a LEFT JOIN (b JOIN c ON ...) ON b.x = a.x``, an index on ``b.x`` then finds the few rows that are needed. The
    same holds for a grouped view that is joined by its key. Every table that receives a condition must have an index
    for it, so that a wrong estimate of the left rows cannot cause a scan for each of them.

    A side that locks rows or calls a volatile function must run once, and is never changed.
    """
    own = provided_rels(right)
    moved = [
        one
        for one in conditions
        if used_rels(one) & own and may_move(one) and not (needs_guard(one) or holds_plan(one))
    ]
    if not moved or not 0 < len(_scans(right)) <= _MOST_TABLES or not may_move(right):
        return None
    side = _restricted(right, moved, statistics)
    if inputs_in_tree(right):
        side, conditions = push(side, moved), tuple(one for one in conditions if one not in moved)
    if not _uses_indexes(side, left_rels, statistics):
        return None
    side = replan(side, statistics)
    return LateralSide(side, conditions, LATERAL_CALL + cost(side, statistics).total)


@recursive
def _restricted(side: Plan, conditions: list[Expr], statistics: Statistics) -> Plan:
    """A side whose subqueries have copies of the conditions on them.

    The originals must stay, because a recheck after a lock wait does not run a subquery again.
    """
    match side:
        case Filter(is_one_time=False):
            return replace(side, child=_restricted(side.child, conditions, statistics))
        case Join(kind="inner" | "left", left=left, right=right):
            of_left = [one for one in conditions if not used_rels(one) & provided_rels(right)]
            of_right = [one for one in conditions if side.kind == "inner" and not used_rels(one) & provided_rels(left)]
            left, right = _restricted(left, of_left, statistics), _restricted(right, of_right, statistics)
            return replace(side, left=left, right=right)
        case Derived():
            for condition in conditions:
                side = parameterized(side, (condition,), statistics) or side
    return side


def _scans(plan: Plan) -> list[Scan]:
    return [node for node in walk(plan) if isinstance(node, Scan)]


def _uses_indexes(side: Plan, left_rels: frozenset[int], statistics: Statistics) -> bool:
    scans = [scan for scan in _scans(side) if used_rels(scan) & left_rels]
    paths = (best_path(scan, statistics) if scan.access is None else None for scan in scans)
    return bool(scans) and all(path is not None and used_rels(path.access) & left_rels for path in paths)


@dataclass
class JoinMethods:
    """The methods for `right`, which gives `rows` rows at `right_cost`, and is joined by `conditions`.

    Attributes:
        left_rels: the relations that the left side may have.
        replan: orders the joins of a lateral side. Without it, no side becomes lateral.
        is_lateral: `right` already reads the left row.
        is_correlated: the join reads a row of an outer query.
        path: the index lookup for each left row, if there is one.
    """

    right: Plan
    rows: float
    right_cost: float
    conditions: tuple[Expr, ...]
    left_rels: frozenset[int]
    statistics: Statistics
    replan: Rule | None = None
    is_lateral: bool = False
    is_correlated: bool = False
    path: Path | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        right, own = self.right, provided_rels(self.right)
        keys = {one: pair[1] for one in self.conditions if (pair := split_equality(one, self.left_rels, own))}
        if isinstance(right, Scan) and right.access is None and self.conditions:
            self.path = self._path(right, keys)
        self._build_cost, self._probe_cost = self._gathering(list(keys.values()))
        if self.is_correlated and self.path is None and isinstance(right, Scan) and not used_rels(right):
            self._build_cost /= RUNS

    def _path(self, scan: Scan, keys: dict[Expr, Expr]) -> Path | None:
        """The best path, if it depends on the left row. `keys` has the scan's operand of each equality.

        If a filter fixes such an operand, its constant chooses the index, because only its rows can be counted.
        """
        constants = {side: one for one in scan.filters if (side := fixed_side(one)) in keys.values()}
        others = (one for one in self.conditions if keys.get(one) not in constants)
        best = best_path(replace(scan, filters=(*others, *scan.filters)), self.statistics)
        if best is None or used_rels(best.access) & self.left_rels:
            return best
        if not best.used.isdisjoint(constants.values()):
            filters = (one for one in scan.filters if one not in constants.values())
            for path in paths(replace(scan, filters=(*self.conditions, *filters)), self.statistics):
                if path.candidate.name == best.candidate.name and used_rels(path.access) & self.left_rels:
                    return replace(path, estimate=best.estimate)
        return None

    def _gathering(self, keys: list[Expr]) -> tuple[float, float]:
        """The cost before the first left row, and that for each left row."""
        tests = self.rows * unit_costs.JOINED * len(self.conditions)
        if self.is_lateral:
            return 0.0, self.right_cost + tests
        if not keys:
            storing = 0.0 if isinstance(self.right, Scan) else self.rows * unit_costs.TUPLE
            return self.right_cost + storing, self.rows * unit_costs.ROW + tests
        scans = (node for node in walk(self.right) if isinstance(node, Scan))
        if self.rows > unit_costs.SPILLED_ROWS and any(self.statistics.is_on_disk(scan.table) for scan in scans):
            return self.right_cost + self.rows * 2 * unit_costs.DISK_ROW, unit_costs.DISK_FETCH
        unique = isinstance(self.right, Scan) and covers_unique_key(self.right, keys, self.statistics)
        return unit_costs.by_hash(0.0, self.right, self.rows, self.right_cost, unique=unique), unit_costs.PROBE

    def _gathered_cost(self, left_rows: float) -> float:
        return self._build_cost + left_rows * self._probe_cost

    def _lookup_cost(self, left_rows: float) -> float:
        if self.path is None:
            return inf
        assert isinstance(self.right, Scan)
        found = left_rows * self.path.rows
        tests = found * unit_costs.FILTER * (1 + len(self.right.filters))
        return left_rows * self.path.cost + tests + min(self._subquery_cost, found * INDEX_PROBE)

    @cached_property
    def _subquery_cost(self) -> float:
        """The cost of the uncorrelated subqueries in a scan's filters. A few rows can probe them instead."""
        price = Pricing(self.statistics).of_subquery
        return sum(price(one) for one in subqueries(self.right) if not used_rels(one.plan))

    def cost(self, left_rows: float) -> float:
        """The cost of the cheapest method, without those of the left side and of the joined rows."""
        if side := self.lateral(left_rows):
            return left_rows * side.cost
        return min(self._gathered_cost(left_rows), self._lookup_cost(left_rows))

    def lookup(self, left_rows: float) -> Path | None:
        """The index lookup, if that is the cheapest method."""
        return self.path if self._lookup_cost(left_rows) < self._gathered_cost(left_rows) else None

    def lateral(self, left_rows: float) -> LateralSide | None:
        """The lateral form of the right side, if that is the cheapest method."""
        if self.replan is None or isinstance(self.right, Scan):
            return None
        budget = self._gathered_cost(left_rows) / left_rows
        side = self._lateral_side if budget > LATERAL_CALL else None
        return side if side and side.cost < budget else None

    @cached_property
    def _lateral_side(self) -> LateralSide | None:
        assert self.replan is not None
        return _lateral_side(self.right, self.conditions, self.left_rels, self.statistics, self.replan)
