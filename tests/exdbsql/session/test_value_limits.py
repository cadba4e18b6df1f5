"""Oversized values are refused before they are built."""

import math
import random
import tracemalloc
from decimal import Decimal

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.runtime import text
from exdbsql.schema.types.value_size import rows_fit
from exdbsql.schema.values.array import Array

MEGABYTE = "repeat('x', 1000000)"


@pytest.fixture
def con():
    connection = exdbsql.connect()
    connection.autocommit = True
    yield connection
    connection.close()


def state_of(con, sql, parameters=None):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(sql, parameters).fetchall()
    return caught.value.sqlstate


def iterated(first, step, times=60):
    recursion = f"SELECT 1, {first} UNION ALL SELECT n + 1, {step} FROM r WHERE n < {times}"
    return f"WITH RECURSIVE r(n, v) AS ({recursion}) SELECT count(v) FROM r"


@pytest.mark.parametrize(
    "expression",
    [
        "1e9999999::int",
        "1e131071::bigint",
        "1e-9999999",
        "0e-999999999",
        "1e99999999999999999999999",
        "'1e9999999'::numeric",
        "('0.' || repeat('1', 20000))::numeric",
        "'[1e99999999999999999999]'::jsonb",
        "'1e131071'::jsonb::int",
        "1e100000 * 1e100000",
        "1e131071 / 0.001",
        "power(10.0, 131072)",
        "exp(1e9)",
        "factorial(100000)",
        "lcm(1e100000 + 1, 1e100000)",
        "jsonb_path_query_first('[1]', '$[1e9999999]')",
        "format('%' || repeat('9', 5000) || 's', 1)",
    ],
)
def test_numbers_out_of_range(con, expression):
    assert state_of(con, f"SELECT {expression}") == "22003"


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("factorial(1200) + 1", math.factorial(1200) + 1),
        ("round(1e5000 + 0.5) - 1e5000", 1),
        ("1e5000 / 3", 10**5000 // 3),
        ("1e5000 % 7", 10**5000 % 7),
        ("9" * 5000, 10**5000 - 1),
        ("gcd(1e131071, 35)", 5),
        ("ln(1 + 1e-16000)", 0),
        ("ln(1 + 1e-500)", Decimal("1e-500")),
        ("scale(round(1.5, 2000000000))", 16383),
    ],
    ids=range(9),
)
def test_long_numerics_are_exact(con, expression, expected):
    assert con.execute(f"SELECT {expression}").fetchone() == (expected,)


def growing(times):
    """Statements that build `times` megabytes from small arguments."""
    return [
        f"SELECT repeat({MEGABYTE}, {times})",
        f"SELECT lpad('x', {times}000000, 'ab')",
        f"SELECT replace({MEGABYTE}, 'x', repeat('y', {times}))",
        f"SELECT format('%{times}000000s', 1)",
        f"SELECT format(repeat('%1$s', {times}), {MEGABYTE})",
        f"SELECT regexp_replace(repeat('a', {times}), 'a', {MEGABYTE}, 'g')",
        f"SELECT array_fill({MEGABYTE}, ARRAY[{times}])",
        f"SELECT array_fill(1, ARRAY[{times}, 1000, 125])",
        f"SELECT array_to_string(array_fill(1, ARRAY[{times}]), {MEGABYTE})",
        f"SELECT array_replace(array_fill(''::text, ARRAY[{times}]), '', {MEGABYTE})",
        f"SELECT concat_ws({MEGABYTE}, VARIADIC array_fill('a'::text, ARRAY[{times}]))",
        f"SELECT string_agg('a', {MEGABYTE}) FROM generate_series(1, {times})",
        f"SELECT string_agg('a', {MEGABYTE}) OVER (ORDER BY n) FROM generate_series(1, {times}) n",
        f"SELECT array_agg({MEGABYTE}) FROM generate_series(1, {times})",
        f"SELECT jsonb_agg({MEGABYTE}) FROM generate_series(1, {times})",
    ]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("work_mem", "state", "sql"),
    [*(("0", "54000", sql) for sql in growing(1100)), *(("50MB", "53200", sql) for sql in growing(200))],
)
def test_a_large_value_is_refused_before_it_is_allocated(con, work_mem, state, sql):
    con.execute(f"SET work_mem = '{work_mem}'")
    tracemalloc.start()
    try:
        assert state_of(con, sql) == state
        assert tracemalloc.get_traced_memory()[1] < 20_000_000
    finally:
        tracemalloc.stop()
    assert con.execute("SELECT 1").fetchall() == [(1,)]


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        (iterated("2.0", "v * v"), "22003"),
        (iterated(f"ARRAY[{MEGABYTE}]", "v || v"), "54000"),
        (iterated("'1'::jsonb", "jsonb_build_array(v, v)"), "54000"),
        (iterated("'[1, 2]'::jsonb", "jsonb_set(jsonb_set(v, '{0}', v), '{1}', v)"), "54000"),
        (iterated("'1'::jsonb", "jsonb_build_array(v)", 300), "54001"),
        ("SELECT repeat('a', 100000) ~ '(((a{200}){200}){200}){200}'", "2201B"),
        ("SELECT 'a' ~ '((((){200}){200}){200}){200}b'", "2201B"),
        ("SELECT normalize(repeat(chr(769) || chr(803), 100000))", "54000"),
    ],
)
def test_runaway_growth_ends(con, sql, state):
    assert state_of(con, sql) == state


def test_work_mem_limits_only_its_own_session():
    with Database("two", Engine(exdbsql.load_dictionary(""))) as db, db.connect() as one, db.connect() as two:
        one.autocommit = True
        one.execute("SET work_mem = '1MB'")
        assert two.execute("SELECT length(repeat('x', 2000000))").fetchall() == [(2000000,)]
        assert state_of(one, "SELECT v || v FROM repeat('x', 600000) v") == "53200"


def test_the_algorithms_for_long_texts_agree_with_those_for_short_ones(monkeypatch):
    def answers():
        draw = random.Random(1)
        for _ in range(3000):
            value = "".join(draw.choices("aab.\\", k=draw.randrange(9)))
            pattern = "".join(draw.choices("aA.\\%%%_", k=draw.randrange(7)))
            yield text.like_matcher.__wrapped__(pattern, "", True)(value)
            yield text.trimmed(value, pattern, *draw.choice([(True, True), (True, False), (False, True)]))
            yield text.split_part(value, draw.choice(["a", "aa"]), draw.choice([-3, -1, 1, 2, 4]))

    expected = list(answers())
    monkeypatch.setattr(text, "_MAX_STEPS", 1)
    monkeypatch.setattr(text, "SMALL", 1)
    assert list(answers()) == expected


@pytest.mark.parametrize("value", [Decimal("1e9999999"), 1 << 3_000_000], ids=["Decimal", "int"])
@pytest.mark.parametrize("expression", ["?::int", "1 + ?", "1.5 = ?", "?::text"])
def test_huge_parameters(con, expression, value):
    assert state_of(con, f"SELECT {expression}", (value,)) == "22003"


def test_create_table_as_obeys_the_limits(con):
    con.execute("SET work_mem = '100MB'")
    assert state_of(con, "CREATE TABLE t AS SELECT repeat('x', 200000000)") == "53200"
    con.execute("SET statement_timeout = 50")
    endless = "SELECT 1 FROM generate_series(1, 1000000000000) n WHERE n < 0 LIMIT 1"
    assert state_of(con, f"CREATE TABLE t AS {endless}") == "57014"
    con.execute("RESET statement_timeout")
    assert state_of(con, "SELECT * FROM t") == "42P01"


def test_shared_values_count_once_per_row_of_a_page():
    rows = [(1, None, None), *[(2, "x" * 100, Array(["y" * 92]))] * 10]
    assert rows_fit(rows, 2000)
    assert not rows_fit(rows, 1999)
