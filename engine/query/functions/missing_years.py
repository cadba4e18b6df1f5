"""Evaluates expressions over ``to_date`` and ``to_timestamp`` that do not need the year that their text lacks.

PostgreSQL takes 1 BC for a missing year, which is out of range here. The year 400 has the same calendar, and takes its
place where the result does not show it, as in ``to_timestamp('16:45', 'HH24:MI')::time``.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call, Const
from exdbsql.engine.query.library.date_templates import template_pieces
from exdbsql.engine.query.library.datetime_reading import MissingYear
from exdbsql.engine.query.runtime.datetimes import unit_name
from exdbsql.schema.types.sql_types import DATE, TEXT, TIME, TIMESTAMP, TIMESTAMPTZ

CONSUMERS: Final = frozenset({"cast", "to_char", "extract", "date_part"})
"""The names of the calls that `tolerating_missing_year` may change."""

_YEAR_LIKE_1_BC: Final = 400
_READERS: Final = ("to_date({0}, {1})", "to_timestamp({0}, {1})")
_YEAR_UNITS: Final = frozenset({"year", "isoyear", "decade", "century", "millennium", "julian", "epoch"})
_YEAR_FIELDS: Final = frozenset(
    {"Y,YYY", "YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I", "CC", "J", "AD", "BC", "A.D.", "B.C."}
)


def tolerating_missing_year(call: Call) -> Call:
    """One call for a consumer, the reading function below it and the casts between them. Other calls are unchanged."""
    if call.name == "cast" and call.type != TIME:
        return call
    place = 1 if call.name in ("extract", "date_part") else 0
    if len(call.args) != (1 if call.name == "cast" else 2):  # a user's function may have such a name
        return call
    operand = Const(TEXT, False, "") if call.name == "cast" else call.args[1 - place]
    body, names, source = call.template.replace(f"{{{1 - place}}}", "operand"), call.names, call.args[place]
    body = body.replace("{1}", "{0}")
    while isinstance(source, Call) and source.name == "cast" and source.type in (DATE, TIMESTAMP, TIMESTAMPTZ):
        body, names, source = body.replace("{0}", source.template), names + source.names, source.args[0]
    if not isinstance(source, Call) or source.template not in _READERS:
        return call
    test = _unit_shows_year if place else _template_shows_year
    consumer = f"lambda moment, operand: {body.replace('{0}', 'moment')}"
    return replace(
        call,
        name="without_year",
        template=f"without_year({consumer}, {source.name}, {test.__name__[1:]}, {{0}}, {{1}}, {{2}})",
        args=(*source.args, operand),
        names=(*names, *source.names, ("without_year", without_year), (test.__name__[1:], test)),
    )


def _unit_shows_year(unit: str) -> bool:
    return unit_name(unit) in _YEAR_UNITS


def _template_shows_year(template: str) -> bool:
    return any(kind == "field" and text.upper() in _YEAR_FIELDS for kind, text, _, _ in template_pieces(template))


def without_year(
    consume: Callable[[Any, str], Any],
    read: Callable[..., Any],
    shows_year: Callable[[str], bool],
    text: str,
    template: str,
    operand: str,
) -> Any:
    try:
        moment = read(text, template)
    except MissingYear:
        if shows_year(operand):
            raise
        moment = read(text, template, _YEAR_LIKE_1_BC)
    return consume(moment, operand)
