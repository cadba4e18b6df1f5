"""The limits of PL/pgSQL, malformed bodies, and the tests that the compiler omits."""

import itertools
import re
from contextlib import closing
from random import Random
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.engine.routines import inputs, plpgsql
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.plpgsql.parser import MAX_DEPTH, MAX_LOOPS
from tests.engine.routines.test_scripts import SCRIPTS

pytestmark = pytest.mark.filterwarnings("error::SyntaxWarning")


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        yield connection


def failure(con, statement):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(statement)
    return caught.value


def nested(opening, closing, count):
    innermost = "a[1] := 1; RAISE NOTICE 'reached';"
    declarations = "a int[]; r record; c CURSOR FOR SELECT 1;"
    return f"DO $$ DECLARE {declarations} BEGIN {opening * count} {innermost} {closing * count} END $$"


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("opening", "closing", "limit"),
    [
        ("IF true THEN ", "END IF;", MAX_DEPTH - 1),
        ("BEGIN RAISE 'x'; EXCEPTION WHEN others THEN ", "END;", MAX_DEPTH - 1),
        ("FOR r IN SELECT 1 LOOP ", "END LOOP;", MAX_LOOPS),
        ("BEGIN ", "EXCEPTION WHEN others THEN RAISE; END;", MAX_LOOPS),
        ("<<b>> BEGIN ", "EXIT b; EXCEPTION WHEN others THEN RAISE; END;", MAX_LOOPS // 2),
        ("c := NULL; FOR q IN c LOOP ", "END LOOP;", MAX_LOOPS // 2),
    ],
)
def test_nesting_works_up_to_its_limit(con, opening, closing, limit):
    con.execute(nested(opening, closing, limit))
    assert con.take_notices() == ["NOTICE: reached"]
    for count in (limit + 1, 500):
        assert failure(con, nested(opening, closing, count)).sqlstate == "54001"


@pytest.mark.slow
def test_long_chains_and_deep_expressions(con):
    branches = "".join(f"ELSIF n = {i} THEN RETURN {-i}; " for i in range(300))
    body = f"BEGIN IF false THEN {branches} ELSE RETURN {'(1 + ' * 300}n{')' * 300}; END IF; END"
    con.execute(f"CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS '{body}'")
    assert con.execute("SELECT f(1), f(299), f(300)").fetchall() == [(-1, -299, 600)]


def test_a_handler_does_not_keep_a_loop_from_timing_out(con):
    con.execute("SET statement_timeout = 50")
    loop = "DO 'BEGIN LOOP BEGIN LOOP END LOOP; EXCEPTION WHEN others THEN NULL; END; END LOOP; END'"
    assert failure(con, loop).sqlstate == "57014"


@pytest.mark.parametrize("body", ["$$BEGIN PERFORM 'a';\nx := 1 +* ) ; END$$", "'BEGIN PERFORM ''a'';\nx := 1; END'"])
def test_a_syntax_error_points_into_create_function(con, body):
    statement = f"CREATE FUNCTION f() RETURNS void LANGUAGE plpgsql AS {body}"
    assert failure(con, statement).position == statement.index("x :=")


def test_an_error_of_embedded_sql_has_its_own_position(con):
    error = failure(con, "DO 'DECLARE x int; BEGIN x := 1 + missing; END'")
    assert (error.position, error.internal_query, error.internal_position) == (None, "1 + missing", 4)


@pytest.mark.sampled
@pytest.mark.parametrize("operator", "+-*/%")
def test_narrowed_arithmetic_agrees_with_sql(con, operator):
    """A variable that only gets such constants is known to be unsigned, and a constant's bounds are exact."""

    def outcome(statement):
        try:
            rows = con.execute(statement)
        except exdbsql.Error as error:
            return error.sqlstate
        return str(rows.fetchone()[0]) if rows.description else con.take_notices()[0].removeprefix("NOTICE: ")

    for a, b in itertools.product((-(2**31), -7, 0, 7, 2**31 - 1), (-2, -1, 0, 3)):
        expected = outcome(f"SELECT ({a})::int {operator} ({b})")
        for right in ("b", f"({b})"):
            block = f"DECLARE a int := {a}; b int := {b}; BEGIN RAISE NOTICE '%', a {operator} {right}; END"
            assert outcome(f"DO $${block}$$") == expected, block


def mutated_bodies(seed, count):
    bodies = [body for path in SCRIPTS for body in re.findall(r"DO \$\$(.*?)\$\$", path.read_text(), re.DOTALL)]
    bodies = [[body[token.start : token.end] for token in scan(body)] for body in bodies]
    random, words = Random(seed), [*itertools.chain(*bodies), "'", '""', "/*", "$0", "?", ":x", "\x00"]
    for _ in range(count):
        body = random.choice(bodies).copy()
        at = random.randrange(len(body))
        body[at : at + random.choice((0, 1, 1, 2, 999))] = random.choices(words, k=random.randrange(3))
        yield " ".join(body)


@pytest.mark.parametrize(("seed", "count"), [(1, 100), pytest.param(2, 20_000, marks=pytest.mark.soak)])
def test_malformed_bodies_cause_no_internal_error(con, seed, count):
    """Each body is compiled but not run."""
    con.execute("CREATE TABLE t (a int PRIMARY KEY, b text, c int)")
    states = set()
    for body in mutated_bodies(seed, count):
        try:
            con.execute(f"DO $fuzz$ BEGIN RETURN; {body}; END $fuzz$")
            states.add(None)
        except exdbsql.Error as error:
            assert error.sqlstate != "XX000", body
            states.add(error.sqlstate)
    assert {None, "42601"} <= states


def test_a_variable_has_its_collation(con):
    try:
        expected = con.execute("""SELECT 'a' < 'B' COLLATE "en-x-icu" """).fetchone()
    except exdbsql.NotSupportedError:
        pytest.skip("needs the ICU library")
    con.execute("""DO $$ DECLARE a text COLLATE "en-x-icu" := 'a'; BEGIN RAISE NOTICE '%', a < 'B'; END $$""")
    assert (expected, con.take_notices()) == ((True,), ["NOTICE: t"])


def test_a_long_routine_is_compiled_as_it_is_reached(con, monkeypatch):
    branches = "".join(f"IF n = {at} THEN RETURN n + {at}; END IF; " for at in range(50))
    con.execute(f"CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN {branches} END'")
    monkeypatch.setattr(inputs, "bind_expression", bind := Mock(wraps=inputs.bind_expression))
    calls = "SELECT DISTINCT f(1) FROM generate_series(1, ?)"
    assert con.execute(calls, (300,)).fetchall() == [(2,)]
    assert bind.call_count == 3
    assert con.execute("SELECT f(1), f(49)").fetchall() == [(2, 98)]
    assert bind.call_count == 52


def test_a_long_routine_can_recurse_deeply(con):
    body = f"BEGIN IF n = 0 THEN RETURN 0; END IF; RETURN f(n - 1) + 1; {' ' * plpgsql.LONG_BODY} END"
    con.execute(f"CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS '{body}'")
    assert con.execute("SELECT f(990)").fetchall() == [(990,)]
