"""Binds the date and time functions that no signature describes."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.functions.conversions import apply_modifiers, convert
from exdbsql.engine.query.ir.expressions import Clock, Const, Expr, python_call
from exdbsql.engine.query.library.datetime_values import age_today
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.datetime_types import MAX_SECOND_DIGITS
from exdbsql.schema.types.sql_types import (
    DATE,
    INTERVAL,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    SqlType,
)

CLOCKS: Final = {
    "current_date": DATE.name,
    "current_time": "time with time zone",
    "current_timestamp": TIMESTAMPTZ.name,
    "localtime": TIME.name,
    "localtimestamp": TIMESTAMP.name,
}


def clock(binder: ExpressionBinder, node: syntax.ValueKeyword) -> Expr:
    """One of `CLOCKS`."""
    moment, target = Clock(TIMESTAMPTZ, False), SqlType(CLOCKS[node.name])
    if node.precision is None:
        return convert(moment, target)
    digits = binder.context.literal_value(node.precision)
    if not isinstance(digits, int):
        raise binder.context.error(node, "the precision must be an integer constant", sqlstate.SYNTAX_ERROR)
    rounded = apply_modifiers(
        moment, SqlType(TIMESTAMPTZ.name, precision=min(digits, MAX_SECOND_DIGITS)), explicit=True
    )
    return convert(rounded, target)


def _now(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    if node.args:
        raise binder.context.error(node, f"function {node.name} takes no arguments", sqlstate.UNDEFINED_FUNCTION)
    return Clock(TIMESTAMPTZ, False, "statement_start" if node.name == "statement_timestamp" else "transaction_start")


def _extract(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    args = node.args
    if args and isinstance(args[0], syntax.String):
        field = Const(TEXT, False, binder.context.literal_value(args[0]).lower())
        return binder.call(node, "extract", [field, *map(binder.bind, args[1:])])
    return binder.call(node, "extract", list(map(binder.bind, args)))


def _moments(binder: ExpressionBinder, node: syntax.Call) -> list[Expr]:
    """The arguments, with a date as its midnight in the session's time zone."""
    return [convert(a, TIMESTAMPTZ) if a.type == DATE else a for a in map(binder.bind, node.args)]


def _of_moments(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    return binder.call(node, node.name, _moments(binder, node))


def _age(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``age(a, b)``, and ``age(a)`` from today."""
    args = _moments(binder, node)
    if len(args) != 1 or args[0].type not in (None, TIMESTAMP, TIMESTAMPTZ):
        return binder.call(node, "age", args)
    arg = operators.typed(binder.context, node, args[0], TIMESTAMPTZ)
    return python_call(age_today, INTERVAL, arg.nullable, "age", Clock(TIMESTAMPTZ, False), arg)


def _overlaps(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``(start, end) OVERLAPS (start, end)``; an end may be given as an interval."""
    context, ends = binder.context, [binder.bind(part) for part in node.args]
    if len(ends) != 4:
        raise operators.no_function(context, node, "overlaps", ends)
    for i in (1, 3):
        if (kind := ends[i].type) is not None and kind.name == INTERVAL.name:
            ends[i - 1] = operators.typed(context, node, ends[i - 1], TIMESTAMPTZ)
            ends[i] = operators.arithmetic(context, node, "+", ends[i - 1], ends[i])
    unified, target = operators.unify(context, node, ends, "OVERLAPS")
    if target is None or target == DATE:
        target = TIMESTAMPTZ if target is None else TIMESTAMP
    if target.definition is None or target.definition.layout[0] != "D":
        raise operators.no_operator(context, node, "OVERLAPS", (unified[0], unified[2]))
    return binder.call(node, "overlaps", [operators.coerced(context, node, e, target) for e in unified])


def _date(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``date(value)``, which is a cast."""
    args = [binder.bind(part) for part in node.args]
    if len(args) != 1:
        raise operators.no_function(binder.context, node, "date", args)
    return operators.cast(binder.context, node, args[0], DATE)


FORMS: Final[dict[str, Callable[[Any, Any], Expr]]] = {
    **dict.fromkeys(("now", "transaction_timestamp", "statement_timestamp"), _now),
    "age": _age,
    "date": _date,
    "date_trunc": _of_moments,
    "extract": _extract,
    "overlaps": _overlaps,
    "timezone": _of_moments,
}
