"""Omits the outputs of views and subqueries in FROM that the statement never reads, as PostgreSQL does.

Such an output then costs nothing and cannot fail. It becomes NULL, so all columns keep their positions. Volatile and
user-defined functions still run, and subqueries still lock their rows.

The rule must see every reader, so it applies to whole queries and changes.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, Param, null
from exdbsql.engine.query.ir.plan import Cut, Derived, Limit, Plan, Project, Sort, With, rewrite, walk
from exdbsql.engine.query.ir.statements import as_tuple
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.rules.common import Part, map_part


def without_unused_outputs(plan: Part) -> Part:
    """A whole query or change without such outputs."""
    nodes = list(walk(as_tuple(plan)))
    queries = [node for node in nodes if type(node) is Derived]
    readers = Counter((node.rel, node.index) for node in nodes if type(node) is Column)
    unused: dict[int, set[int]] = {}
    for query in queries:  # Outer queries come first, so what they omit no longer counts as a reader.
        project, keys = _projection(query.plan)
        for at, expr in enumerate(project.exprs if project else ()):
            if not (readers[query.rel, at] or at in keys) and _can_omit(expr):
                unused.setdefault(query.rel, set()).add(at)
                readers.subtract((part.rel, part.index) for part in walk(expr) if type(part) is Column)

    def change(node: Plan) -> Plan:
        if isinstance(node, Derived) and node.rel in unused:
            return replace(node, plan=_omitting(node.plan, unused[node.rel]))
        return node

    changed: Part = map_part(plan, change) if unused else plan
    return changed


def _projection(plan: Plan) -> tuple[Project | None, set[int]]:
    """The node that computes a query's outputs, unless it must compute all, and the positions of the sort keys."""
    keys: set[int] = set()
    while True:
        match plan:
            case Sort():
                keys.update(key.index for key in plan.keys)
                plan = plan.child
            case Cut(child=inner) | Limit(child=inner, locks=()) | With(body=inner):
                plan = inner
            case _:
                return plan if isinstance(plan, Project) else None, keys


def _can_omit(expr: Expr) -> bool:
    return not isinstance(expr, (Const, Param)) and gives_the_same(rewrite(expr, _without_stable_routine))


def _without_stable_routine(expr: Expr) -> Expr | None:
    if isinstance(expr, Call) and expr.routine is not None and expr.routine.routine.volatility != "volatile":
        return replace(expr, routine=None, args=rewrite(expr.args, _without_stable_routine))
    return None


def _omitting(plan: Plan, positions: set[int]) -> Plan:
    if isinstance(plan, With):
        return replace(plan, body=_omitting(plan.body, positions))
    if isinstance(plan, (Sort, Cut, Limit)):
        return replace(plan, child=_omitting(plan.child, positions))
    assert isinstance(plan, Project)
    # A plain column stays, because a row that is passed on whole costs less than a copy.
    omitted = [at for at in positions if not isinstance(plan.exprs[at], Column)]
    return replace(plan, exprs=tuple(null(e.type) if at in omitted else e for at, e in enumerate(plan.exprs)))
