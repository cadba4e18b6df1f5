"""The basic functions on numbers, strings, dates and sequences.

Each entry has argument types, a result type and a Python template. If one Python expression is not enough, the template
calls a function of `runtime`. `signatures` describes overload resolution, in which earlier entries are preferred.
"""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTEA,
    DATE,
    DOUBLE,
    INTEGER,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
)

VERSION_TEXT: Final = "PostgreSQL 15.0 (the dialect of exdbsql)"
"""What version() gives: programs read the number, to know what they may ask for."""


def _numbers() -> Iterator[Function]:
    for t in (SMALLINT, INTEGER, BIGINT):
        yield Function("abs", (t,), t, "abs({0})", checked=True)
    for t in (NUMERIC, DOUBLE, REAL):
        yield Function("abs", (t,), t, "abs({0})")
    for name in ("round", "floor", "ceil", "trunc"):
        long = {"trunc": "truncate"}.get(name, name)
        yield Function(name, (DOUBLE,), DOUBLE, f"float_{long}({{0}})")
        yield Function(name, (NUMERIC,), NUMERIC, f"numeric_{long}({{0}})")
    yield Function("round", (NUMERIC, INTEGER), NUMERIC, "numeric_round({0}, {1})")
    yield Function("trunc", (NUMERIC, INTEGER), NUMERIC, "numeric_truncate({0}, {1})")
    yield Function("sign", (DOUBLE,), DOUBLE, "float_sign({0})")
    yield Function("sign", (NUMERIC,), NUMERIC, "numeric_sign({0})")
    yield Function("sqrt", (DOUBLE,), DOUBLE, "square_root({0})")
    yield Function("sqrt", (NUMERIC,), NUMERIC, "numeric_square_root({0})")
    yield Function("power", (DOUBLE, DOUBLE), DOUBLE, "power({0}, {1})")
    yield Function("exp", (DOUBLE,), DOUBLE, "exponential({0})")
    yield Function("ln", (DOUBLE,), DOUBLE, "logarithm({0})")
    yield Function("log", (DOUBLE,), DOUBLE, "logarithm10({0})")
    yield Function("pi", (), DOUBLE, "math.pi")
    for t in (INTEGER, BIGINT):
        yield Function("gcd", (t, t), t, "math.gcd({0}, {1})", checked=True)


def _texts() -> Iterator[Function]:
    yield Function("length", (TEXT,), INTEGER, "len({0})")
    yield Function("length", (BYTEA,), INTEGER, "len({0})")
    yield Function("octet_length", (TEXT,), INTEGER, "len({0}.encode())")
    yield Function("octet_length", (BYTEA,), INTEGER, "len({0})")
    yield Function("upper", (TEXT,), TEXT, "upper_case({0})")
    yield Function("lower", (TEXT,), TEXT, "lower_case({0})")
    yield Function("initcap", (TEXT,), TEXT, "initcap({0})")
    yield Function("reverse", (TEXT,), TEXT, "{0}[::-1]")
    yield Function("repeat", (TEXT, INTEGER), TEXT, "repeat({0}, {1})")
    yield Function("replace", (TEXT, TEXT, TEXT), TEXT, "replace({0}, {1}, {2})")
    yield Function("translate", (TEXT, TEXT, TEXT), TEXT, "translate({0}, {1}, {2})")
    yield Function("split_part", (TEXT, TEXT, INTEGER), TEXT, "split_part({0}, {1}, {2})")
    yield Function("left", (TEXT, INTEGER), TEXT, "left_part({0}, {1})")
    yield Function("right", (TEXT, INTEGER), TEXT, "right_part({0}, {1})")
    for side in ("left", "right"):
        yield Function(f"{side[0]}pad", (TEXT, INTEGER), TEXT, f"pad_{side}({{0}}, {{1}})")
        yield Function(f"{side[0]}pad", (TEXT, INTEGER, TEXT), TEXT, f"pad_{side}({{0}}, {{1}}, {{2}})")
    for name, method in (("btrim", "strip"), ("ltrim", "lstrip"), ("rtrim", "rstrip")):
        yield Function(name, (TEXT,), TEXT, f"{{0}}.{method}(' ')")
        yield Function(name, (TEXT, TEXT), TEXT, f"trimmed({{0}}, {{1}}, {name != 'rtrim'}, {name != 'ltrim'})")
    yield Function("substring", (TEXT, INTEGER), TEXT, "substring({0}, {1})")
    yield Function("substring", (TEXT, INTEGER, INTEGER), TEXT, "substring({0}, {1}, {2})")
    yield Function("strpos", (TEXT, TEXT), INTEGER, "({0}.find({1}) + 1)")
    yield Function("starts_with", (TEXT, TEXT), BOOLEAN, "{0}.startswith({1})")
    yield Function("overlay", (TEXT, TEXT, INTEGER), TEXT, "overlay({0}, {1}, {2})")
    yield Function("overlay", (TEXT, TEXT, INTEGER, INTEGER), TEXT, "overlay({0}, {1}, {2}, {3})")
    yield Function("ascii", (TEXT,), INTEGER, "ascii_code({0})")
    yield Function("chr", (INTEGER,), TEXT, "character({0})")
    yield Function("md5", (TEXT,), TEXT, "md5_hex({0})")
    yield Function("table_digest", (TEXT,), TEXT, "table_digest(txn, {0})", volatility="stable")


def _session() -> Iterator[Function]:
    yield Function("version", (), TEXT, repr(VERSION_TEXT), volatility="stable")
    yield Function("nextval", (TEXT,), BIGINT, "txn.sequences.next({0})", volatility="volatile")
    yield Function("currval", (TEXT,), BIGINT, "txn.sequences.current({0})")
    yield Function("lastval", (), BIGINT, "txn.sequences.last()")
    yield Function("setval", (TEXT, BIGINT), BIGINT, "txn.sequences.set({0}, {1})", volatility="volatile")
    yield Function("setval", (TEXT, BIGINT, BOOLEAN), BIGINT, "txn.sequences.set({0}, {1}, {2})", volatility="volatile")


def _moments() -> Iterator[Function]:
    for t in (DATE, TIME, TIMESTAMP, TIMESTAMPTZ):
        yield Function("extract", (TEXT, t), NUMERIC, "date_part({0}, {1})", nullable=t != TIME)
        moment = "date_to_timestamp({1})" if t == DATE else "{1}"
        yield Function("date_part", (TEXT, t), DOUBLE, f"float_date_part({{0}}, {moment})", nullable=t != TIME)
    yield Function("date_trunc", (TEXT, TIMESTAMP), TIMESTAMP, "date_trunc({0}, {1})")
    yield Function("date_trunc", (TEXT, TIMESTAMPTZ), TIMESTAMPTZ, "date_trunc({0}, {1})")
    yield Function("make_date", (INTEGER, INTEGER, INTEGER), DATE, "make_date({0}, {1}, {2})")


FUNCTIONS: Final = [*_numbers(), *_texts(), *_session(), *_moments()]
