"""Behaviour that the outside suites rely on, without them. The expected values are PostgreSQL's."""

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


def test_an_operator_can_use_a_comparison_function(con):
    con.execute("CREATE OPERATOR === (LEFTARG = text, RIGHTARG = text, FUNCTION = texteq)")
    con.execute("CREATE OPERATOR <<< (LEFTARG = int, RIGHTARG = int, FUNCTION = int4lt)")
    assert column(con, "SELECT name === 'm' FROM t ORDER BY id") == [None, True, False]
    assert column(con, "SELECT id FROM t WHERE id <<< 2") == [1]


def test_an_internal_type_is_refused_unless_a_user_defines_its_name(con):
    with pytest.raises(exdbsql.NotSupportedError, match="the type cid"):
        con.execute("ALTER TABLE t ADD b cid")
    con.execute("CREATE TYPE cid AS ENUM ('small')")
    con.execute("ALTER TABLE t ADD b cid DEFAULT 'small'")
    assert column(con, "SELECT DISTINCT b FROM t") == ["small"]


def test_a_comment_on_a_domain_constraint_is_refused_by_name(con):
    con.execute("CREATE DOMAIN d int CONSTRAINT c CHECK (VALUE > 0)")
    with pytest.raises(exdbsql.NotSupportedError, match="ON DOMAIN"):
        con.execute("COMMENT ON CONSTRAINT c ON DOMAIN d IS 'positive'")


def test_a_cast_gives_nested_empty_arrays_their_type(con):
    assert column(con, "SELECT ARRAY[[], []]::int[]::text") == ["{}"]
    with pytest.raises(exdbsql.DataError):
        con.execute("SELECT ARRAY[[1], []]::int[]")
