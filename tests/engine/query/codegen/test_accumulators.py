"""Aggregates with a running state hold none of their input, and agree with aggregates over lists."""

import tracemalloc
from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.mvcc.disk import contents
from exdbsql.engine.query.runtime import aggregation


@pytest.fixture(scope="module")
def con():
    with closing(exdbsql.connect()) as con, pytest.MonkeyPatch.context() as patch:
        patch.setattr(aggregation, "BATCH_ROWS", 100)
        for rows in (1000, 8000):
            con.execute(f"CREATE TABLE t{rows} (k integer NOT NULL, n integer, f float8, d numeric(9, 2) NOT NULL)")
            con.execute(
                f"INSERT INTO t{rows} SELECT g % 3, nullif(g % 3, 0) * g, g / 4.0, g FROM generate_series(1, {rows}) g"
            )
        con.commit()
        yield con


def peak_bytes(con, sql):
    for _ in range(3):  # These runs plan the statement and cache the columns.
        con.execute(sql).fetchall()
    tracemalloc.start()
    try:
        con.execute(sql).fetchall()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.sampled
@pytest.mark.parametrize(
    "sql",
    [
        "SELECT count(*), sum(g), avg(g::float8) FROM generate_series(1, {0}) g",
        "SELECT g % 7, count(*), max(g), count(DISTINCT g % 2) FROM generate_series(1, {0}) g GROUP BY 1",
        "SELECT count(*) FROM (SELECT generate_series(1, {0})) s",
        "SELECT count(*) FROM generate_series(1, 2) a, generate_series(a, {0}) b",
        "SELECT generate_series(1, {0}) LIMIT 3",
        "SELECT DISTINCT g % 7 FROM generate_series(1, {0}) g",
        "SELECT g FROM generate_series(1, {0}) g WHERE g = 7",
        "SELECT g FROM generate_series(1, {0}) g OFFSET {0} - 1",
        "SELECT sum(n * 2) FROM t{0} WHERE k > 0",
        "SELECT k, count(*), avg(f) FROM t{0} GROUP BY k",
        "SELECT k, sum(n) FILTER (WHERE f > 1), min(f) FROM t{0} GROUP BY k",
        "SELECT g, sum(d), max(n) FROM t{0} JOIN generate_series(0, 2) g ON g = k GROUP BY g",
    ],
)
def test_memory_does_not_grow_with_the_input(con, sql, monkeypatch):
    monkeypatch.setattr(contents, "BATCH_KEYS", 64)
    small, large = (peak_bytes(con, sql.format(rows)) for rows in (1000, 8000))
    assert large < small + 20_000


@pytest.mark.parametrize("rest", ["", "WHERE k > 5", "GROUP BY k ORDER BY k"])
@pytest.mark.parametrize(
    "calls",
    [
        "count(*), count(n), sum(n), avg(n), min(n), max(n), sum(DISTINCT n)",
        "sum(f), avg(f)",
        "sum(d), avg(d * d)",
        "sum(k), sum(n::bigint), avg(f), bool_and(n > 1), bool_or(n > 1), max(d) FILTER (WHERE n < 9), count(DISTINCT k)",
    ],
)
def test_running_states_agree_with_lists(con, calls, rest):
    listed = con.execute(f"SELECT array_agg(k), {calls} FROM t1000 {rest}").fetchall()
    for _ in range(3):  # Later runs use fixed-point columns.
        assert repr(con.execute(f"SELECT {calls} FROM t1000 {rest}").fetchall()) == repr([row[1:] for row in listed])


def test_float_sums_overflow_only_from_finite_values(con):
    sql = "SELECT sum(x::float8)::text FROM (VALUES ('1e308'), ('{}'), ('1')) v (x)"
    assert con.execute(sql.format("Infinity")).fetchall() == [("Infinity",)]
    with pytest.raises(exdbsql.DataError, match="overflow"):
        con.execute(sql.format("1e308"))
    con.rollback()


@pytest.mark.parametrize("window", ["", "OVER ()", "OVER (ORDER BY n)", "OVER (ORDER BY n ROWS 9 PRECEDING)"])
def test_floats_are_added_one_by_one(window):
    """These are PostgreSQL's results. Python's `sum` gives 1.0."""
    rows = "(SELECT n, 0.1::float8 AS x FROM generate_series(1, 12) n) t"
    with exdbsql.connect() as con:
        found = con.execute(
            f"SELECT sum(x) {window}, avg(x) {window} FROM {rows} WHERE n <= {12 if 'ROWS' in window else 10}"
        )
        assert found.fetchall()[-1] == (0.9999999999999999, 0.09999999999999999)


@pytest.mark.parametrize("aggregate", ["sum", "avg"])
def test_a_wide_frame_reports_an_overflow(aggregate):
    with pytest.raises(exdbsql.DataError, match="overflow"), exdbsql.connect() as con:
        con.execute(
            f"SELECT {aggregate}(1e308::float8) OVER (ORDER BY n ROWS 40 PRECEDING) FROM generate_series(1, 80) n"
        )
