"""Enum members as parameters, other drivers' placeholders, and `plain_values`."""

import asyncio
import enum
import json
from datetime import date, timedelta
from decimal import Decimal

import pytest

import exdbsql


@pytest.mark.parametrize(
    ("base", "value"),
    [*[(enum.Enum, v) for v in ("red", 1, 2**70, None, date(2024, 1, 1))], (enum.IntEnum, 1), (enum.StrEnum, "red")],
)
def test_an_enum_member_stands_for_its_value(con, base, value):
    member = base("Choice", {"MEMBER": value}).MEMBER
    con.executemany("INSERT INTO t (id, name) VALUES (?, ?)", [(1, member)])
    same, name = con.execute("SELECT ?, name FROM t", (member,)).fetchone()
    assert (same, name) == (value, value and str(value))
    assert not isinstance(same, enum.Enum)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT %s",
        "SELECT %s::int",
        "INSERT INTO t VALUES (%s, %s)",
        "SELECT 1 LIMIT %s",
        "SELECT 1 OFFSET %s",
        "SELECT * FROM t WHERE id IN %s",
        "DELETE FROM t WHERE name LIKE %s",
        "DELETE FROM t WHERE id BETWEEN %s AND 2",
        "UPDATE t SET name=%s",
    ],
)
def test_format_placeholders_get_a_hint(database, sql):
    for written, wanted in (("%s", "?"), ("%(name)s", ":name")):
        with pytest.raises(exdbsql.ProgrammingError) as caught, database.connect() as con:
            con.execute(sql.replace("%s", written), (1,))
        assert caught.value.hint == f"write the placeholder as {wanted} instead of {written}"
        assert caught.value.position == sql.index("%")


def test_the_remainder_operator_is_no_placeholder(con):
    assert con.execute("SELECT _a %s, 7%(s)s, '%s' FROM (VALUES (5, 3)) v(_a, s)").fetchall() == [(2, 1, "%s")]


def test_plain_values_can_be_serialized(con):
    con.plain_values = True
    con.execute("CREATE TYPE mood AS ENUM ('ok')")
    sql = """SELECT '{"a": [1.5, 1e3, {"b": null}]}'::jsonb, '[1]'::json, 'ok'::mood, '{{ok},{NULL}}'::mood[],
        ARRAY['0.5'::jsonb], ARRAY['"x"'::json], ARRAY['[]'], '::1'::inet, NULL::jsonb FROM generate_series(1, 3)"""
    cursor = con.execute(sql)
    expected = [{"a": [1.5, 1000, {"b": None}]}, [1], "ok", [["ok"], [None]], [0.5], ["x"], ["[]"], "::1", None]
    assert json.dumps([cursor.fetchone(), *cursor.fetchmany(1), *cursor.fetchall()]) == json.dumps([expected] * 3)


def test_plain_values_are_copies_and_reach_the_row_factory():
    with exdbsql.connect(plain_values=True) as con:
        con.execute("CREATE TABLE t AS SELECT '[[0.1]]'::jsonb AS j, interval '-1 year -1 mon 1 hour' AS i")
        con.row_factory = exdbsql.dict_row
        con.execute("SELECT * FROM t").fetchone()["j"][0].clear()
        con.json_loads = lambda text: json.loads(text, parse_float=Decimal)
        assert con.execute("SELECT * FROM t").fetchall() == [{"j": [[Decimal("0.1")]], "i": timedelta(-395, 3600)}]


def test_plain_values_with_asyncio():
    async def fetch():
        async with await exdbsql.connect_async(plain_values=True) as con:
            return await (await con.execute("SELECT ARRAY[1]")).fetchone()

    assert json.dumps(asyncio.run(fetch())) == "[[1]]"
