"""Moves LIMIT, with its ORDER BY, into a subquery that is the only relation of its query and has no filter above it.

The subquery can then stop early, or read an index in order. Its own order breaks the ties of the outer one. EXISTS
counts as LIMIT 1.

If the query has effects, nothing moves. Its LIMIT is only copied to a locking clause, which then locks in one batch.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Const, Exists, Expr
from exdbsql.engine.query.ir.plan import (
    Cut,
    Derived,
    Distinct,
    Limit,
    OrderColumn,
    Plan,
    Project,
    SetOperation,
    Sort,
    With,
    holds_plan,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import is_volatile, may_move
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BIGINT


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Move each LIMIT as deep as it may go."""
    changed: Plan = map_plans(plan, _moved)
    return rewrite(changed, _first_row) if Exists in map(type, walk(changed)) else changed


def _first_row(expr: Expr) -> Expr | None:
    match expr:
        case Exists(plan=Project(child=Derived()) as query) if may_move(query):
            limited = _moved(Limit(query, Const(BIGINT, False, 1), None))
            return replace(expr, plan=limited) if isinstance(limited, Project) else None
    return None


@recursive
def _moved(node: Plan) -> Plan:
    if not isinstance(node, Limit) or node.limit is None or node.locks:
        return node
    query, keys = (node.child.child, node.child.keys) if isinstance(node.child, Sort) else (node.child, ())
    if not (isinstance(query, Project) and isinstance(derived := query.child, Derived)):
        return node
    if not may_move(node):
        can_copy = not (keys or node.offset or is_volatile(node.limit) or holds_plan(node.limit))
        return replace(node, child=_with_limited_locks(query, node.limit)) if can_copy else node
    inner_keys = []
    for key in keys:
        if not (isinstance(column := query.exprs[key.index], Column) and column.rel == derived.rel):
            return node
        inner_keys.append(replace(key, index=column.index))
    inner = None if used_rels((node.limit, node.offset)) else _limited(derived.plan, node, tuple(inner_keys))
    return node if inner is None else replace(query, child=replace(derived, plan=inner))


@recursive
def _limited(plan: Plan, limit: Limit, keys: tuple[OrderColumn, ...]) -> Plan | None:
    """A subquery with the given order and limit, or None if it has a limit of its own or gains nothing."""
    match plan:
        case Cut():
            child = _limited(plan.child, limit, keys)
            return child and replace(plan, child=child)
        case With():
            body = _limited(plan.body, limit, keys)
            return body and replace(plan, body=body)
        case Sort():
            ties = (key for key in plan.keys if all(key.index != outer.index for outer in keys))
            plan = Sort(plan.child, (*keys, *ties))
        case Distinct(child=Sort(keys=own)) if _directions(own[: len(keys)]) == _directions(keys):
            pass
        case Project() | Distinct() | SetOperation():
            plan = Sort(plan, keys) if keys else plan
        case _:
            return None
    return _moved(replace(limit, child=plan))


def _directions(keys: tuple[OrderColumn, ...]) -> list[tuple[int, bool, bool]]:
    return [(key.index, key.descending, key.nulls_first) for key in keys]


@recursive
def _with_limited_locks(plan: Plan, count: Expr) -> Plan:
    """`plan` with a limit on the rows that it locks, if each of them gives one row of its result."""
    match plan:
        case Limit(limit=None, offset=None, locks=(_, *_)):
            return replace(plan, limit=count)
        case Cut() | Project():
            return replace(plan, child=_with_limited_locks(plan.child, count))
        case Derived():
            return replace(plan, plan=_with_limited_locks(plan.plan, count))
        case With():
            return replace(plan, body=_with_limited_locks(plan.body, count))
    return plan
