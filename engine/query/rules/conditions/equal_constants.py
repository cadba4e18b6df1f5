"""Carries constants over the equalities of joins to tables: ``a.x = b.x AND a.x = 5`` implies ``b.x = 5``.

The implied filter can fix the prefix of an ordered index, and its rows can be counted for the actual value. A constant
crosses an inner join in both directions. It enters the nullable side of a left join, and never leaves it.
`subquery_filters` does the same for subqueries.

A value is not copied if it has a subquery, acts or needs a guard.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Compare, Expr
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, Scan, holds_plan, provided_rels, used_rels
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.conditions.implied_conditions import guaranteed, implied
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.schema.base.recursion import recursive


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Add the implied filters to the scans of every FROM clause. `pushdown` has already placed the written ones."""

    def change(node: Plan) -> Plan:
        stream = None if isinstance(node, Filter) else getattr(node, "child", None)
        changed = stream and _with_constants(stream)
        return node if changed is stream else replace(node, child=changed)  # type: ignore[call-arg]  # It has a child.

    return _with_constants(map_plans(plan, change))


def _with_constants(stream: Plan) -> Plan:
    return _carried(stream, guaranteed(stream), provided_rels(stream)) if isinstance(stream, (Join, Filter)) else stream


@recursive
def _carried(stream: Plan, known: list[Expr], rels: frozenset[int]) -> Plan:
    """A part of the join of `rels`, of which only the rows that meet the `known` conditions matter."""
    match stream:
        case Scan():
            found = {fixed_side(one): one for one in implied(stream.rel, known, rels)}
            fixed = set(map(fixed_side, stream.filters if found else ()))
            return push(stream, [one for side, one in found.items() if side and side not in fixed])
        case Filter():
            child = _carried(stream.child, known, rels)
            return stream if child is stream.child else replace(stream, child=child)
        case Join(kind="inner" | "left"):
            of_right = known if stream.kind == "inner" else [*known, *stream.conditions, *guaranteed(stream.right)]
            left, right = _carried(stream.left, known, rels), _carried(stream.right, of_right, rels)
            return stream if left is stream.left and right is stream.right else replace(stream, left=left, right=right)
    return stream


def fixed_side(condition: Expr) -> Expr | None:
    """The expression that a condition equates with a constant which may be copied, if any."""
    if not isinstance(condition, Compare) or condition.op != "==" or len(used_rels(condition)) != 1:
        return None
    if holds_plan(condition) or needs_guard(condition) or not may_move(condition):
        return None
    return condition.left if used_rels(condition.left) else condition.right
