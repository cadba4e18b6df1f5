"""Binds functions that no signature describes: those that take any values, or use rows, types or the query's groups."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.functions import variadic
from exdbsql.engine.query.binder.scalars.value_domains import domain_of
from exdbsql.engine.query.binder.system import catalog_functions as catalog
from exdbsql.engine.query.binder.system.hash_partitions import satisfies_hash_partition
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, python_call, slots
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.model.entries.oids import built_in_type_oid
from exdbsql.schema.model.names.search_path import note_names
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import (
    BOOLEAN,
    INET,
    INTEGER,
    REGTYPE,
    TEXT,
    array_of,
)
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.enum_value import EnumValue


def grouping(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``GROUPING(...)``."""
    if binder.grouping is None:
        raise binder.context.error(
            node, f"grouping operations are not allowed in {binder.clause}", sqlstate.GROUPING_ERROR
        )
    return binder.grouping.grouping_mask([binder.bind(arg) for arg in node.args])


def merge_action(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """What MERGE has done to the row that it returns."""
    action: Expr | None = binder.context.made.get("merge action")
    if action is None or node.args:
        message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command"
        raise binder.context.error(node, message, sqlstate.SYNTAX_ERROR)
    return action


def pg_typeof(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """The type of an expression."""
    if len(node.args) != 1:
        raise binder.context.error(node, "function pg_typeof takes one argument", sqlstate.UNDEFINED_FUNCTION)
    arg = binder.bind(node.args[0])
    kind = (None if binder.context.computes_stored_values else domain_of(binder, node.args[0])) or arg.type
    if kind is not None:  # The type of a variable has not been looked up.
        note_names(relation_of((kind.element or kind).name))
    oid = built_in_type_oid("unknown") if kind is None else binder.context.dictionary.oid_of.type(kind)
    result = Const(REGTYPE, False, oid)
    if differs_per_call(arg):
        return Call(REGTYPE, False, "pg_typeof", "({0}, {1})[1]", (arg, result), strict=False)
    return result


def concat(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``concat`` and ``concat_ws``, which take anything."""
    if node.is_variadic:
        return variadic.concatenated(binder, node)
    args = []
    for part in node.args:
        bound = binder.bind(part)
        if bound.type == BOOLEAN:
            bound = Call(TEXT, bound.nullable, "cast", "('t' if {0} else 'f')", (bound,))
        elif bound.type == INET:  # Unlike a cast, the output omits a netmask of full length.
            bound = Call(TEXT, bound.nullable, "cast", "str({0})", (bound,))
        is_text = bound.type is not None and bound.type.is_text  # a char(n) keeps its trailing spaces
        args.append(bound if is_text else operators.coerced(binder.context, part, bound, TEXT))
    name = node.name
    if len(args) <= (name == "concat_ws"):
        raise binder.context.error(node, f"function {name} needs more arguments", sqlstate.UNDEFINED_FUNCTION)
    nullable = name == "concat_ws" and args[0].nullable
    return Call(TEXT, nullable, name, f"{name}({slots(len(args))})", tuple(args), strict=False)


def count_nulls(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``num_nulls(...)`` and ``num_nonnulls(...)``."""
    if node.is_variadic:
        return variadic.count_of_nulls(binder, node)
    args = [binder.typed(a) for a in node.args]
    test = "is None" if node.name == "num_nulls" else "is not None"
    parts = " + ".join(f"({{{i}}} {test})" for i in range(len(args))) or "0"
    if len(args) == 1:
        parts = f"int{parts}"
    return Call(INTEGER, False, node.name, f"({parts})", tuple(args), strict=False)


def enum_function(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``enum_first``, ``enum_last``, ``enum_range``: the argument's type is what counts."""
    name = node.name
    args = [binder.bind(a) for a in node.args]
    kind = next((a.type for a in args if a.type is not None), None)
    if kind is None or kind.labels is None or len(args) != (1 if name != "enum_range" or len(args) < 2 else 2):
        raise operators.no_function(binder.context, node, name, args)
    values = [EnumValue(label, i) for i, label in enumerate(kind.labels)]
    if name != "enum_range":
        return Const(kind, False, values[0] if name == "enum_first" else values[-1])
    if len(args) == 1:
        return Const(array_of(kind), False, Array.of_elements(tuple(values)))
    low, high = (operators.implicit(binder.context, node, a, kind, "argument of enum_range") for a in args)

    def enum_between(first: EnumValue | None, last: EnumValue | None) -> Array:
        chosen = [v for v in values if (first is None or v >= first) and (last is None or v <= last)]
        return Array.of_elements(tuple(chosen))

    return python_call(enum_between, array_of(kind), False, name, low, high, strict=False)


def only_in_from(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """Functions that give rows, outside FROM."""
    raise binder.context.unsupported(node, f"{node.name} outside of FROM")


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {
    **catalog.FORMS,
    "concat": concat,
    "concat_ws": concat,
    "grouping": grouping,
    "merge_action": merge_action,
    "pg_typeof": pg_typeof,
    "satisfies_hash_partition": satisfies_hash_partition,
    "num_nulls": count_nulls,
    "num_nonnulls": count_nulls,
    "enum_first": enum_function,
    "enum_last": enum_function,
    "enum_range": enum_function,
    **dict.fromkeys(("jsonb_to_recordset", "jsonb_to_record", "json_to_recordset", "json_to_record"), only_in_from),
}
