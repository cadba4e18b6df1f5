"""Pushes filters down to scans and join conditions.

A filter above an outer join moves only into the non-nullable side. A left join condition that uses only the right side
moves into that side. A filter that rejects null-extended rows turns a left join into an inner join.
A volatile condition that reads no column of a join stays at that join, because it must run for each joined row.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Compare, Expr, InList, Logical, conjuncts
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Filter,
    Join,
    Plan,
    Scan,
    holds_plan,
    provided_rels,
    rewrite,
    used_rels,
)
from exdbsql.engine.query.ir.volatility import differs_per_call, differs_per_row, needs_guard
from exdbsql.engine.query.rules.common import Statistics, map_plans


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Push every filter down."""

    def change(node: Plan) -> Plan:
        if isinstance(node, Filter) and not node.is_one_time:
            parts = [p for c in node.conditions for p in conjuncts(c)]
            return push(node.child, parts)
        if isinstance(node, Join) and node.kind == "inner" and node.conditions:
            return push(replace(node, conditions=()), [p for c in node.conditions for p in conjuncts(c)])
        if isinstance(node, Join) and node.kind == "left" and node.conditions:
            return _into_right(node)
        return node

    changed: Plan = map_plans(plan, change)
    return changed


def push(plan: Plan, conditions: list[Expr]) -> Plan:
    """`plan` with the conditions applied as deep inside as they may be."""
    if not conditions:
        return plan
    if isinstance(plan, Join) and (staying := [c for c in conditions if _stays_at(plan, c)]):
        return Filter(push(plan, [c for c in conditions if c not in staying]), tuple(staying))
    match plan:
        case Scan():
            return replace(plan, filters=_volatile_last((*plan.filters, *conditions)))
        case Filter(is_one_time=True):
            return replace(plan, child=push(plan.child, conditions))
        case Filter():
            return push(plan.child, [*plan.conditions, *conditions])
        case Join(kind="inner"):
            return _push_inner(plan, conditions)
        case Join(kind="left"):
            return _push_left(plan, conditions)
        case Aggregate(keys=(_, *_)) if needs_guard(plan.calls):
            return _push_groups(plan, conditions)
    return Filter(plan, _volatile_last(conditions))


def _push_groups(plan: Aggregate, conditions: list[Expr]) -> Plan:
    """Test conditions on the keys first, so that the aggregates neither act nor fail for the other groups."""

    def key(expr: Expr) -> Expr | None:
        if isinstance(expr, Column) and expr.rel == plan.rel and expr.index < len(plan.keys):
            return plan.keys[expr.index]
        return None

    early, late = [], []
    for condition in conditions:
        moved = rewrite(condition, key)
        if plan.rel in used_rels(moved) or holds_plan(moved) or needs_guard(moved):
            late.append(condition)
        else:
            early.append(moved)
    groups = replace(plan, child=push(plan.child, early))
    return Filter(groups, _volatile_last(late)) if late else groups


def _volatile_last(conditions: Sequence[Expr]) -> tuple[Expr, ...]:
    """A call such as ``pg_try_advisory_lock(id)`` then runs only for the rows that meet the other conditions."""
    return tuple(sorted(conditions, key=differs_per_row) if len(conditions) > 1 else conditions)


def _stays_at(join: Join, condition: Expr) -> bool:
    return differs_per_call(condition) and not used_rels(condition) & provided_rels(join)


def _push_inner(plan: Join, conditions: list[Expr]) -> Plan:
    left_rels, right_rels = provided_rels(plan.left), provided_rels(plan.right)
    left, right, both = [], [], []
    for condition in conditions:
        used = used_rels(condition)
        if not used & right_rels:
            left.append(condition)
        elif not used & left_rels:
            right.append(condition)
        else:
            both.append(condition)
    return replace(
        plan,
        left=push(plan.left, left),
        right=push(plan.right, right),
        conditions=_volatile_last((*plan.conditions, *both)),
    )


def _push_left(plan: Join, conditions: list[Expr]) -> Plan:
    right_rels = provided_rels(plan.right)
    if any(_rejects_nulls(c, right_rels) for c in conditions):
        inner = replace(plan, kind="inner", conditions=())
        return push(inner, [*plan.conditions, *conditions])
    left = [c for c in conditions if not used_rels(c) & right_rels]
    rest = [c for c in conditions if used_rels(c) & right_rels]
    pushed: Plan = replace(plan, left=push(plan.left, left))
    return Filter(pushed, tuple(rest)) if rest else pushed


def _into_right(plan: Join) -> Plan:
    left_rels = provided_rels(plan.left)
    parts = [p for c in plan.conditions for p in conjuncts(c)]
    right = [c for c in parts if not (used_rels(c) & left_rels or _stays_at(plan, c))]
    rest = tuple(c for c in parts if c not in right)
    return replace(plan, right=push(plan.right, right), conditions=rest)


def _rejects_nulls(condition: Expr, rels: frozenset[int]) -> bool:
    """Whether the condition cannot be true for a row whose `rels` are all NULL: a comparison with a bare column."""
    if isinstance(condition, Compare):
        return any(isinstance(s, Column) and s.rel in rels for s in (condition.left, condition.right))
    if isinstance(condition, InList):
        return isinstance(condition.arg, Column) and condition.arg.rel in rels
    if isinstance(condition, Logical) and condition.op == "and":
        return any(_rejects_nulls(a, rels) for a in condition.args)
    return False
