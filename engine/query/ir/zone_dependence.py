"""Finds the calls whose result may depend on TimeZone or an output format, and evaluates them with the defaults."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Const, Expr
from exdbsql.engine.query.ir.plan import rewrite, walk
from exdbsql.schema.types.sql_types import TIMESTAMPTZ, SqlType
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.session_zone import in_utc

ZONED_TEST: Final = "zoned_test"
"""The name of a call whose compiled condition reads the zone, whatever the types of its arguments."""
_TIMETZ: Final = "time with time zone"
_CARRYING: Final = frozenset(
    ["row", "record", "domain", "field", "subscript", "slice", "IS NULL", "IS NOT NULL", "num_nulls", "num_nonnulls"]
    + ["cardinality", "trim_array", "width_bucket", "timestamptz_send"]
    + [f"array_{one}" for one in ("length", "lower", "upper", "dims", "ndims", "fill", "position", "positions")]
)
_STYLED: Final = ("date", "timestamp without time zone", TIMESTAMPTZ.name)
_PRINTING: Final = ("cast", "format", "quote_literal", "quote_nullable", "array_to_string", "hstore")


def _reads_zone(call: Call) -> bool:
    if call.name == ZONED_TEST:
        return True
    if call.name in ("timezone", "date_bin", "isfinite", "greatest", "least", "nullif") or call.template == "{0}":
        return False
    if call.template.startswith(("moment_difference(", "trunc_in_zone(")):
        return False
    types = [t for part in (call, *call.args) if part.type is not None for t in part.type.scalar_types]
    if any(t.subtype == TIMESTAMPTZ for t in types):  # Only the text of a range depends on the zone.
        return types[0].is_text or types[0].is_json or (call.name == "cast" and types[-1].is_text)
    names = {t.name for t in types}
    return TIMESTAMPTZ.name in names or ("interval" in names and (types[0].is_text or types[0].is_json))


def _prints_bytes(call: Call) -> bool:
    """Whether the result may depend on `bytea_output`."""
    if call.type is None or call.name in ("md5", "encode", "convert_from"):
        return False
    result = call.type.element or call.type
    kinds = [arg.type.element or arg.type for arg in call.args if arg.type is not None]
    return (result.is_text or result.is_json) and any(kind.name == "bytea" for kind in kinds)


def reads_style(call: Call) -> bool:
    """Whether the result may depend on TimeZone, DateStyle, IntervalStyle or `bytea_output`."""
    types = [t.subtype or t for part in (call, *call.args) if part.type is not None for t in part.type.scalar_types]
    converts_text = any(t.is_text or t.is_json for t in types) and any(t.is_temporal for t in types)
    return converts_text or _reads_zone(call) or _prints_bytes(call)


def reads_date_style(call: Call) -> bool:
    """Whether a built-in call reads or prints a date or a timestamp as DateStyle says. JSON does so only in a range."""
    if call.routine is not None or (result := call.type) is None:
        return False
    args = [arg.type for arg in call.args if arg.type is not None]
    if _has_styled(result):
        parses = call.name == "cast" and (args[0].element or args[0]).is_text
        return parses or call.name.endswith("populate_record")
    if call.name in _PRINTING:
        return ((result.element or result).is_text or call.name == "hstore") and any(map(_has_styled, args))
    ranges = (t for arg in args for t in arg.scalar_types if t.subtype)
    return result.is_json and call.name != "field" and any(map(_has_styled, ranges))


def _has_styled(kind: SqlType) -> bool:
    return any((t.subtype or t).name in _STYLED for t in kind.scalar_types)


def depends_on_zone(value: Expr) -> bool:
    """Whether the expression may give another result in another time zone."""
    return any(isinstance(part, Call) and _reads_zone(part) for part in walk(value))


def has_style_reader(value: Expr) -> bool:
    """Whether a built-in call may give another result under another DateStyle."""
    return any(isinstance(part, Call) and reads_date_style(part) for part in walk(value))


def converts_zone(value: Expr, *, is_index: bool = False) -> bool:
    """Like `depends_on_zone`, without the calls that only compare or carry a timestamptz, or print an interval.

    An IMMUTABLE routine is independent of the zone if it sets its own, or in an index. Only an index may add hours,
    because the result for a check is stored with it, and must not change.
    """
    return any(isinstance(part, Call) and _converts_zone(part, is_index) for part in walk(value))


def _converts_zone(call: Call, is_index: bool) -> bool:
    if call.routine is not None:
        routine = call.routine.routine
        has_own_zone = any(name.lower() == "timezone" for name, _ in routine.settings)
        return _reads_zone(call) and not (routine.volatility == "immutable" and (is_index or has_own_zone))
    if call.name == ZONED_TEST:
        return True
    if is_index and _adds_fixed_length(call):
        return False
    match call:
        case Call(name="to_timestamp", args=(_,)) | Call(name="extract" | "date_part", args=(Const(value="epoch"), _)):
            return False
    names = {(t.subtype or t).name for part in (call, *call.args) if part.type for t in part.type.scalar_types}
    if _TIMETZ in names and call.name in ("+", "cast") and not (call.name == "cast" and TIMESTAMPTZ.name in names):
        return _has_timetz(call) and not any(map(_has_timetz, call.args))  # It gets the offset of the session.
    only_carries = call.name in _CARRYING or names <= {TIMESTAMPTZ.name, "boolean"}
    return TIMESTAMPTZ.name in names and not only_carries and _reads_zone(call)


def _adds_fixed_length(call: Call) -> bool:
    return call.name in ("+", "-") and any(map(_has_fixed_length, call.args))


def _has_fixed_length(value: Expr) -> bool:
    """Whether this is an interval that cannot have months or days, whose length would depend on the zone."""
    match value:
        case Const(value=Interval(months=0, days=0)):
            return True
        case Call(name="*", routine=None):
            return any(map(_has_fixed_length, value.args))
        case Call(name="make_interval", routine=None):
            return all(isinstance(arg, Const) and arg.value == 0 for arg in value.args[:4])
    return False


def _has_timetz(value: Expr) -> bool:
    return value.type is not None and any(one.name == _TIMETZ for one in value.type.scalar_types)


def evaluated_in_utc(value: Expr, also: Callable[[Call], bool] | None = None) -> Expr:
    """The expression with the result that it has in UTC, in every session. `also` selects further calls to wrap."""
    return rewrite(value, partial(_call_in_utc, also))


def _call_in_utc(also: Callable[[Call], bool] | None, call: Expr) -> Expr | None:
    if not isinstance(call, Call) or not (_reads_zone(call) or _prints_bytes(call) or (also and also(call))):
        return None
    variables = [f"operand{i}" for i in range(len(call.args))]
    body, slots = call.template, ""
    for i, variable in enumerate(variables):
        body, slots = body.replace(f"{{{i}}}", variable), f"{slots}, {{{i}}}"
    template = f"in_utc(lambda {', '.join(variables)}: {body}{slots})"
    args = tuple(evaluated_in_utc(arg, also) for arg in call.args)
    return replace(call, template=template, args=args, names=(*call.names, ("in_utc", in_utc)))
