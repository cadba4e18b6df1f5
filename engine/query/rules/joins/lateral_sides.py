"""Moves join conditions into a right side that is a nested join or a subquery, so that it runs for each left row.

In ``a LEFT JOIN (b JOIN c ON ...) ON b.x = a.x``, an index on ``b.x`` then finds the few rows that are needed. The same
holds for a grouped view that is joined by its key. Every table that receives a condition must have an index for it, so
that a wrong estimate of the left rows cannot cause a scan for each of them.

A side that locks rows or calls a volatile function must run once, and is never changed.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Derived, Filter, Join, Plan, Scan, holds_plan, provided_rels, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.access.access_paths import best_path
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.engine.query.rules.costs import cost
from exdbsql.engine.query.rules.joins.join_graph import inputs_in_tree
from exdbsql.engine.query.rules.subqueries.subquery_filters import parameterized
from exdbsql.schema.threads.recursion import recursive

LATERAL_CALL: Final = 150.0
"""The cost of starting a lateral side."""

_MOST_TABLES: Final = 12
"""Nested sides are planned again at each level, so larger ones would take too long."""


class LateralSide(NamedTuple):
    """A right side that reads the left row, the conditions that its join still tests, and the cost of one run."""

    right: Plan
    conditions: tuple[Expr, ...]
    cost: float


def lateral_side(
    right: Plan, conditions: tuple[Expr, ...], left_rels: frozenset[int], statistics: Statistics, replan: Rule
) -> LateralSide | None:
    """The lateral form of a right side, or None if it has none that uses indexes."""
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
