"""Every way to send new SQL has PostgreSQL's grammar."""

from contextlib import closing

import pytest

import exdbsql

USES = {
    "query": ["{}"],
    "view": ["CREATE VIEW v AS {}", "TABLE v"],
    "materialized view": ["CREATE MATERIALIZED VIEW v AS {}", "REFRESH MATERIALIZED VIEW v", "TABLE v"],
    "table": ["CREATE TABLE v AS {}", "TABLE v"],
    "prepared": ["PREPARE p AS {}", "EXECUTE p"],
    "sql": ["CREATE FUNCTION f() RETURNS text LANGUAGE sql AS $${}$$", "SELECT f()"],
    "atomic": ["CREATE FUNCTION f() RETURNS text BEGIN ATOMIC {}; END", "SELECT f()"],
    "plpgsql": [
        "SET check_function_bodies = off",
        "CREATE FUNCTION f(OUT r text) LANGUAGE plpgsql AS $$BEGIN {} INTO r; END$$",
        "SELECT f()",
    ],
    "execute": [
        "CREATE FUNCTION f(OUT r text) LANGUAGE plpgsql AS $$BEGIN EXECUTE $q${} /* $1 */$q$ INTO r USING 1; END$$",
        "SELECT f()",
    ],
    "do": ["DO $$DECLARE r text; BEGIN {} INTO r; UPDATE t SET a = r; END$$", "SELECT a FROM t"],
}


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t AS SELECT 'ab' AS a")
        yield con


def run(con, use, query):
    return [con.execute(statement.format(query)) for statement in USES[use]][-1].fetchall()


@pytest.mark.parametrize("use", USES)
def test_a_pattern_operator_binds_like_concatenation(con, use):
    assert run(con, use, "SELECT a ~ 'b' || 'c' AS m FROM t") == [("truec",)]


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("query", ["SELECT t.a FROM t JOIN t u", "SELECT a FROM t LIMIT 1 UNION SELECT a FROM t"])
def test_refusals(con, use, query):
    with pytest.raises(exdbsql.ProgrammingError) as raised:
        run(con, use, query)
    assert raised.value.sqlstate == "42601"


def test_expressions_of_a_table(con):
    con.execute("CREATE TABLE u (a text DEFAULT 'ab' ~ 'b' || 'c', g text GENERATED ALWAYS AS (a ~ 'r' || 'x') STORED)")
    assert con.execute("INSERT INTO u DEFAULT VALUES RETURNING *").fetchall() == [("truec", "truex")]
    with pytest.raises(exdbsql.ProgrammingError) as raised:
        con.execute("ALTER TABLE u ADD CHECK (a ~ 't' || 'r')")
    assert raised.value.sqlstate == "42804"
