"""Decides what a call refers to: a window function, an aggregate, a special form or a function of the table."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.binder import conditional, datetimes, special_functions, texts, variadic, whole_rows
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, WINDOW_FUNCTIONS
from exdbsql.engine.query.functions.scalar import FUNCTIONS
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.other_dialects import standard_call
from exdbsql.schema import sqlstate
from exdbsql.schema.base.stored_names import SYSTEM_SCHEMAS
from exdbsql.schema.syntax import nodes as syntax

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.expressions import ExpressionBinder

FORMS: Final[dict[str, Callable[[ExpressionBinder, syntax.Call], Expr]]] = {
    **special_functions.FORMS,
    **conditional.FORMS,
    **datetimes.FORMS,
    **texts.FORMS,
}
"""The functions that no signature describes. Each is given a call that has nothing but arguments."""

_VARIADIC_FORMS: Final = frozenset({"concat", "concat_ws", "num_nulls", "num_nonnulls"})


def bind(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """Bind a call of any kind."""
    context, clause = binder.context, binder.clause
    node = identified(context, node)
    if node.over is not None:
        if binder.windows is None:
            raise context.error(node, f"window functions are not allowed in {clause}", sqlstate.WINDOWING_ERROR)
        return binder.windows.add(binder, node)
    if is_aggregate(context, node):
        if binder.grouping is None:
            raise context.error(node, f"aggregate functions are not allowed in {clause}", sqlstate.GROUPING_ERROR)
        return binder.grouping.aggregate(binder, node)
    if node.name in WINDOW_FUNCTIONS:
        raise context.error(node, f"window function {node.name} requires an OVER clause", sqlstate.WRONG_OBJECT_TYPE)
    require_plain(binder, node)
    form = None if _is_user_defined(context, node) else FORMS.get(node.name)
    if node.is_variadic and (form is None or node.name not in _VARIADIC_FORMS):
        return variadic.call(binder, node)
    if form is not None:
        return form(binder, node)
    return binder.call(
        node, node.name, [whole_rows.document(binder, a, node.name) or binder.bind(a) for a in node.args]
    )


def identified(context: StatementContext, node: syntax.Call) -> syntax.Call:
    """The call under its function's own name. Only the system schemas have functions."""
    if node.schema is not None and node.schema not in SYSTEM_SCHEMAS:
        if node.schema not in context.names.schemas:
            raise context.error(node, f'schema "{node.schema}" does not exist', sqlstate.INVALID_SCHEMA_NAME)
        raise context.error(node, f"function {node.schema}.{node.name} does not exist", sqlstate.UNDEFINED_FUNCTION)
    return node if node.name in context.functions or node.name in context.aggregates else standard_call(node)


def is_aggregate(context: StatementContext, node: syntax.Call) -> bool:
    """Whether an `identified` call names an aggregate. ``rank`` and its kin do so with WITHIN GROUP."""
    name = node.name
    return name in AGGREGATE_NAMES or name in context.aggregates or (node.is_within_group and name in WINDOW_FUNCTIONS)


def require_plain(binder: ExpressionBinder, node: syntax.Call) -> None:
    """Reject the clauses that only an aggregate takes."""
    if not (node.is_star or node.is_distinct or node.order or node.filter is not None):
        return
    require_function(binder, node)
    if node.is_star:
        clause = f"{node.name}(*)"
    elif node.is_distinct:
        clause = "DISTINCT"
    else:
        clause = "WITHIN GROUP" if node.is_within_group else "ORDER BY" if node.order else "FILTER"
    message = f"{clause} specified, but {node.name} is not an aggregate function"
    raise binder.context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)


def require_function(binder: ExpressionBinder, node: syntax.Call) -> None:
    """Raise 42883 unless a scalar function has the call's name."""
    if node.name not in FORMS and node.name not in FUNCTIONS:
        binder.overloads(node, node.name)


def _is_user_defined(context: StatementContext, node: syntax.Call) -> bool:
    own = () if node.is_sql_form else context.functions.get(node.name, ())
    return any(function.variadic or len(function.args) == len(node.args) for function in own)
