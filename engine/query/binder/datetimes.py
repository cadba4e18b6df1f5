"""Binds EXTRACT, the current date and time, and volatile functions."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final
from uuid import uuid4

from sqlglot import exp

from exdbsql.engine.query.functions.conversions import apply_modifiers, convert
from exdbsql.engine.query.functions.old_functions import refuse_under_old_rules
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.types.datetime_types import MAX_SECOND_DIGITS
from exdbsql.schema.types.sql_types import DATE, TEXT, TIME, TIMESTAMP, TIMESTAMPTZ, UUID, SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.expressions import ExpressionBinder


def extract(binder: ExpressionBinder, node: exp.Extract) -> Expr:
    """``EXTRACT(field FROM moment)``."""
    binder.context.only(node, ("this", "expression"), "EXTRACT")
    if isinstance(node.this, exp.Literal):
        binder.context.literal_value(node.this)  # the plan depends on it
    field = Const(TEXT, False, node.this.name.lower())
    return binder.call(node, "extract", [field, binder.bind(node.expression)])


def date_trunc(binder: ExpressionBinder, node: exp.TimestampTrunc) -> Expr:
    """``date_trunc`` where sqlglot knows it."""
    binder.context.only(node, ("this", "unit"), "DATE_TRUNC")
    unit = Const(TEXT, False, node.args["unit"].name.lower())  # what a CHECK of the dictionary may still hold
    arg = binder.bind(node.this)
    if arg.type == DATE:
        arg = convert(arg, TIMESTAMPTZ)
    return binder.call(node, "date_trunc", [unit, arg])


def clock(binder: ExpressionBinder, node: exp.Expr) -> Expr:
    """CURRENT_TIMESTAMP, CURRENT_DATE, LOCALTIME, LOCALTIMESTAMP."""
    moment = Clock(TIMESTAMPTZ, False)
    if isinstance(node, exp.CurrentDate):
        binder.context.only(node, ())
        return convert(moment, DATE)
    binder.context.only(node, ("this",))
    target = (
        TIME if isinstance(node, exp.Localtime) else TIMESTAMP if isinstance(node, exp.Localtimestamp) else TIMESTAMPTZ
    )
    if node.this is None:
        return convert(moment, target)
    digits = binder.context.literal_value(node.this) if isinstance(node.this, exp.Literal) else None
    if not isinstance(digits, int):
        raise binder.context.error(node, "the precision must be an integer constant", sqlstate.SYNTAX_ERROR)
    rounded = apply_modifiers(
        moment, SqlType(TIMESTAMPTZ.name, precision=min(digits, MAX_SECOND_DIGITS)), explicit=True
    )
    return convert(rounded, target)


def date(binder: ExpressionBinder, node: exp.Date) -> Expr:
    """``date(value)``, which is a cast."""
    refuse_under_old_rules("the function date()")
    binder.context.only(node, ("this",), "date()")
    if node.this is None:
        raise binder.context.error(node, "function date() does not exist", sqlstate.UNDEFINED_FUNCTION)
    return operators.cast(binder.context, node, binder.bind(node.this), DATE)


def uuid(binder: ExpressionBinder, node: exp.Uuid) -> Expr:
    """``gen_random_uuid()``."""
    return Call(UUID, False, "gen_random_uuid", "random_uuid(txn)", (), names=(("random_uuid", random_uuid),))


def random_uuid(transaction: Any) -> Any:
    """What ``gen_random_uuid()`` gives in a transaction, or without one."""
    return uuid4() if transaction is None else transaction.given_values.random_uuid()


def random(binder: ExpressionBinder, node: exp.Rand) -> Expr:
    """``random()``."""
    binder.context.only(node, ())
    return binder.call(node, "random", [])


METHODS: Final[dict[type[exp.Expr], Callable[[Any, Any], Expr]]] = {
    exp.Extract: extract,
    exp.TimestampTrunc: date_trunc,
    exp.CurrentTimestamp: clock,
    exp.CurrentDate: clock,
    exp.Localtimestamp: clock,
    exp.Localtime: clock,
    exp.Date: date,
    exp.Uuid: uuid,
    exp.Rand: random,
}
