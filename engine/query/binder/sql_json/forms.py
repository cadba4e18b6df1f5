"""Checks the form of an SQL/JSON call, and passes it to the function that binds it."""

from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.sql_json import constructors, path_queries
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.sql_json import AGGREGATES, QUERY_FUNCTIONS

_FORMS: Final = {
    **dict.fromkeys(QUERY_FUNCTIONS, (path_queries.query, 2)),
    **dict.fromkeys(AGGREGATES, (constructors.aggregate, 1)),
    **dict.fromkeys(("json_object", "json_array"), (constructors.container, 0)),
    "json_table": (path_queries.table, 2),
    "json": (constructors.parse, 1),
    "json_scalar": (constructors.scalar, 1),
    "json_serialize": (constructors.serialize, 1),
}
"""The binding function and the number of arguments. 0 allows any number."""


def bind(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """Bind a call for which `is_sql_json` holds."""
    form, count = _FORMS[node.name]
    if (
        count not in (0, len(node.args))
        or any((node.is_star, node.is_distinct, node.is_variadic, node.is_within_group))
        or (node.order and node.name != "json_arrayagg")
        or ((node.filter or node.over) and node.name not in AGGREGATES)
    ):
        raise binder.context.error(node, f"syntax error in the call of {node.name.upper()}", sqlstate.SYNTAX_ERROR)
    return form(binder, node, node.json or syntax.JsonClauses(node.start))
