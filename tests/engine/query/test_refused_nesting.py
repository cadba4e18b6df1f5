"""Nested joins without parentheses, and WITH inside a data-modifying CTE, are refused instead of ignored."""

from contextlib import closing

import pytest

import exdbsql

NESTED = "a JOIN b JOIN c ON c.id = b.id ON b.id = a.id"


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for name, rows in {"t": "(1), (2), (3)", "a": "(1), (2), (3)", "b": "(1), (2)", "c": "(1)"}.items():
            con.execute(f"CREATE TABLE {name} (id integer PRIMARY KEY)")
            con.execute(f"INSERT INTO {name} VALUES {rows}")
        yield con


def assert_refused(con, sql, message):
    with pytest.raises(exdbsql.NotSupportedError, match=message) as caught:
        con.execute(sql)
    assert caught.value.sqlstate == "0A000"
    assert con.execute("SELECT id FROM t ORDER BY id").fetchall() == [(1,), (2,), (3,)]


@pytest.mark.parametrize(
    "sql",
    [
        f"SELECT a.id FROM {NESTED}",
        f"SELECT a.id FROM t, {NESTED}",
        f"SELECT a.id FROM t JOIN ({NESTED}) ON true",
        f"SELECT * FROM (SELECT a.id FROM {NESTED}) s",
        f"WITH w AS (SELECT a.id FROM {NESTED}) SELECT 1",
        "SELECT 1 FROM a LEFT JOIN b JOIN c USING (id) USING (id)",
        "SELECT 1 FROM a JOIN b CROSS JOIN c USING (id)",
        "SELECT 1 FROM a JOIN b NATURAL JOIN c ON true",
        "SELECT 1 FROM a JOIN (SELECT 1) s JOIN c ON false ON true",
        "SELECT 1 FROM a JOIN (b JOIN t ON true) JOIN c ON false ON true",
        "SELECT 1 FROM a JOIN (VALUES (1)) v JOIN c ON false ON true",
        "SELECT 1 FROM a JOIN LATERAL (SELECT a.id) s JOIN c ON false ON true",
        "SELECT 1 FROM a JOIN generate_series(1, 2) g JOIN c ON false ON true",
        f"INSERT INTO t SELECT a.id + 10 FROM {NESTED}",
        f"UPDATE t SET id = t.id + 10 FROM {NESTED} WHERE a.id = t.id",
        f"DELETE FROM t USING {NESTED} WHERE a.id = t.id",
        f"DELETE FROM t USING t AS other, {NESTED} WHERE a.id = t.id",
        f"DELETE FROM t WHERE id IN (SELECT a.id FROM {NESTED})",
        f"MERGE INTO t USING ({NESTED}) ON a.id = t.id WHEN MATCHED THEN DELETE",
        f"CREATE VIEW v AS SELECT a.id FROM {NESTED}",
        f"CREATE TEMP VIEW v AS SELECT a.id FROM {NESTED}",
        f"CREATE MATERIALIZED VIEW v AS SELECT a.id FROM {NESTED}",
        f"CREATE TABLE v AS SELECT a.id FROM {NESTED}",
    ],
)
def test_nested_join(con, sql):
    assert_refused(con, sql, "nested JOIN without parentheses")


def test_a_view_in_a_transaction(con):
    con.execute("BEGIN")
    with pytest.raises(exdbsql.NotSupportedError, match="nested JOIN"):
        con.execute(f"CREATE VIEW v AS SELECT a.id FROM {NESTED}")


@pytest.mark.parametrize(
    ("tables", "count"),
    [
        ("a JOIN (b JOIN c ON c.id = b.id) ON b.id = a.id", 1),
        ("a JOIN ((b JOIN t ON t.id = b.id) JOIN c ON c.id = b.id) ON b.id = a.id", 1),
        ("a JOIN b", 6),
        ("a JOIN b CROSS JOIN c ON b.id = c.id", 3),
        ("a JOIN b JOIN c ON c.id = b.id", 3),
    ],
)
def test_other_joins_are_accepted(con, tables, count):
    con.execute(f"CREATE VIEW v AS SELECT count(*) FROM {tables}")
    assert con.execute("SELECT * FROM v").fetchall() == [(count,)]


def test_using_a_list_that_ends_with_a_join(con):
    con.execute("DELETE FROM t USING a, b JOIN c ON c.id = b.id WHERE t.id = a.id AND a.id = b.id")
    assert con.execute("SELECT id FROM t ORDER BY id").fetchall() == [(2,), (3,)]


@pytest.mark.parametrize(
    "change",
    [
        "DELETE FROM t WHERE id IN (SELECT id FROM a)",
        "UPDATE t SET id = t.id + 10 FROM a WHERE a.id = t.id",
        "INSERT INTO t SELECT id + 10 FROM a",
        "MERGE INTO t USING a ON a.id = t.id WHEN MATCHED THEN DELETE",
    ],
)
def test_with_inside_a_changing_cte(con, change):
    assert_refused(con, f"WITH d AS (WITH a AS (SELECT 1 AS id) {change}) SELECT 1", "WITH inside a data-modifying")


def test_with_of_the_query_of_an_insert_is_accepted(con):
    sql = "WITH d AS (INSERT INTO t WITH a AS (SELECT 7 AS id) SELECT id FROM a RETURNING id) SELECT * FROM d"
    assert con.execute(sql).fetchall() == [(7,)]
