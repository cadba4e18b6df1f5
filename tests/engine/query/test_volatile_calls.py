"""No simplification drops a volatile call. The expected rows and numbers of calls are those of PostgreSQL 15."""

from contextlib import closing

import pytest

import exdbsql

SCHEMA = """
CREATE TABLE t (k integer PRIMARY KEY, n integer, v integer NOT NULL, q text NOT NULL DEFAULT 's');
INSERT INTO t VALUES (1, NULL, 1), (2, 2, 1), (3, NULL, 2);
CREATE TABLE u (k integer PRIMARY KEY);
INSERT INTO u VALUES (1), (2);
CREATE SEQUENCE s
"""

# {f} is a call of nextval. {g} is one too, but without a literal, so that two of them are equal expressions.
EXPRESSIONS = [
    ("{f} IS NULL", [False] * 3, 3),
    ("{f} IS NOT NULL", [True] * 3, 3),
    ("({f} > 0) IS UNKNOWN", [False] * 3, 3),
    ("({f} IS NULL) IS NULL", [False] * 3, 3),
    ("(k, {f}) IS NOT NULL", [True] * 3, 3),
    ("ARRAY[{f}] IS NULL", [False] * 3, 3),
    ("n + {f}", [None, 4, None], 3),
    ("{f} + n + {f}", [None, 9, None], 6),
    ("substr(n::text, {f}::int)", [None, "", None], 3),
    ("n = {f}", [None, True, None], 3),
    ("{f} < n", [None, False, None], 3),
    ("NOT (n < {f})", [None, True, None], 3),
    ("n + 2 = {f} + n", [None, True, None], 3),
    ("{f} NOT IN (1, NULL)", [False, None, None], 3),
    ("k IN ({f}, {f})", [True, False, False], 6),
    ("n NOT IN ({f}, {f})", [None, True, None], 6),
    ("k = ANY (ARRAY[{f}, {f}])", [True, False, False], 6),
    ("{g} = 0 OR {g} = 4", [False, True, False], 6),
    ("pg_typeof({f})::text", ["bigint"] * 3, 3),
    ("pg_get_ruledef({f})", [None] * 3, 3),
    ("{f} + NULL", [None] * 3, 0),
    ("coalesce(n, {f})", [1, 2, 2], 2),
]
STATEMENTS = [
    ("SELECT {f} IS NULL", [(False,)], 1),
    ("SELECT k FROM t WHERE k = 1 AND {f} IS NOT NULL", [(1,)], 1),
    ("SELECT k FROM t WHERE {f} IS NOT NULL LIMIT 1", [(1,)], 1),
    ("SELECT count(*) FROM t HAVING {f} IS NULL", [], 1),
    ("SELECT count({f} + k) FROM t", [(3,)], 3),
    ("SELECT count({f}), sum(k) FROM t", [(3, 6)], 3),
    ("SELECT count({f}), sum(k) FROM t GROUP BY v ORDER BY v", [(2, 3), (1, 3)], 3),
    ("SELECT count({f}) FILTER (WHERE k > 1) FROM t", [(2,)], 2),
    ("SELECT count({g}), max({g}) FROM t", [(3, 6)], 6),
    ("SELECT count({g}), max({g}) > 0 FROM t GROUP BY v ORDER BY v", [(2, True), (1, True)], 6),
    ("SELECT regr_count(n, {f}) FROM t", [(1,)], 3),
    ("SELECT regr_count(k, {f} + n) FROM t", [(1,)], 3),
    ("SELECT string_agg(n::text, {f}::text) FROM t", [("2",)], 3),
    ("SELECT regr_count(n, {f}) OVER () FROM t", [(1,)] * 3, 3),
    ("SELECT count(*) FROM t, u WHERE {f} % 2 = 0", [(3,)], 6),
    ("SELECT count(*) FROM t JOIN u ON t.k = u.k AND {f} IS NOT NULL", [(2,)], 2),
    ("SELECT count(u.k) FROM t LEFT JOIN u ON {f} = 1", [(1,)], 6),
    ("SELECT k FROM t WHERE {f} IN (SELECT u.k FROM u WHERE u.k = t.v)", [(1,)], 3),
    ("SELECT count(*) FROM t, u WHERE ({g} > 0 AND t.v = u.k) OR (t.k = 9 AND t.v <> u.k)", [(3,)], 6),
    ("UPDATE t SET v = v WHERE {f} IS NULL RETURNING k", [], 3),
    ("UPDATE t SET n = n + {f} WHERE k = 1 RETURNING n", [(None,)], 1),
    ("UPDATE t SET v = 0 FROM u WHERE t.k = u.k AND {f} = 2 RETURNING v", [(0,)], 2),
    ("DELETE FROM t WHERE k = 1 AND {f} IS NULL RETURNING k", [], 1),
]


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for statement in SCHEMA.split(";"):
            con.execute(statement)
        yield con


def rows_and_calls(con, statement):
    rows = con.execute(statement.format(f="nextval('s')", g="nextval(q)")).fetchall()
    return rows, con.execute("SELECT nextval('s') - 1").fetchone()[0]


@pytest.mark.sampled
@pytest.mark.parametrize(("expression", "values", "calls"), EXPRESSIONS)
def test_an_output(con, expression, values, calls):
    assert rows_and_calls(con, f"SELECT {expression} FROM t") == ([(value,) for value in values], calls)


@pytest.mark.sampled
@pytest.mark.parametrize(("expression", "values", "calls"), [e for e in EXPRESSIONS if bool in map(type, e[1])])
def test_a_condition(con, expression, values, calls):
    rows = [(k,) for k, value in enumerate(values, 1) if value]
    assert rows_and_calls(con, f"SELECT k FROM t WHERE {expression}") == (rows, calls)


@pytest.mark.sampled
@pytest.mark.parametrize(("statement", "rows", "calls"), STATEMENTS)
def test_a_statement(con, statement, rows, calls):
    assert rows_and_calls(con, statement) == (rows, calls)


@pytest.mark.parametrize(
    "query",
    ["SELECT k FROM t WHERE pg_advisory_lock(k) IS NOT NULL", "SELECT count(pg_advisory_lock(k)), sum(v) FROM t"],
)
def test_advisory_locks_are_taken(con, query):
    con.execute(query).fetchall()
    assert con.execute("SELECT pg_advisory_unlock(k) FROM t").fetchall() == [(True,)] * 3
