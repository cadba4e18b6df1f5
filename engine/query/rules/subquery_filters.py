"""Moves filters and LIMIT into views and subqueries, so that these lock, act and fail only for the rows that are read.

A filter moves if it uses only columns of the subquery, and the subquery has no LIMIT or OFFSET. Into a subquery without
effects, a filter moves only if it cannot fail, or may protect the outputs of a single table.
A filter that also reads an outer query moves only into a query of one table that acts or needs a guard.
A LIMIT is copied if no filter, join or sort lies between it and a lock.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import (
    Cut,
    Derived,
    Filter,
    Limit,
    Plan,
    Project,
    Scan,
    SetOperation,
    Sort,
    With,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import (
    has_effects,
    is_observable,
    is_volatile,
    needs_guard,
)
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.pushdown import push
from exdbsql.schema.base.recursion import recursive


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Move the filters, which `pushdown` has placed directly above their subqueries, and then the limits."""
    if not any(isinstance(node, Derived) and is_observable(node) for node in walk(plan)):
        return plan
    changed: Plan = map_plans(map_plans(plan, _move_filter), _copy_limit)
    return changed


def _move_filter(node: Plan) -> Plan:
    if not (isinstance(node, Filter) and isinstance(derived := node.child, Derived)):
        return node
    if node.is_one_time or not is_observable(derived):
        return node
    inner, kept, acts = derived.plan, [], has_effects(derived)
    for condition in node.conditions:
        may_move = used_rels(condition) <= {derived.rel} or (_is_guarded_scan(inner) and not derived.lateral)
        moved = _filtered(inner, condition, derived.rel, acts) if may_move else None
        if moved is None:
            kept.append(condition)
        else:
            inner = moved
    derived = replace(derived, plan=inner)
    return Filter(derived, tuple(kept)) if kept else derived


def _is_guarded_scan(plan: Plan) -> bool:
    """Whether a query of one table acts or may fail, and so must also get the conditions on an outer query's row."""
    inner = plan
    while isinstance(inner, (Cut, Limit, Sort)):
        inner = inner.child
    return isinstance(inner, Project) and isinstance(inner.child, Scan) and needs_guard(plan)


@recursive
def _filtered(plan: Plan, condition: Expr, rel: int, acts: bool) -> Plan | None:
    """`plan` with a condition on its outputs, which are relation `rel`, applied to its input; None if it cannot be."""
    match plan:
        case Cut() | Sort() | Limit(limit=None, offset=None):
            child = _filtered(plan.child, condition, rel, acts)
            return None if child is None else replace(plan, child=child)
        case With():
            body = _filtered(plan.body, condition, rel, acts)
            return None if body is None else replace(plan, body=body)
        case SetOperation(op="UNION", every=True):
            left, right = (_filtered(side, condition, rel, acts) for side in (plan.left, plan.right))
            return None if left is None or right is None else replace(plan, left=left, right=right)
        case Project(exprs=exprs):
            used = tuple(exprs[part.index] for part in walk(condition) if isinstance(part, Column) and part.rel == rel)
            if any(isinstance(part, Plan) for part in walk(used)) or any(map(is_volatile, (condition, *used))):
                return None
            if any(isinstance(part, Plan) and rel in used_rels(part) for part in walk(condition)):
                return None
            inner = rewrite(condition, lambda e: exprs[e.index] if isinstance(e, Column) and e.rel == rel else None)
            is_guard = (
                isinstance(plan.child, Scan) and needs_guard(exprs) and not (is_observable(used) or needs_guard(inner))
            )
            if is_observable(inner) and not (acts or is_guard):
                return None
            return replace(plan, child=map_plans(push(plan.child, [inner]), _move_filter))
    return None


def _copy_limit(node: Plan) -> Plan:
    match node:
        case Limit(child=Project() as child, limit=Expr() as count, offset=None, locks=()):
            if not is_volatile(count) and not any(isinstance(part, Plan) for part in walk(count)):
                return replace(node, child=_limited(child, count))
    return node


@recursive
def _limited(plan: Plan, count: Expr) -> Plan:
    """`plan` with a limit on the rows that it locks, if each of them gives one row of its result."""
    match plan:
        case Limit(limit=None, offset=None, locks=(_, *_)):
            return replace(plan, limit=count)
        case Cut() | Project():
            return replace(plan, child=_limited(plan.child, count))
        case Derived():
            return replace(plan, plan=_limited(plan.plan, count))
        case With():
            return replace(plan, body=_limited(plan.body, count))
    return plan
