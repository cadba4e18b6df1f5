"""Signatures of the functions and operators of dates, times and intervals."""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.functions.signatures import Function, FunctionList, calling
from exdbsql.engine.query.library import datetime_values as d
from exdbsql.engine.query.library import series
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    DATE,
    DOUBLE,
    INTEGER,
    INTERVAL,
    NUMERIC,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
)
from exdbsql.schema.values import interval_arithmetic as arithmetic

FUNCTIONS: Final = FunctionList()
OPERATORS: Final = FunctionList()
_add = FUNCTIONS.add
_operator = OPERATORS.add
_MOMENTS: Final = (TIMESTAMP, TIMESTAMPTZ)


OPERATORS.append(Function("+", (INTERVAL, INTERVAL), INTERVAL, "({0} + {1})"))
OPERATORS.append(Function("-", (INTERVAL, INTERVAL), INTERVAL, "({0} - {1})"))
OPERATORS.append(Function("*", (INTERVAL, DOUBLE), INTERVAL, "({0} * {1})"))
OPERATORS.append(Function("*", (DOUBLE, INTERVAL), INTERVAL, "({1} * {0})"))
OPERATORS.append(Function("/", (INTERVAL, DOUBLE), INTERVAL, "({0} / {1})"))
for _start, _result in ((DATE, TIMESTAMP), (TIMESTAMP, TIMESTAMP), (TIMESTAMPTZ, TIMESTAMPTZ)):
    _operator("+", (_start, INTERVAL), _result, arithmetic.add_interval)
    _operator("-", (_start, INTERVAL), _result, arithmetic.subtract_interval)
    _operator("+", (INTERVAL, _start), _result, arithmetic.add_interval, passing="{1}, {0}")
_operator("+", (TIME, INTERVAL), TIME, arithmetic.add_interval_to_time)
_operator("+", (INTERVAL, TIME), TIME, arithmetic.add_interval_to_time, passing="{1}, {0}")
_operator("-", (TIME, INTERVAL), TIME, arithmetic.subtract_interval_from_time)
_operator("-", (TIME, TIME), INTERVAL, arithmetic.time_difference)
for _t in _MOMENTS:
    _operator("-", (_t, _t), INTERVAL, arithmetic.moment_difference)
_operator("+", (DATE, TIME), TIMESTAMP, d.date_plus_time)
_operator("+", (TIME, DATE), TIMESTAMP, d.date_plus_time, passing="{1}, {0}")

_EXTRACT: Final = calling("extract", (TEXT, INTERVAL), NUMERIC, d.interval_part)
FUNCTIONS.append(_EXTRACT)
FUNCTIONS.append(replace(_EXTRACT, name="date_part", result=DOUBLE, template=f"float({_EXTRACT.template})"))
_add("date_trunc", (TEXT, INTERVAL), INTERVAL, d.trunc_interval)
_add("date_trunc", (TEXT, TIMESTAMPTZ, TEXT), TIMESTAMPTZ, d.trunc_in_zone)
for _t in _MOMENTS:
    _add("age", (_t, _t), INTERVAL, arithmetic.age)
    _add("date_bin", (INTERVAL, _t, _t), _t, d.date_bin)
for _name in ("justify_hours", "justify_days", "justify_interval"):
    _add(_name, (INTERVAL,), INTERVAL, getattr(arithmetic, _name))
for _n in range(7):
    _add("make_interval", (INTEGER,) * _n, INTERVAL, d.make_interval)
_add("make_interval", (*(INTEGER,) * 6, DOUBLE), INTERVAL, d.make_interval)
_add("make_time", (INTEGER, INTEGER, DOUBLE), TIME, d.make_time)
_add("make_timestamp", (*(INTEGER,) * 5, DOUBLE), TIMESTAMP, d.make_timestamp)
_add("make_timestamptz", (*(INTEGER,) * 5, DOUBLE), TIMESTAMPTZ, d.make_timestamptz)
_add("make_timestamptz", (*(INTEGER,) * 5, DOUBLE, TEXT), TIMESTAMPTZ, d.make_timestamptz)
_add("to_timestamp", (DOUBLE,), TIMESTAMPTZ, d.to_timestamp)
_add("timezone", (TEXT, TIMESTAMP), TIMESTAMPTZ, d.at_zone)
_add("timezone", (TEXT, TIMESTAMPTZ), TIMESTAMP, d.in_zone)
_add("timezone", (INTERVAL, TIMESTAMP), TIMESTAMPTZ, d.at_offset)
_add("timezone", (INTERVAL, TIMESTAMPTZ), TIMESTAMP, d.at_offset)
_add("clock_timestamp", (), TIMESTAMPTZ, d.clock_now, volatility="volatile")
_add("timeofday", (), TEXT, d.time_of_day, volatility="volatile")
for _t in (DATE, TIMESTAMP, TIMESTAMPTZ, INTERVAL):
    _add("isfinite", (_t,), BOOLEAN, d.is_finite)
for _t in (TIMESTAMP, TIMESTAMPTZ, TIME):
    _add("overlaps", (_t,) * 4, BOOLEAN, d.overlaps, strict=False, nullable=True)

for _t in (INTEGER, BIGINT):
    FUNCTIONS.add_set("generate_series", (_t, _t), _t, series.series_of_numbers)
    FUNCTIONS.add_set("generate_series", (_t, _t, _t), _t, series.series_of_numbers)
FUNCTIONS.add_set("generate_series", (NUMERIC, NUMERIC), NUMERIC, series.series_of_numerics)
FUNCTIONS.add_set("generate_series", (NUMERIC,) * 3, NUMERIC, series.series_of_numerics)
for _t in (TIMESTAMPTZ, TIMESTAMP):  # dates become the first
    FUNCTIONS.add_set("generate_series", (_t, _t, INTERVAL), _t, series.series_of_timestamps)
