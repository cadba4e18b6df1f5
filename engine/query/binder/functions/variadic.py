"""Binds ``f(a, VARIADIC array)``, which passes an array's elements as the last arguments."""

from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.signatures import resolve
from exdbsql.engine.query.ir.expressions import Call, Expr, null
from exdbsql.engine.query.library.array_values import elements_of
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, array_of

_NAMES = (("elements_of", elements_of),)


def call(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """The call of a variadic function of the table."""
    name, (*fixed, last) = node.name, node.args
    args = [binder.bind(a) for a in fixed]
    items = _array(binder, last)
    element = items.known_type.element
    candidates = [f for f in binder.overloads(node, name) if f.variadic]
    found = resolve(candidates, [*(a.type for a in args), element])
    if found is None:
        shown = ", ".join(operators.type_name(a.type) for a in (*args, items))
        raise binder.context.error(
            node, f"function {name}(VARIADIC {shown}) does not exist", sqlstate.UNDEFINED_FUNCTION
        )
    wanted = found.args[-1]
    if wanted is not None and element is not None and wanted.name != element.name:
        items = convert(items, array_of(wanted))
    if "json" in name and element is not None and element.name == "json":
        raise binder.context.unsupported(node, "VARIADIC of an array of json")
    made = operators.call_of(binder.context, node, found, [*args, null(wanted or TEXT)])
    slots = [f"{{{i}}}" for i in range(len(args))]
    spread = f"*elements_of({{{len(args)}}})"
    every = ", ".join([*slots, spread])
    rest = "".join(f"{slot}, " for slot in (*slots[1:], spread))
    template = found.function.template.replace("{all}", every).replace("{rest}", rest)
    if "_build_" in name:  # format() takes a NULL array for an empty one
        template = f"(None if {{{len(args)}}} is None else {template})"
    return replace(made, template=template, args=(*made.args[:-1], items), nullable=True, names=(*made.names, *_NAMES))


def concatenated(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``concat(VARIADIC array)`` and ``concat_ws(separator, VARIADIC array)``."""
    *fixed, last = node.args
    items = _array(binder, last)
    if items.known_type.element == BOOLEAN:
        raise binder.context.unsupported(node, "VARIADIC of an array of booleans")
    args = [operators.coerced(binder.context, part, binder.bind(part), TEXT) for part in fixed]
    name = node.name
    slots = "".join(f"{{{i}}}, " for i in range(len(args)))
    template = f"{name}({slots}*elements_of({{{len(args)}}}))"
    whole = (*args, convert(items, array_of(TEXT)))
    guard = f"(None if {{{len(args)}}} is None else {template})"
    return Call(TEXT, True, name, guard, whole, strict=False, names=_NAMES)


def count_of_nulls(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``num_nulls(VARIADIC array)`` and ``num_nonnulls(VARIADIC array)``."""
    name, items = node.name, _array(binder, node.args[-1])
    if len(node.args) > 1:
        raise operators.no_function(binder.context, node, name, [binder.bind(a) for a in node.args])
    test = "is None" if name == "num_nulls" else "is not None"
    return Call(INTEGER, True, name, f"sum(1 for e in elements_of({{0}}) if e {test})", (items,), names=_NAMES)


def _array(binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    items = binder.typed(node, array_of(TEXT))
    if items.known_type.element is None:
        raise binder.context.error(node, "VARIADIC argument must be an array", sqlstate.DATATYPE_MISMATCH)
    return items
