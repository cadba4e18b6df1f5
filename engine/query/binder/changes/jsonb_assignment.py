"""Binds ``SET document[key]... = value``."""

from collections.abc import Sequence

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.jsonb_subscripts import assigned_member
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import JSONB, TEXT


def assign_member(binder: ExpressionBinder, document: Expr, subscripts: Sequence[syntax.Index], value: Expr) -> Expr:
    """The document after the assignment."""
    args = (document, value, *(_key(binder, subscript) for subscript in subscripts))
    template = f"assigned_member({', '.join(f'{{{i}}}' for i in range(len(args)))})"
    return Call(JSONB, False, "assignment", template, args, strict=False, names=(("assigned_member", assigned_member),))


def _key(binder: ExpressionBinder, subscript: syntax.Index) -> Expr:
    context = binder.context
    if subscript.is_slice or subscript.upper is None:
        raise context.error(subscript, "jsonb subscript does not support slices", sqlstate.DATATYPE_MISMATCH)
    key = binder.bind(subscript.upper)
    if key.type is None:
        return operators.resolved(context, subscript, key, TEXT)
    if not (key.type.is_text or key.type.is_integer):
        raise context.error(subscript, "a jsonb subscript must be text or an integer", sqlstate.DATATYPE_MISMATCH)
    return key
