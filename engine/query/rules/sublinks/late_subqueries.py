"""Evaluates the correlated subqueries of a select list after ORDER BY and LIMIT, as PostgreSQL does.

The sort then carries the columns that the subqueries read, and they run only for the rows of the result.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import count

from exdbsql.engine.query.ir.expressions import Column, Expr, HasMatch, InSubquery
from exdbsql.engine.query.ir.plan import (
    Derived,
    Limit,
    OutputColumn,
    Plan,
    Project,
    Sort,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import is_volatile, locks_rows
from exdbsql.engine.query.rules.common import Statistics, map_plans


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Put a projection above each top-N sort whose outputs have such a subquery."""
    unused_rels = _unused_rels(plan)

    def change(node: Plan) -> Plan:
        match node:
            case Limit(child=Sort(child=Project() as project) as sort, limit=Expr(), locks=()):
                own, keys = provided_rels(project.child), {key.index for key in sort.keys}
                late = {at for at, expr in enumerate(project.exprs) if at not in keys and _can_wait(expr, own)}
                if late:
                    return _postponed(node, sort, project, late, next(unused_rels))
        return node

    return map_plans(plan, change)


def _unused_rels(plan: Plan) -> Iterator[int]:
    numbers = [getattr(item, name, None) or 0 for item in walk(plan) for name in ("rel", "table_rel")]
    yield from count(max(numbers) + 1)


def _can_wait(expr: Expr, own: frozenset[int]) -> bool:
    plans = [item for item in walk(expr) if isinstance(item, (Plan, HasMatch, InSubquery))]
    return any(used_rels(plan) & own for plan in plans) and not locks_rows(expr) and not is_volatile(expr)


def _postponed(limit: Limit, sort: Sort, project: Project, late: set[int], rel: int) -> Project:
    own = provided_rels(project.child)
    early = [at for at in range(len(project.exprs)) if at not in late]
    exprs = [project.exprs[at] for at in early]
    columns = [
        OutputColumn(project.columns[at].name, expr.type, expr.nullable) for at, expr in zip(early, exprs, strict=True)
    ]

    def output(position: int) -> Column:
        return Column(columns[position].type, columns[position].nullable, rel, position, columns[position].name)

    def carried(expr: Expr) -> Expr | None:
        if not (isinstance(expr, Column) and expr.rel in own):
            return None
        if expr not in exprs:
            exprs.append(expr)
            columns.append(OutputColumn(expr.name, expr.type, expr.nullable))
        return output(exprs.index(expr))

    outer = [rewrite(expr, carried) if at in late else output(early.index(at)) for at, expr in enumerate(project.exprs)]
    keys = tuple(replace(key, index=early.index(key.index)) for key in sort.keys)
    inner = Project(project.child, tuple(exprs), tuple(columns), len(exprs))
    first_rows = replace(limit, child=replace(sort, child=inner, keys=keys))
    return replace(project, child=Derived(rel, first_rows, "first_rows", len(exprs)), exprs=tuple(outer))
