"""Behaviour that Django's tests rely on, without Django. The expected values are PostgreSQL's."""

import pytest

import exdbsql


@pytest.fixture
def con():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (id integer PRIMARY KEY, name text)")
        connection.execute("INSERT INTO t VALUES (1, NULL), (2, 'm'), (3, 'a')")
        yield connection


def column(con, sql):
    return [value for (value,) in con.execute(sql).fetchall()]


def test_distinct_on_sorts_by_its_keys(con):
    assert column(con, "SELECT DISTINCT ON (name) id FROM t") == [3, 2, 1]
    assert column(con, "SELECT DISTINCT ON (id > 1, name) id FROM t ORDER BY id > 1") == [1, 3, 2]


def test_a_new_column_is_filled_in_the_session_time_zone(con):
    con.execute("SET TIME ZONE 'America/Chicago'")
    con.execute("ALTER TABLE t ADD seen timestamptz DEFAULT '2000-01-01 01:01'::timestamp NOT NULL, ADD n int")
    con.execute("SET TIME ZONE 'UTC'")
    con.execute("INSERT INTO t VALUES (4)")
    assert column(con, "SELECT extract(hour FROM seen) FROM t ORDER BY id") == [7, 7, 7, 1]
    assert "now" not in str(con.execute("SHOW CREATE TABLE t").fetchall()).lower()


def test_the_catalogs_show_a_pattern_operator_class(con):
    con.execute("CREATE INDEX i ON t (name varchar_pattern_ops DESC)")
    classes = "SELECT opcname FROM pg_opclass c JOIN pg_index ON c.oid = ANY (indclass) ORDER BY 1"
    assert column(con, classes) == ["int4_ops", "varchar_pattern_ops"]
    assert column(con, "SELECT pg_get_indexdef('i'::regclass)") == [
        "CREATE INDEX i ON public.t USING btree (name varchar_pattern_ops DESC)"
    ]
