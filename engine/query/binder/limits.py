"""Binds LIMIT, OFFSET and FETCH FIRST."""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.engine.query.binder.expressions import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Distinct, Limit, LimitWithTies, Plan, Sort
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.query import QueryBinder


def limited(queries: QueryBinder, node: syntax.Query, plan: Plan, parent: Scope | None) -> Plan:
    """The rows of `plan` that the query's LIMIT and OFFSET select."""
    if node.limit is None and node.offset is None:
        return plan
    context = queries.context

    def count(value: syntax.Expression | None, clause: str) -> Expr | None:
        if value is None or isinstance(value, syntax.Null):
            return None
        bound = ExpressionBinder(context, Scope(context), queries, clause).bind(value)
        return operators.assigned(context, value, bound, BIGINT, clause)

    limit, offset = count(node.limit, "LIMIT"), count(node.offset, "OFFSET")
    if not node.with_ties:
        return plan if limit is None and offset is None else Limit(plan, limit, offset)
    sort = plan.child if isinstance(plan, Distinct) else plan
    if not node.order or not isinstance(sort, Sort):
        raise context.error(node.limit, "WITH TIES cannot be specified without ORDER BY clause", sqlstate.SYNTAX_ERROR)
    if limit is None:
        raise context.error(node.limit, "row count cannot be null in FETCH FIRST ... WITH TIES clause", "2201W")
    return LimitWithTies(plan, limit, offset, tuple(key.index for key in sort.keys[: len(node.order)]))
