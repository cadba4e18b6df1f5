"""Carries constants over the equalities of joins to tables: ``a.x = b.x AND a.x = 5`` implies ``b.x = 5``.

The implied filter can fix the prefix of an ordered index, and its rows can be counted for the actual value. A constant
crosses an inner join in both directions. It enters the nullable side of a left join, and never leaves it.
`subquery_filters` does the same for subqueries.

A value is not copied if it has a subquery, acts or needs a guard.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from exdbsql.engine.query.ir.expressions import Compare, Expr
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Scan, holds_plan, provided_rels, used_rels
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.conditions.guarantees import guaranteed, map_relations
from exdbsql.engine.query.rules.conditions.implied_conditions import implied
from exdbsql.engine.query.rules.conditions.pushdown import push


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Add the implied filters to the scans of every FROM clause. `pushdown` has already placed the written ones."""

    def change(node: Plan) -> Plan:
        stream = None if isinstance(node, Filter) else getattr(node, "child", None)
        changed = stream and _with_constants(stream)
        return node if changed is stream else replace(node, child=changed)  # type: ignore[call-arg]  # It has a child.

    return _with_constants(map_plans(plan, change))


def _with_constants(stream: Plan) -> Plan:
    if not isinstance(stream, (Join, Filter)):
        return stream
    return map_relations(stream, guaranteed(stream), partial(_with_implied, provided_rels(stream)))


def _with_implied(rels: frozenset[int], relation: Plan, known: list[Expr]) -> Plan:
    if not isinstance(relation, Scan):
        return relation
    found = {fixed_side(one): one for one in implied(relation.rel, known, rels)}
    fixed = set(map(fixed_side, relation.filters if found else ()))
    return push(relation, [one for side, one in found.items() if side and side not in fixed])


def fixed_side(condition: Expr) -> Expr | None:
    """The expression that a condition equates with a constant which may be copied, if any."""
    if not isinstance(condition, Compare) or condition.op != "==" or len(used_rels(condition)) != 1:
        return None
    if holds_plan(condition) or needs_guard(condition) or not may_move(condition):
        return None
    return condition.left if used_rels(condition.left) else condition.right
