"""The constants ``'now'``, ``'today'``, ``'tomorrow'`` and ``'yesterday'`` as dates and times.

The last three may have a time of day. They become expressions over the clock, so a cached plan stays correct.
`lexical` leaves them in the statement's shape.
"""

import re
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.schema.types.sql_types import DATE, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType
from exdbsql.schema.versioning.overrides import overridable

_DAYS_AHEAD: Final = {"today": 0, "tomorrow": 1, "yesterday": -1}
_RELATIVE: Final = re.compile(
    r"now|(?P<before>\d\d?:[\d:.]+ )?(?P<day>today|tomorrow|yesterday)(?P<after> \d\d?:[\w:.+/ -]{1,60})?",
    re.IGNORECASE | re.ASCII,
)
is_relative: Final = _RELATIVE.fullmatch
"""Matches the strings that are never lifted, because as dates they depend on the clock."""


def is_relative_constant(expr: Expr) -> bool:
    """Whether `expr` is one of these constants."""
    return isinstance(expr, Const) and isinstance(expr.value, str) and is_relative(expr.value) is not None


@overridable
def relative_date(expr: Expr, target: SqlType) -> Expr | None:
    """The value of `expr` as a `target`, if it is one of these constants; else None."""
    if not isinstance(expr, Const) or not isinstance(expr.value, str):
        return None
    found, target = is_relative(expr.value), target.unconstrained
    if found is None or target.definition is None or target.definition.layout[0] != "D":
        return None
    if found["day"] and target not in (DATE, TIMESTAMP, TIMESTAMPTZ):
        return None
    word, clock = expr.value.lower(), Clock(TIMESTAMPTZ, False)
    value = (
        f"date_plus_days(without_zone({{0}}).date(), {_DAYS_AHEAD[found['day'].lower()]})" if found["day"] else "{0}"
    )
    if not (found["before"] or found["after"]):
        return Call(target, False, word, f"as_target({value})", (clock,), names=(("as_target", target.coerce),))
    time_of_day = Const(TEXT, False, f" {found['before'] or ''}{found['after'] or ''}")
    names = (("as_target", target.parse),)
    return Call(
        target,
        False,
        found["day"].lower(),
        f"as_target({value}.isoformat() + {{1}})",
        (clock, time_of_day),
        names=names,
    )
