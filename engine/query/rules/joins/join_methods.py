"""Prices the ways to join one right side, for `join_search` and `index_joins`.

1. The right side is *gathered* once: in a hash table if the conditions have an equality, or else in a list.
2. A table is searched by an index for each left row. `access_paths` decides which conditions an index serves.
3. A nested join or a subquery becomes lateral (`lateral_sides`), and runs for each left row.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from math import inf
from typing import Final

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Plan, Scan, provided_rels, used_rels, walk
from exdbsql.engine.query.rules.access.access_paths import best_path, paths
from exdbsql.engine.query.rules.access.index_paths import Path
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.conditions.equal_constants import fixed_side
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import covers_unique_key
from exdbsql.engine.query.rules.costs import INDEX_PROBE, Pricing, subqueries
from exdbsql.engine.query.rules.joins.join_keys import split_equality
from exdbsql.engine.query.rules.joins.lateral_sides import LATERAL_CALL, LateralSide, lateral_side

RUNS: Final = 10.0
"""The assumed number of runs of a correlated subquery. They share the hash tables that read no outer row."""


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
        return lateral_side(self.right, self.conditions, self.left_rels, self.statistics, self.replan)
