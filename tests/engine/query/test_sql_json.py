"""SQL/JSON beside placeholders and user-defined functions. A transcript tests its results."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        yield made


def test_a_colon_after_a_key_is_no_placeholder(con):
    query = "SELECT json_object('a':v, k:v, 'c' :v, :key: :v) FROM (VALUES ('b', 1)) t (k, v)"
    assert con.execute(query, {"key": "d", "v": "x"}).fetchall() == [('{"a" : 1, "b" : 1, "c" : 1, "d" : "x"}',)]


def test_placeholders_keep_their_order(con):
    query = "SELECT json_value(?, ? PASSING ? AS i RETURNING int DEFAULT ? ON EMPTY)"
    assert [con.execute(query, ([4, 5], "$[$i]", i, 9)).fetchone() for i in (1, 2)] == [(5,), (9,)]


def test_placeholders_keep_their_types(con):
    query = "SELECT json_array(?, ?), json_object(?: ?), json_scalar(?)"
    assert con.execute(query, (1, True, "a", 2, 3)).fetchall() == [("[1, true]", '{"a" : 2}', "3")]


def test_a_plain_call_prefers_a_routine(con):
    con.execute("CREATE VIEW earlier AS SELECT json_value('1', '$')")
    con.execute("CREATE FUNCTION json_value(d jsonb, p text) RETURNS text RETURN 'own'")
    con.execute("CREATE FUNCTION json_table(n int) RETURNS SETOF int LANGUAGE sql AS 'SELECT n'")
    con.execute("CREATE AGGREGATE json_arrayagg(int) (sfunc = array_append, stype = int[])")
    query = "SELECT json_value('1', '$'), json_value(p => '', d => '1'), json_value('1', '$' RETURNING int)"
    assert con.execute(query).fetchall() == [("own", "own", 1)]
    assert con.execute("SELECT json_arrayagg(DISTINCT n) FROM json_table(3) n").fetchall() == [([3],)]
    assert con.execute("TABLE earlier").fetchall() == [("1",)]


def test_a_printed_path_keeps_its_meaning(con):
    """PostgreSQL drops the inner parentheses."""
    assert con.execute("SELECT '($ + $).abs() > 1'::jsonpath").fetchall() == [("(($ + $).abs() > 1)",)]


def test_a_stored_colon_stands_apart_from_the_value(con):
    con.execute("CREATE TABLE t (k text, CHECK (json_object(k:t.k, 'e':E'x') IS JSON))")
    con.execute("ALTER TABLE t RENAME TO u")
    con.execute("INSERT INTO u VALUES ('a')")
    assert "json_object(k : k, 'e' : E'x')" in con.execute("SHOW CREATE TABLE u").fetchone()[-1]
