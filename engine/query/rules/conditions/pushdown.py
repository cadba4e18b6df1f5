"""Pushes filters down to scans and join conditions.

A filter above an outer join moves only into the non-nullable side. A left join condition that uses only the right side
moves into that side. A filter or a condition of an upper join that rejects null-extended rows reduces an outer join: a
left join becomes an inner join, and a full join becomes a left or inner join.

A filter passes GROUP BY and windows if it selects whole groups (`group_conditions`). It passes the set functions of a
select list if it does not read their results.
A volatile condition that reads no column of a join stays at that join, because it must run for each joined row.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial, reduce

from exdbsql.engine.query.ir.expressions import Coalesce, Column, Compare, Expr, conjuncts
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    Filter,
    GroupingSets,
    Join,
    Plan,
    ProjectSet,
    Scan,
    Window,
    holds_plan,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.strictness import rejects_nulls
from exdbsql.engine.query.ir.volatility import differs_per_call, may_move
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.conditions.condition_order import barrier_filters, in_order
from exdbsql.engine.query.rules.conditions.group_conditions import may_fail_by_row, selects_whole_groups
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import SqlType


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Push every filter down."""
    if isinstance(node, Filter) and not node.is_one_time:
        parts = [p for c in node.conditions for p in conjuncts(c)]
        return push(node.child, parts)
    if isinstance(node, Join) and node.kind == "inner" and node.conditions:
        return push(replace(node, conditions=()), [p for c in node.conditions for p in conjuncts(c)])
    if isinstance(node, Join) and node.kind == "left" and node.conditions:
        return _into_right(node)
    return node


def push(plan: Plan, conditions: list[Expr]) -> Plan:
    """`plan` with the conditions applied as deep inside as they may be."""
    if not conditions:
        return plan
    if isinstance(plan, Join) and (staying := [c for c in conditions if _stays_at(plan, c)]):
        return Filter(push(plan, [c for c in conditions if c not in staying]), tuple(staying))
    match plan:
        case Scan(is_barrier=True):
            return replace(plan, filters=barrier_filters(plan, conditions))
        case Scan():
            return replace(plan, filters=in_order((*plan.filters, *conditions)))
        case Filter(is_one_time=True):
            return replace(plan, child=push(plan.child, conditions))
        case Filter():
            return push(plan.child, [*plan.conditions, *conditions])
        case Join(kind="inner"):
            return _push_inner(plan, conditions)
        case Join():
            return _push_outer(plan, conditions)
        case Aggregate(keys=(_, *_)) | GroupingSets():
            return _push_below(plan, conditions, partial(_before_grouping, plan))
        case Window():
            return _push_below(plan, conditions, partial(_before_windows, plan))
        case ProjectSet():
            return _push_below(plan, conditions, partial(_before_set_functions, plan))
    return Filter(plan, in_order(conditions))


def _push_below(
    plan: Aggregate | GroupingSets | Window | ProjectSet, conditions: list[Expr], restate: Callable[[Expr], Expr | None]
) -> Plan:
    """Push the conditions that `restate` can express over the input of a node."""
    moved = [restate(condition) for condition in conditions]
    late = [condition for condition, early in zip(conditions, moved, strict=True) if early is None]
    plan = replace(plan, child=push(plan.child, [early for early in moved if early is not None]))
    return Filter(plan, in_order(late)) if late else plan


def _before_grouping(plan: Aggregate | GroupingSets, condition: Expr) -> Expr | None:
    """Only the keys of all grouping sets count. An empty set has a row even without input, so nothing passes it."""
    shared = set(range(len(plan.keys))).intersection(*(plan.sets if isinstance(plan, GroupingSets) else ()))

    def key(expr: Expr) -> Expr | None:
        if isinstance(expr, Column) and expr.rel == plan.rel and expr.index in shared:
            return None if holds_plan(plan.keys[expr.index]) else plan.keys[expr.index]
        return None

    def key_type(expr: Expr) -> SqlType | None:
        return found.type if (found := key(expr)) else None

    if not (shared and selects_whole_groups(condition, {plan.rel}, key_type)):
        return None
    moved: Expr = rewrite(condition, key)
    is_safe = isinstance(plan.child, Scan) or not may_fail_by_row(moved, provided_rels(plan.child))
    return moved if is_safe and may_move(moved) else None


def _before_windows(plan: Window, condition: Expr) -> Expr | None:
    def key_type(expr: Expr) -> SqlType | None:
        return expr.type if all(expr in call.spec.partition for call in plan.calls) else None

    return condition if selects_whole_groups(condition, provided_rels(plan), key_type) else None


def _before_set_functions(plan: ProjectSet, condition: Expr) -> Expr | None:
    return condition if plan.rel not in used_rels(condition) and may_move(condition) else None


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
        left=push(_reduced(plan.left, both), left),
        right=push(_reduced(plan.right, both), right),
        conditions=in_order((*plan.conditions, *both)),
    )


def _push_outer(plan: Join, conditions: list[Expr]) -> Plan:
    if (reduced := _reduced(plan, conditions)) is not plan:
        return push(reduced, conditions)
    if plan.kind == "full":
        return Filter(reduce(_with_merged_key, conditions, plan), in_order(conditions))
    right_rels = provided_rels(plan.right)
    left = [c for c in conditions if not used_rels(c) & right_rels]
    rest = [c for c in conditions if used_rels(c) & right_rels]
    pushed: Plan = replace(plan, left=push(plan.left, left))
    return Filter(pushed, tuple(rest)) if rest else pushed


def _with_merged_key(join: Join, condition: Expr) -> Join:
    """In ``a FULL JOIN b USING (k) WHERE k = 5``, both sides need only their rows with that key."""
    if not (isinstance(condition, Compare) and condition.op == "==" and isinstance(condition.left, Coalesce)):
        return join
    if used_rels(condition.right) or not may_move(condition):
        return join
    merged = [replace(arg, nullable=True) for arg in condition.left.args]
    for equality in (one for one in join.conditions if isinstance(one, Compare) and one.op == "=="):
        a, b = keys = [replace(side, nullable=True) for side in (equality.left, equality.right)]
        if keys == merged and _is_key_of(join.left, a) and _is_key_of(join.right, b):
            left, right = push(join.left, [replace(condition, left=a)]), push(join.right, [replace(condition, left=b)])
            return replace(join, left=left, right=right)
    return join


def _is_key_of(side: Plan, key: Expr) -> bool:
    return all(type(part) in (Column, Coalesce) for part in walk(key)) and used_rels(key) <= provided_rels(side)


def _into_right(plan: Join) -> Plan:
    left_rels = provided_rels(plan.left)
    parts = [p for c in plan.conditions for p in conjuncts(c)]
    right = [c for c in parts if not (used_rels(c) & left_rels or _stays_at(plan, c))]
    rest = tuple(c for c in parts if c not in right)
    return replace(plan, right=push(_reduced(plan.right, rest), right), conditions=rest)


@recursive
def _reduced(plan: Plan, conditions: Sequence[Expr]) -> Plan:
    """Reduce the outer joins of a stream, of which only the rows that meet `conditions` matter."""
    if isinstance(plan, Filter) and (child := _reduced(plan.child, conditions)) is not plan.child:
        return replace(plan, child=child) if plan.is_one_time else push(child, list(plan.conditions))
    if not (conditions and isinstance(plan, Join)):
        return plan

    def is_required(side: Plan) -> bool:
        rels = provided_rels(side)
        return any(rejects_nulls(one, lambda part: type(part) is Column and part.rel in rels) for one in conditions)

    if plan.kind == "full":
        for left, right in ((plan.left, plan.right), (plan.right, plan.left)):
            if is_required(left):
                return _reduced(_into_right(Join("left", left, right, plan.conditions)), conditions)
        return plan
    if plan.kind == "left" and is_required(plan.right):
        return _reduced(push(replace(plan, kind="inner", conditions=()), list(plan.conditions)), conditions)
    left = _reduced(plan.left, conditions)
    right = _reduced(plan.right, conditions) if plan.kind == "inner" else plan.right
    return plan if left is plan.left and right is plan.right else replace(plan, left=left, right=right)
