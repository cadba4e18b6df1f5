"""Binds ``value[key]`` for the types that define `Subscripts`."""

from collections.abc import Sequence

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import SqlType


def bind(
    binder: ExpressionBinder, value: Expr, indexes: Sequence[syntax.Index], new: Expr | None = None
) -> Expr | None:
    """The element at a key, or the value after `new` is assigned to it. None if the type has no such subscripts."""
    definition = None if value.type is None else value.type.definition
    if definition is None or definition.subscripts is None:
        return None
    context, index, (get, assign, *types) = binder.context, indexes[0], definition.subscripts
    key_type, element = map(SqlType, types)
    if len(indexes) > 1 or index.is_slice or index.upper is None:
        raise context.error(index, f"{definition.name} allows only one subscript", sqlstate.FEATURE_NOT_SUPPORTED)
    key = operators.assigned(context, index, binder.bind(index.upper), key_type, "subscript")
    if new is None:
        return Call(element, True, "subscript", "get({0}, {1})", (value, key), names=(("get", get),))
    args = value, key, operators.assigned(context, index, new, element, "element")
    return Call(value.type, True, "assignment", "assign({0}, {1}, {2})", args, False, names=(("assign", assign),))
