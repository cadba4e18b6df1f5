"""Semi-joins and anti-joins read few rows, and answer as they do without their rules."""

from itertools import product

import pytest

from exdbsql.engine.query import rules
from tests.rows_read import measure, two_sizes

SCHEMA = """
CREATE TABLE a (id integer PRIMARY KEY, x integer, g integer NOT NULL, note text);
CREATE TABLE b (id integer PRIMARY KEY, a integer NOT NULL, x integer, g integer NOT NULL, note text);
INSERT INTO a SELECT i, CASE WHEN i % 4 > 0 THEN i END, i / 10 FROM generate_series(1, {ROWS}) i;
INSERT INTO b SELECT i, i / 3 * 3, CASE WHEN i % 5 > 0 THEN i END, i / 10, CASE WHEN i < 99 THEN i::text ELSE 'n' END
    FROM generate_series(1, {ROWS}) i;
CREATE INDEX ON a (x);
CREATE INDEX ON a (g);
CREATE INDEX ON b (a);
CREATE INDEX ON b (x);
CREATE INDEX ON b (g);
CREATE SEQUENCE calls;
"""
MATCHED = [(30,), (33,), (36,), (39,)]
UNMATCHED = [(31,), (32,), (34,), (35,), (37,), (38,)]


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCHEMA) as sizes:
        yield sizes


@pytest.mark.sampled
@pytest.mark.parametrize(
    "condition",
    [
        "EXISTS (SELECT 1 FROM b WHERE b.a = a.id AND b.g = 3 LIMIT 1)",
        "EXISTS (SELECT FROM b WHERE b.a = a.id AND b.g = 3 AND b.id > a.g) = true",
        "EXISTS (SELECT FROM b JOIN a c ON c.id = b.id AND b.a = a.id WHERE c.g = 3)",
        "EXISTS (SELECT FROM b WHERE b.a = a.id AND EXISTS (SELECT FROM a c WHERE c.id = b.id AND c.g = 3))",
        "id = 30 OR EXISTS (SELECT FROM b WHERE b.a = a.id AND b.g = 3)",
        "id = ANY (SELECT a FROM b WHERE g = 3 UNION SELECT 30)",
        "(id, g) IN (SELECT a, max(g) FROM b WHERE g = 3 GROUP BY a)",
        "g = 3 AND id IN (SELECT a FROM b)",
        "g = 3 AND id IN (SELECT a FROM b GROUP BY a HAVING count(*) > 1)",
        "g = 3 AND (id, g) IN (SELECT DISTINCT a, g FROM b)",
        "g = 3 AND (note = '' OR id IN (SELECT a FROM b UNION SELECT a FROM b))",
        "g = 3 AND id IN (SELECT a FROM b WHERE note LIKE '3_')",
    ],
)
def test_the_smaller_side_decides_the_rows_read(sizes, condition):
    assert sorted(sizes.flat(f"SELECT id FROM a WHERE {condition}")) == MATCHED
    assert sorted(sizes.flat(f"SELECT id FROM a WHERE {condition} FOR UPDATE")) == MATCHED
    assert sizes.flat(f"DELETE FROM a WHERE {condition}") == 4


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("id FROM a WHERE g = 3 AND id NOT IN (SELECT a FROM b)", UNMATCHED),
        ("id FROM a WHERE g = 3 AND id NOT IN (SELECT x FROM b)", []),
        ("a.id FROM a LEFT JOIN b ON b.a = a.id WHERE a.g = 3 AND b.id IS NULL", UNMATCHED),
        ("a.id FROM a LEFT JOIN b ON b.id = a.id WHERE a.g = 3 AND b.x IS NULL", [(30,), (35,)]),
        ("b.x FROM a LEFT JOIN b ON b.a = a.id WHERE a.id = 1 AND b.a IS NULL", [(None,)]),
        ("a.id FROM a LEFT JOIN b ON b.id > a.id WHERE a.id = 3 AND b.id IS NULL", []),
        ("id FROM a WHERE id IN (SELECT a FROM b) ORDER BY id LIMIT 2", [(3,), (6,)]),
        ("1 FROM a WHERE id IN (SELECT id FROM b WHERE a % 7 = 0) LIMIT 1", [(1,)]),
        ("count(*) FROM a JOIN a c ON c.g = a.g WHERE (a.id, c.id) IN (SELECT a, id FROM b WHERE g = 3)", [(10,)]),
        ("id FROM a WHERE id IN (SELECT id FROM b WHERE a % 13 = 3) ORDER BY id LIMIT 2", [(3,), (4,)]),
        ("x IN (SELECT a FROM b) FROM a ORDER BY id LIMIT 4", [(False,), (False,), (True,), (None,)]),
        ("(SELECT count(*) FROM a WHERE id IN (SELECT a FROM b WHERE g = o.id)) FROM a o WHERE id = 3", [(4,)]),
        ("count(*) FROM a WHERE id = 3 AND EXISTS (SELECT FROM b WHERE b.id = a.id AND note::int > 0)", [(1,)]),
    ],
)
def test_few_outer_rows_probe(sizes, query, expected):
    assert sizes.flat(f"SELECT {query}") == expected


def test_two_large_sides_are_read_once(sizes):
    query = "SELECT count(*) FROM a WHERE NOT EXISTS (SELECT FROM b JOIN b c USING (id) WHERE c.a + 1 = a.id)"
    read, rows = measure(sizes.counter, sizes.small, query)
    assert (read <= 3000, rows) == (True, [(666,)])


def test_a_subquery_with_a_limit_or_a_volatile_call_runs_once(sizes):
    run = sizes.small.execute
    assert run("SELECT id FROM a WHERE id = 999 AND id IN (SELECT id FROM b ORDER BY id LIMIT 900)").fetchall() == []
    run("SELECT id FROM a WHERE g = 3 AND (id, g) IN (SELECT a, g FROM b WHERE nextval('calls') > 0)").fetchall()
    assert run("SELECT currval('calls')").fetchall() == [(1000,)]
    run("SELECT id FROM a WHERE (id, g) IN (SELECT a, g FROM b WHERE g = 3 AND nextval('calls') > 0)").fetchall()
    assert run("SELECT currval('calls')").fetchall() == [(1010,)]


@pytest.mark.sampled
def test_nulls_give_the_same_answers_without_the_rules(sizes, monkeypatch):
    tests = [
        form.format(outer, inner, rows)
        for outer, inner, rows in product(("a.id", "a.x"), ("b.a", "b.x"), ("b.id > 0", "b.note = ''"))
        for form in (
            "{} IN (SELECT {} FROM b WHERE {})",
            "({}, g) IN (SELECT {}, g FROM b WHERE {})",
            "{} IN (SELECT {} FROM b WHERE {} AND b.g = a.g)",
            "EXISTS (SELECT FROM b WHERE {} = {} AND {})",
        )
    ]
    forms = "SELECT {0} FROM a WHERE g = 3", "SELECT id FROM a WHERE g = 3 AND ({0} OR id > 34 AND NOT {0})"
    queries = [form.format(test) for form in forms for test in tests]
    planned = [sizes.small.execute(f"{query} ORDER BY id").fetchall() for query in queries]
    monkeypatch.setattr(rules, "disabled", {"in_subqueries", "hashed_exists", "semi_joins", "subquery_probes"})
    for query, rows in zip(queries, planned, strict=True):  # Another text gets another plan.
        assert sizes.small.execute(f"{query} ORDER BY a.id").fetchall() == rows, query
