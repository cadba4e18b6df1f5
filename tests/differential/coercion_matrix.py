"""Statements that combine every pair of types with every operator in every form, and their comparison with PostgreSQL."""

import math
import re
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from itertools import product
from typing import NamedTuple
from uuid import UUID

import exdbsql


class Type(NamedTuple):
    sql: str
    family: str
    texts: list
    parameters: tuple = ()


MIDNIGHT, MORNING = datetime.fromisoformat("2025-05-01"), datetime.fromisoformat("2025-05-01 09:30")
MOMENTS = ["2025-05-01", "2025-05-01 09:30", "2025-05-03"]
WORDS = ["NO", "NO ", "SWE", "", "n%", "%O", "O$"]
TYPES = {
    "int2": Type("smallint", "number", ["2", "5", "-3"]),
    "int4": Type("integer", "number", ["2", "16777217", "-3"], (2, 16777217)),
    "int8": Type("bigint", "number", ["2", "9007199254740993", "5"], (9007199254740993, 5)),
    "numeric": Type("numeric", "number", ["4.7", "2", "19.990000000000000001", "NaN"], (Decimal("4.7"), Decimal(2))),
    "price": Type("numeric(8,2)", "number", ["19.99", "4.7", "2"], (Decimal("19.99"), Decimal("NaN"))),
    "real": Type("real", "number", ["4.7", "2", "16777216", "NaN", "Infinity"], (4.7, math.nan, 2.0)),
    "float8": Type("float8", "number", ["19.99", "9007199254740992", "4.7", "2", "NaN", "-Infinity"], (19.99, 2.0**53)),
    "text": Type("text", "text", WORDS, ("NO", "NO ", "%O")),
    "varchar": Type("varchar(5)", "text", WORDS),
    "char3": Type("char(3)", "text", WORDS),
    "char5": Type("char(5)", "text", WORDS),
    "date": Type("date", "moment", ["2025-05-01", "2025-05-02"], (date(2025, 5, 1), date(2025, 5, 2))),
    "timestamp": Type("timestamp", "moment", MOMENTS, (MIDNIGHT, MORNING)),
    "timestamp3": Type("timestamp(3)", "moment", MOMENTS),
    "timestamptz": Type(
        "timestamptz", "moment", MOMENTS, (MIDNIGHT.replace(tzinfo=UTC), datetime.fromisoformat("2025-05-01 11:30+02"))
    ),
    "time": Type("time", "time", ["09:30", "00:00"], (time(9, 30), time(1))),
    "interval": Type("interval", "time", ["09:30", "1 day", "25:00"], (timedelta(hours=9.5), timedelta(1))),
    "boolean": Type("boolean", "boolean", ["true", "false"], (True, False)),
    "bytea": Type("bytea", "bytea", ["NO", "SWE"], (b"NO", b"")),
    "uuid": Type("uuid", "uuid", [str(UUID(int=1)), str(UUID(int=2))], (UUID(int=1), UUID(int=3))),
    "jsonb": Type("jsonb", "jsonb", ['["NO", 2]', '["NO", 2.5]', "[]"]),
    "mood": Type("mood", "enum", ["sad", "glad"]),
    "integers": Type("integer[]", "integers", ["{2,70000}", "{}", "{2,NULL}"], ([2, 70000], [70000])),
    "chars": Type("char(3)[]", "chars", ["{NO}", "{NO,SWE}"]),
}
COMPARISONS = ["=", "<>", "<", "<=", ">", ">="]
PATTERNS = ["LIKE", "NOT LIKE", "ILIKE", "NOT ILIKE", "~", "!~", "~*", "!~*"]
ARITHMETIC = ["+", "-", "*", "/", "%", "||"]


def setup():
    """Two tables for each type, with the same rows. The one named indexed_* has an index."""
    yield "CREATE TYPE mood AS ENUM ('sad', 'glad')"
    for name, kind in TYPES.items():
        rows = ", ".join(f"({i}, '{text}')" for i, text in enumerate(kind.texts, 1))
        for table in (f"plain_{name}", f"indexed_{name}"):
            yield f"CREATE TABLE {table} (id integer PRIMARY KEY, v {kind.sql})"
            yield f"INSERT INTO {table} VALUES {rows}, (0, NULL)"
        yield f"CREATE INDEX ON indexed_{name} (v)"


def statements(left, right):
    """Pairs of a statement and its parameters."""
    kind = TYPES[right]
    a, b = f"plain_{left} a", f"plain_{right} b"
    related = TYPES[left].family == kind.family
    for op in ARITHMETIC:
        yield f"SELECT a.id, b.id, {shown(f'a.v {op} b.v')} FROM {a}, {b}", ()
        for value, parameters in operands(kind, related):
            yield f"SELECT id, (v {op} {value})::text FROM {a}", parameters
            if related or parameters:
                yield f"SELECT id, ({value} {op} v)::text FROM {a}", parameters
    for op in ("UNION", "UNION ALL", "INTERSECT", "EXCEPT") if related else ("UNION",):
        yield (
            f"SELECT v::text FROM (SELECT v FROM {a} {op} SELECT v FROM {b}) s".replace("v::text", canonical(kind)),
            (),
        )
    if not related:
        for condition in ("a.v = b.v", "a.v < ANY (ARRAY[b.v])", f"a.v IN (SELECT v FROM {b})"):
            yield f"SELECT a.id, b.id FROM {a}, {b} WHERE {condition}", ()
        for value in kind.parameters[:1]:
            yield f"SELECT id FROM {a} WHERE v < ?", (value,)
        return
    for value in (
        "coalesce(a.v, b.v)",
        "nullif(a.v, b.v)",
        "greatest(a.v, b.v)",
        "CASE WHEN a.id > 1 THEN a.v ELSE b.v END",
    ):
        yield f"SELECT x, y, {canonical(kind)} FROM (SELECT a.id x, b.id y, {value} v FROM {a}, {b}) s", ()
    for value in kind.parameters:
        yield f"SELECT id, coalesce(v, ?)::text, nullif(v, ?)::text FROM {a}", (value, value)
    yield (
        f"SELECT a.id, b.id, CASE a.v WHEN b.v THEN 1 ELSE 0 END, a.v IN (b.v, NULL), (a.v, 1) < (b.v, 2) FROM {a}, {b}",
        (),
    )
    yield f"SELECT id, {shown(f'v::{kind.sql}')} FROM {a} WHERE id = 1", ()
    for tables in ("plain", "indexed"):
        yield from filters(f"{tables}_{left} a", f"{tables}_{right} b", kind)
    if left == right:
        for value in (
            "to_jsonb(v)",
            "to_json(a)",
            "concat(v, '|')",
            "format('%s|', v)",
            "ARRAY[v]",
            "array_to_string(ARRAY[v], '')",
        ):
            yield f"SELECT id, ({value})::text FROM {a} WHERE id = 1", ()
        if kind.family == "number":
            yield f"SELECT sum(v)::float8 FROM {a} WHERE id < 4", ()
            yield f"SELECT id, sum(v) OVER (ORDER BY id) FROM {a}", ()
        if kind.family in ("number", "text", "moment"):
            yield f"SELECT v FROM {a}", ()
            yield f"SELECT min(v), max(v), json_agg(v)::text FROM {a} WHERE id = 1", ()
            yield from (("SELECT ?", (value,)) for value in kind.parameters)


def shown(value):
    return f"({value})::text, pg_typeof({value})::text"


def canonical(kind):
    """The column v in a form that does not depend on which of several equal values was kept."""
    return {"number": "v", "text": "rtrim(v)"}.get(kind.family, "v::text")


def operands(kind, related=True):
    """Literals and parameters of a type. Texts that differ only in a literal share a cached plan."""
    if related:
        for text in kind.texts[:2]:
            yield f"'{text}'::{kind.sql}", ()
            yield f"'{text}'", ()
            if kind.family == "number":
                yield text, ()
    for value in kind.parameters if related else kind.parameters[:1]:
        yield "?", (value,)


def filters(a, b, kind):
    where = f"SELECT id FROM {a} WHERE"
    query = f"SELECT v FROM {b} WHERE id IN (1, 2)"
    is_scalar = not kind.sql.endswith("[]")
    operators = COMPARISONS + (PATTERNS if kind.family == "text" else [])
    for op in [*operators, "IS DISTINCT FROM", "IS NOT DISTINCT FROM"]:
        yield f"SELECT a.id, b.id FROM {a} JOIN {b} ON a.v {op} b.v", ()
        yield f"{where} NOT v {op} (SELECT v FROM {b} WHERE id = 1)", ()
        for value, parameters in operands(kind):
            yield f"{where} v {op} {value}", parameters
    for op, quantifier in product(operators, ("ANY", "ALL")):
        yield f"{where} v {op} {quantifier} ({query})", ()
        if is_scalar:
            yield f"{where} v {op} {quantifier} (ARRAY({query}))", ()
            if kind.parameters:
                yield f"{where} NOT v {op} {quantifier} (?)", (list(kind.parameters),)
    yield f"SELECT a.id, b.id FROM {a} FULL JOIN {b} USING (v)", ()
    yield f"SELECT a.id, b.id, {canonical(kind)} FROM {a} JOIN {b} USING (v)", ()
    for negation in ("", "NOT"):
        yield f"{where} v {negation} IN ({query})", ()
        yield f"{where} v {negation} IN (SELECT v FROM {b} ORDER BY id LIMIT 3)", ()
        yield f"{where} v {negation} IN ({query} AND b.id <= a.id)", ()
        yield f"{where} (v, id) {negation} IN (SELECT v, id FROM {b})", ()
        yield f"{where} {negation} EXISTS (SELECT 1 FROM {b} WHERE b.v = a.v)", ()
        for value, parameters in operands(kind):
            yield f"{where} v {negation} IN ({value})", parameters
            yield f"{where} v {negation} IN ({value}, {value})", parameters * 2
            yield f"{where} v {negation} BETWEEN {value} AND {value}", parameters * 2


def outcome(connection, errors, sql, parameters):
    """The sorted rows, or the SQLSTATE."""
    try:
        rows = connection.execute(sql, parameters or None).fetchall()
    except errors as error:
        return error.sqlstate
    return sorted([tuple(map(described, row)) for row in rows])


def described(value):
    if isinstance(value, Decimal):
        return f"numeric {value.normalize()}"
    return str(value) if isinstance(value, datetime) else repr(value)


def differences(ours, theirs, cases):
    """A line for each case in which the first or the repeated execution differs from PostgreSQL."""
    for sql, parameters in cases:
        text = sql.replace("%", "%%").replace("?", "%s") if parameters else sql
        expected = outcome(theirs, theirs.Error, text, parameters)
        for _ in range(1 if isinstance(expected, str) else 3):
            found = outcome(ours, exdbsql.Error, sql, parameters)
            if not agrees(found, expected, sql, parameters):
                if isinstance(found, list) and isinstance(expected, list):
                    found, expected = [r for r in found if r not in expected], [r for r in expected if r not in found]
                yield f"{sql} {parameters}: {str(found)[:90]}, PostgreSQL {str(expected)[:90]}"
                break


def is_extension(sql, parameters):
    """Whether exdbsql may accept a statement whose types PostgreSQL refuses."""
    if parameters:  # a parameter whose own type has no operator takes the type of its context
        return True
    types = set(re.findall(r"(?:plain|indexed)_(\w+)", sql))
    if types == {"time", "interval"} or (types == {"time"} and " + " in sql):  # a time is read as an interval
        return True
    return "||" in sql and {TYPES[name].family for name in types} == {"text", "integers"}  # the array becomes text


def agrees(found, expected, sql, parameters):
    if found == "XX000":
        return False
    if isinstance(expected, str):
        return isinstance(found, str) or (expected.startswith("42") and is_extension(sql, parameters))
    if found == "22008":  # dates are limited to the years 1 to 9999
        return re.search(r"\d{5}-\d\d-\d\d| BC", str(expected)) is not None
    return found == expected
