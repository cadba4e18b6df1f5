"""The casts between numbers, strings, truth values, dates and documents.

Any type also converts to and from a string through its text form. As in PostgreSQL, those conversions are not listed.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import permutations
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.library.jsonb_reading import jsonb_to_scalar
from exdbsql.engine.query.runtime.arithmetic import float_to_real, numeric_to_int
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BPCHAR,
    DATE,
    DOUBLE,
    INTEGER,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    VARCHAR,
    SqlType,
)
from exdbsql.schema.values.interval_arithmetic import interval_to_time, time_to_interval

NUMBER_LADDER: Final = (SMALLINT, INTEGER, BIGINT, NUMERIC, REAL, DOUBLE)
"""A number converts implicitly to the types that follow its own."""
STRINGS: Final = (TEXT, VARCHAR, BPCHAR)

_IMPLICIT, _ASSIGNMENT, _EXPLICIT = CastContext


def _number_template(source: SqlType, target: SqlType) -> str:
    if target.is_integer:
        return "{0}" if source.is_integer else "float_to_int({0})" if source.is_float else "numeric_to_int({0})"
    if target == NUMERIC:
        return "Decimal({0})" if source.is_integer else f"{'real' if source == REAL else 'float'}_to_numeric({{0}})"
    if target == REAL:
        return "float_to_real({0})"
    return "float({0})" if source.is_integer else "{0}" if source == REAL else "numeric_to_float({0})"


def _numbers() -> Iterator[Cast]:
    for (low, source), (high, target) in permutations(enumerate(NUMBER_LADDER), 2):
        context = _IMPLICIT if low < high else _ASSIGNMENT
        yield Cast(source, target, context, _number_template(source, target), target.is_integer and low > high)
    yield Cast(INTEGER, BOOLEAN, _EXPLICIT, "({0} != 0)")
    yield Cast(BOOLEAN, INTEGER, _EXPLICIT, "int({0})")


def _strings() -> Iterator[Cast]:
    for source, target in permutations(STRINGS, 2):
        yield Cast(source, target, _IMPLICIT)
    for target in STRINGS:
        yield Cast(BOOLEAN, target, _ASSIGNMENT, "('true' if {0} else 'false')")


def _moments() -> Iterator[Cast]:
    yield Cast(DATE, TIMESTAMP, _IMPLICIT, "date_to_timestamp({0})")
    yield Cast(DATE, TIMESTAMPTZ, _IMPLICIT, "date_to_timestamptz({0})")
    yield Cast(TIMESTAMP, DATE, _ASSIGNMENT, "{0}.date()")
    yield Cast(TIMESTAMP, TIME, _ASSIGNMENT, "time_part({0})")
    yield Cast(TIMESTAMP, TIMESTAMPTZ, _IMPLICIT, "with_zone({0})")
    yield Cast(TIMESTAMPTZ, DATE, _ASSIGNMENT, "local_date({0})")
    yield Cast(TIMESTAMPTZ, TIME, _ASSIGNMENT, "time_part({0})")
    yield Cast(TIMESTAMPTZ, TIMESTAMP, _ASSIGNMENT, "without_zone({0})")
    yield Cast.by(TIME, INTERVAL, _IMPLICIT, "time_to_interval", time_to_interval)
    yield Cast.by(INTERVAL, TIME, _ASSIGNMENT, "interval_to_time", interval_to_time)


def _from_jsonb(target: SqlType, convert: Callable[[Any], Any], value: Any) -> Any:
    return convert(jsonb_to_scalar(value, target.name))


def _documents() -> Iterator[Cast]:
    yield Cast.by(JSONB, JSON, _ASSIGNMENT, "str", str)
    yield Cast.by(JSON, JSONB, _ASSIGNMENT, "parse_jsonb", JSONB.parse)
    converters: dict[SqlType, Callable[[Any], Any]] = {DOUBLE: float, REAL: float_to_real}
    for target in (BOOLEAN, *NUMBER_LADDER):
        convert = numeric_to_int if target.is_integer else converters.get(target, lambda value: value)
        function = partial(_from_jsonb, target, convert)
        function.__module__ = __name__  # `gives_the_same` trusts only our own functions.
        cast = Cast.by(JSONB, target, _EXPLICIT, f"jsonb_to_{target.name.split()[0]}", function)
        yield cast._replace(checked=target.is_integer)


MODULE: Final = Module(casts=(*_numbers(), *_strings(), *_moments(), *_documents()))
