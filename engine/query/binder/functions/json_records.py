"""Binds ``jsonb_populate_record`` and its kin, whose result has the row type of the first argument."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import field_domains
from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, null
from exdbsql.engine.query.library.record_values import populate_record, populate_recordset
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import JSON, JSONB, RECORD


def _populate(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    context, name = binder.context, node.name
    if len(node.args) != 2:
        raise operators.no_function(context, node, name, [binder.bind(arg) for arg in node.args])
    base = _base(binder, node.args[0])
    if base.type == RECORD and isinstance(base, Const) and node in context.defined_rows:
        base = null(context.defined_rows[node])
    if base.type is None or base.type.attributes is None:
        message = f"first argument of {name} must be a row type"
        raise context.error(node.args[0], message, sqlstate.DATATYPE_MISMATCH, "pass NULL::table")
    args = base, operators.cast(context, node, binder.bind(node.args[1]), JSON if name.startswith("json_") else JSONB)
    is_set = name.endswith("set")
    names = ("populate", populate_recordset if is_set else populate_record), ("shape", shape_of(base.type))
    call = Call(base.type, not is_set, name, "populate(shape, {0}, {1})", args, strict=False, names=names)
    if not is_set:
        return field_domains.checked(context.dictionary, call)
    return binder.set_value(node, call, ((name, base.type),))


def _base(binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    """``NULL::table`` with a plain name gives only the columns here, and is not bound as a row."""
    if isinstance(node, syntax.Cast) and isinstance(node.operand, syntax.Null) and not node.type.is_array:
        is_plain = binder.clause == "functions in FROM" and node.type.parts == (node.type.parts[-1].lower(),)
        table = binder.context.dictionary.tables.get(binder.context.names.relation(node.type.parts))
        if is_plain and table is not None and not node.type.modifiers:
            return null(row_type(table))
    return binder.bind(node)


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {
    f"{kind}_populate_{what}": _populate for kind in ("json", "jsonb") for what in ("record", "recordset")
}
