"""Omits the outputs of views and subqueries in FROM that the statement never reads, as PostgreSQL does.

Such an output then costs nothing and cannot fail. It becomes NULL, so all columns keep their positions. The aggregates
and window functions that only it reads are dropped. Volatile functions and those of the program still run, and
subqueries still lock their rows. DISTINCT and all set operations but UNION ALL read every output.

The rule must see every reader, so it applies to whole queries and changes.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

from exdbsql.engine.query.ir.expressions import Column, Const, Expr, Param, null
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    CteScan,
    Cut,
    Derived,
    Distinct,
    Filter,
    FunctionScan,
    Limit,
    Plan,
    Project,
    Scan,
    SetOperation,
    Sort,
    Window,
    With,
    rewrite,
    walk,
)
from exdbsql.engine.query.ir.statements import Change, as_tuple
from exdbsql.engine.query.ir.volatility import may_move
from exdbsql.engine.query.rules.common import map_part
from exdbsql.schema.threads.recursion import recursive


def apply[Part: Plan | Change](plan: Part) -> Part:
    """A whole query or change without such outputs."""
    nodes = list(walk(as_tuple(plan)))
    readers = Counter((node.rel, node.index) for node in nodes if type(node) is Column)
    unused: dict[int, set[int]] = {}
    for query in (node for node in nodes if type(node) is Derived):
        positions, omitted = {at for at in range(query.width) if not readers[query.rel, at]}, list[object]()
        _omitting(query.plan, positions, omitted)
        if omitted:  # Outer queries come first, so what they omit no longer counts as a reader.
            unused[query.rel] = positions
            readers.subtract((part.rel, part.index) for part in walk(tuple(omitted)) if type(part) is Column)

    def change(node: Plan) -> Plan:
        if isinstance(node, Derived) and node.rel in unused:
            return replace(node, plan=_omitting(node.plan, unused[node.rel], []))
        return node

    changed: Part = map_part(plan, change) if unused else plan
    return changed


@recursive
def _omitting(plan: Plan, positions: set[int], omitted: list[object]) -> Plan:
    """A query without the outputs at `positions`, as far as it can do without them. `omitted` receives what it drops."""
    match plan:
        case _ if not positions:
            pass
        case Sort():
            return replace(plan, child=_omitting(plan.child, positions - {key.index for key in plan.keys}, omitted))
        case Distinct(on=tuple() as keys):
            return replace(plan, child=_omitting(plan.child, positions - set(keys), omitted))
        case Cut() | Limit(locks=()):
            return replace(plan, child=_omitting(plan.child, positions, omitted))
        case With():
            return replace(plan, body=_omitting(plan.body, positions, omitted))
        case SetOperation(op="UNION", every=True):
            left, right = (_omitting(side, positions, omitted) for side in (plan.left, plan.right))
            return replace(plan, left=left, right=right)
        case Project():
            dropped = {at for at in positions if _can_omit(plan.exprs[at], plan.child)}
            omitted += [plan.exprs[at] for at in dropped]
            exprs = tuple(null(expr.type) if at in dropped else expr for at, expr in enumerate(plan.exprs))
            return _without_unread_calls(replace(plan, exprs=exprs), omitted)
    return plan


def _can_omit(expr: Expr, stream: Plan) -> bool:
    if isinstance(expr, Column):  # A row that is passed on whole costs less than a copy.
        return not isinstance(stream.child if isinstance(stream, Filter) else stream, (Scan, CteScan, FunctionScan))
    return not isinstance(expr, (Const, Param)) and may_move(expr)


def _without_unread_calls(query: Project, omitted: list[object]) -> Project:
    """Drop the aggregates or window functions that neither the select list nor HAVING reads."""
    having = query.child.conditions if isinstance(query.child, Filter) else ()
    node = query.child.child if isinstance(query.child, Filter) else query.child
    if not isinstance(node, (Aggregate, Window)):
        return query
    read = {part.index for part in walk((query.exprs, having)) if type(part) is Column and part.rel == node.rel}
    first = len(node.keys) if isinstance(node, Aggregate) else 0
    calls: dict[int, Any] = dict(enumerate(node.calls, first))
    kept = [at for at, call in calls.items() if at in read or not may_move(call)]
    omitted += [call for at, call in calls.items() if at not in kept]

    def renumbered(expr: Expr) -> Expr | None:
        if isinstance(expr, Column) and expr.rel == node.rel and expr.index >= first:
            return replace(expr, index=first + kept.index(expr.index))
        return None

    remaining: Any = tuple(calls[at] for at in kept)
    stream = node.child if isinstance(node, Window) and not kept else replace(node, calls=remaining)
    stream = Filter(stream, rewrite(having, renumbered)) if having else stream
    return replace(query, child=stream, exprs=rewrite(query.exprs, renumbered))
