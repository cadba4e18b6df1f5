"""The column types of programs. Each maps a number to the text of a value, so that equal numbers give equal values."""

from datetime import date, timedelta


def _day(n):
    return date(2024, 2, 25) + timedelta(n)


def _words(n):
    return ["", "it's", "Zürich", "a\\b", 'x,"y"', "long " * 30][n] if n < 6 else str(n)


INTEGERS = ("integer", "bigint", "smallint")
NUMBERS = (*INTEGERS, "numeric", "numeric(10,2)")
STRINGS = ("text", "character varying(200)", "character(8)")
TYPES = {
    **dict.fromkeys(INTEGERS, str),
    "numeric": lambda n: f"{n}.5",
    "numeric(10,2)": lambda n: f"{n}.25",
    "double precision": lambda n: "NaN" if n == 11 else f"{n}.125",
    "real": lambda n: f"{n}.5",
    "text": _words,
    "character varying(200)": lambda n: f"{n:03}",
    "character(8)": str,
    "boolean": lambda n: "tf"[n % 2],
    "date": lambda n: f"{_day(n)}",
    "timestamp without time zone": lambda n: f"{_day(n)} 23:30:00.5",
    "timestamp with time zone": lambda n: f"{_day(n)} 01:00+02",
    "time without time zone": lambda n: f"{n % 24}:{n % 59}",
    "interval": lambda n: f"{n} days {n % 5} hours",
    "uuid": lambda n: f"{n:032x}",
    "bytea": lambda n: f"\\x{n:06x}",
    "jsonb": lambda n: f'{{"n": {n}, "tags": ["a", null]}}' if n % 3 else f"[{n}]",
    "integer[]": lambda n: f"{{{n},{n % 3}}}" if n else "{}",
    "text[]": lambda n: "[0:2]=" * (n % 12 == 7) + f'{{{n},NULL,"a b"}}',
    "inet": lambda n: f"10.0.{n // 256 % 256}.{n % 256}",
    "int4range": lambda n: f"[{n},{n + 2})",
    "tsvector": lambda n: f"w{n}:1 all:2",
    "mood": lambda n: ("sad", "fine", "glad")[n % 3],
    "amount": str,
    "pair": lambda n: f"({n},p{n})",
}
DEFINITIONS = (
    "CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad')",
    "CREATE DOMAIN amount AS integer CHECK (VALUE >= 0)",
    "CREATE TYPE pair AS (n integer, label text)",
)
FAMILIES = (
    (*NUMBERS, "double precision", "real", "amount"),
    STRINGS,
    ("date", "timestamp without time zone", "timestamp with time zone"),
    ("integer[]", "text[]"),
)
"""The types of a family can be cast to each other."""


def text(type_name, n):
    return TYPES.get(type_name, str)(n)


def literal(type_name, n):
    if n is None:
        return "NULL"
    value = text(type_name, n)
    return value if type_name in NUMBERS else "'" + value.replace("'", "''") + "'"
