"""Statements with the answers of PostgreSQL 15 in the locale C.UTF-8. Each runs in an empty database."""

import json
from contextlib import closing
from pathlib import Path

import pytest

import exdbsql

CASES = [json.loads(line) for line in Path(__file__).with_name("sql_cases.jsonl").read_text("utf-8").splitlines()]


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        yield connection


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["kind"])
def test_case(con, case):
    for statement in case["setup"]:
        con.execute(statement)
    if "rows" in case:
        assert [list(row) for row in con.execute(case["query"])] == case["rows"]
    else:
        with pytest.raises(exdbsql.Error) as raised:
            con.execute(case["query"])
        assert raised.value.sqlstate == case["sqlstate"]


def test_case_maps_one_character_to_one(con):
    query = "SELECT upper('straße ᾳ'), lower('ΔΣ'), initcap('ßa İİ'), 'ς' ILIKE 'Σ', 'a%x' ILIKE 'AX%x' ESCAPE 'X'"
    assert con.execute(query).fetchall() == [("STRAßE ᾼ", "δσ", "ßa İi", False, True)]


@pytest.mark.parametrize("form", ["'{}'\n'{}'", "N'{}' -- more\n '{}'", "E'{}'\r\n'{}'", "N'{}{}'"])
def test_string_constants_of_one_shape_keep_their_values(con, form):
    for name in ("ab", "ac", "dc"):
        con.execute(f"CREATE VIEW {name} AS SELECT {form.format(*name)} AS s")
        assert con.execute(f"SELECT {form.format(*name)}").fetchall() == [(name,)]
        assert con.execute(f"SELECT s FROM {name}").fetchall() == [(name,)]


def test_an_index_reads_the_digits_that_stored_rows_may_have(con):
    con.execute("CREATE TABLE t AS SELECT '\uff14\uff12' AS code")
    con.execute("CREATE UNIQUE INDEX ON t ((code::int))")
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("INSERT INTO t VALUES ('42')")


def test_an_index_reads_the_spaces_that_stored_rows_may_have(con):
    con.execute("CREATE TABLE t AS SELECT '\u00a0yes' AS flag")
    con.execute("CREATE UNIQUE INDEX ON t ((flag::boolean))")
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("INSERT INTO t VALUES ('t')")
