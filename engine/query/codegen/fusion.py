"""Replaces two nested calls by one function that gives the same result without the costly value between them.

It also inlines the usual case of a few functions that filters call for each row.
"""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Compare
from exdbsql.engine.query.library.datetime_values import in_zone, period_finder
from exdbsql.engine.query.runtime.arithmetic import round_float
from exdbsql.engine.query.runtime.datetimes import date_trunc
from exdbsql.schema.values.interval_arithmetic import add_multiple
from exdbsql.schema.values.jsonb import MISSING, Jsonb

_NAMES: Final = (("round_float", round_float), ("add_multiple", add_multiple))
_FUSED: Final = {
    "numeric_round({0}, {1})": (0, {"float_to_numeric({0})": "round_float({0}, {1})"}),
    **{
        f"{name}_interval({{0}}, {{1}})": (
            1,
            {
                "({0} * {1})": f"add_multiple({{0}}, {{1}}, {{2}}, {sign})",
                "({1} * {0})": f"add_multiple({{0}}, {{2}}, {{1}}, {sign})",
            },
        )
        for name, sign in (("add", 1), ("subtract", -1))
    },
}
"""By the outer template: the position of the inner call, and the new template for each inner one.

The inner call's arguments take its place among those of the outer call.
"""

_INLINED: Final = {
    f"{case}_case({{0}})": f"({{0}}.{case}() if {{0}}.isascii() else {case}_case({{0}}))" for case in ("upper", "lower")
}


def fused(call: Call) -> Call:
    """A faster call with the same result, or else the same call."""
    if call.template in _INLINED:
        return replace(call, template=_INLINED[call.template])
    match call:
        case Call(template="date_trunc({0}, {1})", args=(unit, Call(args=(zone, value), names=((_, function),)))):
            if function is in_zone:  # constant folding makes the finder once
                names = (("period_finder", period_finder), ("date_trunc", date_trunc))
                template, nullable = "period_finder({0}, {1}, date_trunc)", unit.nullable or zone.nullable
                finder = Call(None, nullable, "date_trunc", template, (unit, zone), names=names)
                return replace(call, template="{0}({1})", args=(finder, value))
    at, templates = _FUSED.get(call.template, (0, {}))
    inner = call.args[at] if templates else None
    if not isinstance(inner, Call) or inner.template not in templates:
        return call
    args = (*call.args[:at], *inner.args, *call.args[at + 1 :])
    return replace(call, template=templates[inner.template], args=args, names=_NAMES)


def fused_equality(test: Compare) -> Call | None:
    """One call for ``document -> key = value``, as ORMs filter documents, or None for another comparison."""
    match test:
        case Compare(op="==", left=Call(template="jsonb_get({0}, {1})", args=(document, key)), right=value):
            if key.known_type.is_text:
                args, names = (document, key, value), (("member_equals", _member_equals),)
                return Call(test.type, True, "=", "member_equals({0}, {1}, {2})", args, names=names)
    return None


def _member_equals(document: Jsonb, key: str, value: Jsonb) -> bool | None:
    node = document.member(key)
    if type(node) is str:
        return bool(node == value.root)
    return None if node is MISSING else Jsonb.of_root(node) == value
