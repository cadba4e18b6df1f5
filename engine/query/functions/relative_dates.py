"""The constants ``'now'``, ``'today'``, ``'tomorrow'`` and ``'yesterday'`` as dates and times.

They become expressions over the clock, so a cached plan stays correct. `lexical` leaves them in the statement's shape.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.types.sql_types import DATE, TIME, TIMESTAMP, TIMESTAMPTZ, SqlType

RELATIVE_DATES: Final = {"now": 0, "today": 0, "tomorrow": 1, "yesterday": -1}
"""Strings that are never lifted, because as dates they depend on the clock; with their distance from today in days."""


def relative_date(expr: Expr, target: SqlType) -> Expr | None:
    """The value of `expr` as a `target`, if it is one of these constants; else None."""
    if not isinstance(expr, Const) or not isinstance(expr.value, str) or uses_old_rules():
        return None
    word, target = expr.value.lower(), target.unconstrained
    if word not in RELATIVE_DATES or not (target in (DATE, TIMESTAMP, TIMESTAMPTZ) or (target, word) == (TIME, "now")):
        return None
    value = "{0}" if word == "now" else f"date_plus_days(without_zone({{0}}).date(), {RELATIVE_DATES[word]})"
    clock = Clock(TIMESTAMPTZ, False)
    return Call(target, False, word, f"as_target({value})", (clock,), names=(("as_target", target.coerce),))
