"""The constants ``'now'``, ``'today'``, ``'tomorrow'`` and ``'yesterday'`` as dates and times.

They may be part of an array, a range or a row. They become expressions over the clock, so a cached plan stays correct.
`lexical` leaves them in the statement's shape.
"""

import re
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.sql_types import TEXT, TIMESTAMPTZ, SqlType
from exdbsql.schema.values import date_style
from exdbsql.schema.values.input_clock import at_time, is_relative
from exdbsql.schema.versioning.overrides import overridable

stays_relative: Final = re.compile(
    r"now|(\d\d?:[\d:.]+ )?(today|tomorrow|yesterday)( \d\d?:[\w:.+/ -]{1,60})?", re.IGNORECASE | re.ASCII
).fullmatch
"""Matches the constants that a definition evaluates at each execution, as release 0.3.0 documents."""


def has_dates(kind: SqlType) -> bool:
    """Whether the values of a type contain dates or times."""
    definitions = ((one.subtype or one).definition for one in kind.scalar_types)
    return any(one is not None and one.layout[0] == "D" for one in definitions)


def is_relative_constant(expr: Expr) -> bool:
    """Whether `expr` is one of these constants."""
    return isinstance(expr, Const) and isinstance(expr.value, str) and is_relative(expr.value) is not None


@overridable
def relative_date(expr: Expr, target: SqlType) -> Expr | None:
    """The value of `expr` as a `target`, if it is one of these constants; else None."""
    if not (isinstance(expr, Const) and is_relative_constant(expr) and has_dates(target)):
        return None
    target = target.unconstrained
    with suppress(DataError):  # A row may have the word in a field of text.
        at_time(None, target.parse, expr.value)
        return None
    if expr.type is None:  # A literal reports its errors at once.
        style = date_style.current.get()
        at_time(datetime.now(UTC), replace(style, order=style.order or "MDY").run, target.parse, expr.value)
    args = (Clock(TIMESTAMPTZ, False), Const(TEXT, False, expr.value))
    names = (("at_time", at_time), ("as_target", target.parse))
    return Call(target, False, "relative_date", "at_time({0}, as_target, {1})", args, names=names)


def without_clock(value: Expr) -> Expr:
    """The expression with casts of text that refuse these words, because every node must get the same result."""

    def stopped(part: Expr) -> Expr | None:
        if not (isinstance(part, Call) and part.name == "cast" and has_dates(part.known_type)):
            return None
        if len(part.args) > 1 or not any(one.is_text for one in part.args[0].known_type.scalar_types):
            return None
        template = f"at_time(None, lambda text: {part.template.replace('{0}', 'text')}, {{0}})"
        names = (*part.names, ("at_time", at_time))
        return replace(part, template=template, args=(without_clock(part.args[0]),), names=names)

    return rewrite(value, stopped)
