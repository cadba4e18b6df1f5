"""How often routines are called, and what the plans that call them do."""

from contextlib import closing

import pytest

import exdbsql
from tests.engine.query.test_volatile_calls import EXPRESSIONS, SCHEMA, STATEMENTS

MORE_STATEMENTS = [
    ("SELECT CASE WHEN k > 5 THEN (SELECT {f}) END FROM u", [(None,), (None,)], 0),
    ("SELECT CASE WHEN k > 5 THEN (SELECT x FROM {f} x) END FROM u", [(None,), (None,)], 0),
    ("SELECT CASE WHEN k > 5 THEN (SELECT x FROM (SELECT {f} x) s) END FROM u", [(None,), (None,)], 0),
    ("SELECT CASE WHEN k > 5 THEN (WITH c AS (SELECT {f} x) SELECT x FROM c) END FROM u", [(None,), (None,)], 0),
    ("SELECT k < 5 OR EXISTS (SELECT FROM t WHERE {f} > 0) OR k IN (SELECT {f}) FROM u", [(True,), (True,)], 0),
    ("SELECT (SELECT {f}), (SELECT {f}) FROM u", [(1, 2), (1, 2)], 2),
    ("SELECT k, x FROM u, {f} x", [(1, 1), (2, 1)], 1),
    ("WITH c AS (SELECT {f}) SELECT 1", [(1,)], 0),
    ("SELECT {f} FROM t LIMIT 2", [(1,), (2,)], 2),
    ("SELECT k, {f} FROM t ORDER BY k DESC LIMIT 1", [(3, 1)], 1),
    ("SELECT k FROM t WHERE k = {f}", [(1,), (2,), (3,)], 3),
    ("SELECT count(*) FROM (SELECT {f} FROM t) s", [(3,)], 3),
    ("SELECT (SELECT {g} FROM u WHERE u.k = t.v) FROM t", [(1,), (2,), (3,)], 3),
    ("SELECT count(*) FROM t JOIN u ON t.k + 0 * {g} = u.k", [(2,)], 6),
    ("SELECT nullif({f}, 2) FROM t", [(1,), (None,), (3,)], 3),
]


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for statement in SCHEMA.split(";"):
            con.execute(statement)
        con.execute("CREATE FUNCTION draw(text) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN nextval($1); END'")
        yield con


def plan(con, query):
    return "\n".join(line for (line,) in con.execute(f"EXPLAIN {query}"))


def test_a_volatile_routine_runs_as_often_as_in_postgresql(con):
    outputs = [(f"SELECT {text} FROM t", [(value,) for value in values], calls) for text, values, calls in EXPRESSIONS]
    for statement, rows, calls in (*MORE_STATEMENTS, *outputs, *STATEMENTS):
        con.execute("BEGIN")
        con.execute("SELECT setval('s', 1, false)")
        found = con.execute(statement.format(f="draw('s')", g="draw(q)")).fetchall()
        assert (found, con.execute("SELECT nextval('s') - 1").fetchone()[0]) == (rows, calls), statement
        con.execute("ROLLBACK")


def test_stable_and_inlined_calls_use_an_index(con):
    con.execute("CREATE FUNCTION second() RETURNS integer STABLE LANGUAGE sql AS 'SELECT max(k) FROM u'")
    con.execute("CREATE FUNCTION is_two(integer) RETURNS boolean LANGUAGE sql AS 'SELECT $1 = 2'")
    by_key = plan(con, "SELECT v FROM t WHERE k = 2").replace("$1", "2")
    assert plan(con, "SELECT v FROM t WHERE is_two(k)") == by_key
    assert plan(con, "SELECT v FROM t WHERE k = second()").replace("public.second()", "2") == by_key


def test_a_plan_follows_new_overloads_and_replacements(con):
    con.execute("CREATE FUNCTION f(bigint) RETURNS text RETURN 'first'")
    assert con.execute("SELECT f(1), round(1.0::float8)").fetchall() == [("first", 1.0)]
    con.execute("CREATE OR REPLACE FUNCTION f(bigint) RETURNS text RETURN 'replaced'")
    assert con.execute("SELECT f(1), round(1.0::float8)").fetchall() == [("replaced", 1.0)]
    con.execute("CREATE FUNCTION f(integer) RETURNS text RETURN 'better'")
    assert con.execute("SELECT f(1), round(1.0::float8)").fetchall() == [("better", 1.0)]


def test_parameters_choose_an_overload_by_their_values(con):
    for kind in ("integer", "bigint", "boolean"):
        con.execute(f"CREATE FUNCTION f({kind}) RETURNS text RETURN '{kind}'")
    assert [con.execute("SELECT f(?)", [v]).fetchone()[0] for v in (1, 2**40, True)] == ["integer", "bigint", "boolean"]


@pytest.mark.parametrize("statement", ["SELECT f()", "SELECT * FROM w", "INSERT INTO d DEFAULT VALUES"])
def test_a_call_needs_the_execute_privilege(con, statement):
    con.execute("CREATE FUNCTION f() RETURNS integer RETURN 1")
    for ddl in ("VIEW w AS SELECT f()", "TABLE d (n integer DEFAULT f())", "ROLE ann"):
        con.execute(f"CREATE {ddl}")
    con.execute("GRANT ALL ON w, d TO ann")
    con.execute("SET ROLE ann")
    con.execute(statement)
    for command in ("RESET ROLE", "REVOKE EXECUTE ON FUNCTION f FROM PUBLIC", "SET ROLE ann"):
        con.execute(command)
    with pytest.raises(exdbsql.Error, match="permission denied for function f"):
        con.execute(statement)


def test_an_error_names_the_function_and_its_statement(con):
    con.execute("CREATE FUNCTION f(integer) RETURNS integer LANGUAGE sql AS 'SELECT 1; SELECT 1 / $1'")
    with pytest.raises(exdbsql.DataError) as caught:
        con.execute("SELECT f(0)")
    assert caught.value.context == 'SQL function "f" statement 2'


def test_a_stable_sql_test_runs_once_for_each_key_and_setting(con):
    note = "BEGIN RAISE NOTICE 'called'; RETURN true; END"
    con.execute(f"CREATE FUNCTION noted() RETURNS boolean LANGUAGE plpgsql STABLE AS $${note}$$")
    body = "SELECT noted() AND $1 = current_setting('my.key')::integer"
    con.execute(f"CREATE FUNCTION mine(integer) RETURNS boolean LANGUAGE sql STABLE SECURITY DEFINER AS $${body}$$")
    con.execute("CREATE TABLE keyed AS SELECT n, nullif(n % 3, 0) AS k FROM generate_series(1, 9) n")
    for key in 1, 2:
        con.execute(f"SET my.key = {key}")
        assert con.execute("SELECT n FROM keyed WHERE mine(k)").fetchall() == [(key,), (key + 3,), (key + 6,)]
    assert len(con.take_notices()) == 6
    changing = "SELECT set_config('my.key', n::text, true), mine(k) FROM keyed WHERE k = 1"
    assert con.execute(changing).fetchall() == [("1", True), ("4", False), ("7", False)]
