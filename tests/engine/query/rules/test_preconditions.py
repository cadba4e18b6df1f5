"""Inputs for which a rewrite or an index must not be used in the usual way. The results are PostgreSQL's."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        yield con


def test_partial_index_keeps_its_bound_in_another_time_zone(con):
    con.execute("SET TimeZone = 'UTC'")
    con.execute("CREATE TABLE t (id integer, at timestamptz)")
    con.execute("INSERT INTO t SELECT i, timestamptz '2021-01-01' + i * interval '1 h' FROM generate_series(0, 999) i")
    con.execute("CREATE INDEX ON t (id) WHERE at < '2021-01-02'")
    con.commit()
    for zone, hours in ("UTC", 24), ("America/New_York", 29), ("Asia/Tokyo", 15), ("UTC", 24):
        con.execute(f"SET TimeZone = '{zone}'")
        assert con.execute("SELECT count(*) FROM t WHERE at < '2021-01-02'").fetchall() == [(hours,)]


@pytest.mark.parametrize(("kind", "value"), [("timetz", "12:00+01"), ("tsvector", "a"), ("tsquery", "a")])
def test_values_are_ordered_beside_nulls(con, kind, value):
    con.execute(f"CREATE TABLE t (id integer, g integer, v {kind})")
    con.execute(
        f"INSERT INTO t SELECT i, i % 9, CASE WHEN i > 20 THEN {kind} '{value}' END FROM generate_series(1, 300) i"
    )
    con.execute("CREATE INDEX ON t (g, v)")
    con.commit()
    assert con.execute("SELECT id FROM t ORDER BY v, id LIMIT 1").fetchall() == [(21,)]
    assert con.execute("SELECT min(id) FROM t WHERE g = 1 AND v IS NOT NULL").fetchall() == [(28,)]


@pytest.mark.parametrize(
    "condition",
    [
        "n IN (SELECT jsonb_array_length(j) FROM t u WHERE u.n = t.id)",
        "n IN (SELECT ln(u.n) + 1 FROM t u WHERE u.n = t.id)",
        "n IN (SELECT div(1, u.n) FROM t u WHERE u.n = t.id)",
        "n IN (SELECT u.n FROM t u, jsonb_array_elements(u.j) WHERE u.n = t.id)",
        "EXISTS (SELECT FROM t u WHERE t.n > 0 AND u.n = ln(t.n))",
    ],
)
def test_partial_function_sees_only_the_rows_that_its_subquery_selects(con, condition):
    con.execute("CREATE TABLE t (id integer, n integer, j jsonb)")
    con.execute("INSERT INTO t VALUES (1, 1, '[5]'), (2, 0, '{}')")
    assert con.execute(f"SELECT id FROM t WHERE {condition}").fetchall() == [(1,)]
