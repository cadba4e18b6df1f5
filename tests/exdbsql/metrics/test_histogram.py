"""The histogram of statement durations."""

from contextlib import closing
from itertools import count

import psycopg
import pytest
from http_client import metric

import exdbsql
from exdbsql.monitoring.statements import BOUNDS_S
from exdbsql.session import pipeline, statement_timer

NAME = "statement_duration_seconds"


def total(http):
    (counted,) = metric(http.url, f"{NAME}_count")
    assert metric(http.url, f"{NAME}_bucket", le="+Inf") == [counted]
    return counted


@pytest.mark.parametrize(
    ("seconds", "bound"), [(2**-16, 5e-5), (2**-14, 1e-4), (0.25, 0.25), (0.375, 0.5), (64, float("inf"))]
)
def test_a_statement_counts_in_every_bucket_from_its_duration_upwards(http, admin, monkeypatch, seconds, bound):
    admin.execute("SELECT 1")
    before, (sum_before,) = metric(http.url, f"{NAME}_bucket"), metric(http.url, f"{NAME}_sum")
    clock = count(2.0**30, seconds).__next__
    with monkeypatch.context() as patch:
        patch.setattr(pipeline, "perf_counter", clock)
        patch.setattr(statement_timer, "perf_counter", clock)
        admin.execute("SELECT 1")
    added = [now - then for now, then in zip(metric(http.url, f"{NAME}_bucket"), before, strict=True)]
    assert added == [one >= bound for one in (*BOUNDS_S, float("inf"))]
    assert metric(http.url, f"{NAME}_sum") == [pytest.approx(sum_before + seconds, abs=2e-6)]


def test_untimed_calls_count_and_survive_a_reset(http, admin, database, monkeypatch):
    monkeypatch.setattr(statement_timer, "FAST_S", 60)
    before = total(http)
    for _ in range(500):
        admin.execute("SELECT amount FROM salary WHERE id = ?", (1,))
    statements = database.statistics.statements
    assert max(usage.timed for usage in statements.entries().values()) < 110
    assert total(http) == before + 500
    counts, sum_s = statements.histogram()
    statements.reset()
    assert statements.histogram() == (counts, pytest.approx(sum_s, abs=2e-6))


@pytest.mark.sampled
@pytest.mark.parametrize("prepare", [False, True])
def test_served_statements_failures_and_commits_count_once(http, admin, service, prepare):
    with closing(psycopg.connect(f"postgresql://exdb@{service.address}/test?sslmode=disable", autocommit=True)) as one:
        for sql, counted in 2 * [
            ("BEGIN", 0),
            ("SAVEPOINT a", 0),
            ("UPDATE salary SET amount = 1", 1),
            ("COMMIT", 1),
            ("UPDATE salary SET amount = 2", 1),
            ("SELECT amount FROM salary WHERE id = 1", 1),
            ("SET application_name = 'a'", 1),
            ("SELECT generate_series(1, 30000)", 1),
        ]:
            before = total(http)
            one.execute(sql, prepare=prepare)
            assert total(http) - before == counted, sql
        before = total(http)
        with pytest.raises(psycopg.IntegrityError):
            one.execute("INSERT INTO salary VALUES (1, 0)")
        assert total(http) == before + 1


@pytest.mark.sampled
@pytest.mark.parametrize("is_served", [False, True])
def test_the_queries_within_a_utility_statement_do_not_count(http, admin, service, is_served, monkeypatch):
    monkeypatch.setattr(statement_timer, "FAST_S", 60)
    monkeypatch.setattr(statement_timer, "TIMED_FIRST", 1)
    with closing(psycopg.connect(f"postgresql://exdb@{service.address}/test?sslmode=disable", autocommit=True)) as one:
        execute = one.execute if is_served else admin.execute
        execute("PREPARE p (int) AS SELECT 1 / $1")
        for sql in 2 * [
            "EXECUTE p(1)",
            "/* x */ EXECUTE p(1)",
            "EXPLAIN EXECUTE p(1)",
            "DECLARE c CURSOR WITH HOLD FOR TABLE salary",
            "FETCH c",
            "CLOSE c",
            "CREATE TABLE made AS EXECUTE p(1)",
            "DROP TABLE made",
            "DO $$ BEGIN PERFORM FROM salary; END $$",
            "SELECT 1",
        ]:
            before = total(http)
            execute(sql)
            assert total(http) - before == 1, sql
        for sql in "EXECUTE p(0)", "EXECUTE p(1 / 0)", "EXECUTE missing":
            before = total(http)
            with pytest.raises((psycopg.Error, exdbsql.Error)):
                execute(sql)
            assert total(http) - before == 1, sql
