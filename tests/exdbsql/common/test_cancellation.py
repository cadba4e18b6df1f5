"""Statements stop at yield points, and only the statement that was meant stops."""

import subprocess
import sys

import pytest
from greenlet import getcurrent, greenlet

import exdbsql
from exdbsql.engine.query.runtime.ordering import sorted_in_runs
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.schema.threads.preemption import STRIDE, give_way, preempted, yielding
from exdbsql.schema.values.interval import Interval

pytestmark = pytest.mark.threads


@pytest.fixture(scope="module")
def con():
    made = exdbsql.connect()
    made.autocommit = True
    made.execute("CREATE EXTENSION pg_trgm")
    made.execute("CREATE EXTENSION hstore")
    made.execute(
        "CREATE FUNCTION fib(n int) RETURNS numeric IMMUTABLE LANGUAGE plpgsql"
        " AS 'BEGIN IF n < 2 THEN RETURN n; END IF; RETURN fib(n - 1) + fib(n - 2); END'"
    )
    yield made
    made.close()


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT fib(90)",
        "SELECT pg_sleep(1e6)",
        "DO 'BEGIN LOOP END LOOP; END'",
        "SELECT g FROM generate_series(1, 9000000000000000000) g WHERE g < 0 LIMIT 1",
        "SELECT g FROM generate_series(1.0, 1e30) g WHERE g < 0 LIMIT 1",
        "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL TABLE r) SELECT n FROM r WHERE n = 2 LIMIT 1",
    ],
)
def test_endless_statements_time_out(con, sql):
    con.execute("BEGIN")
    con.execute("SET LOCAL statement_timeout = 60")
    with pytest.raises(exdbsql.OperationalError, match="statement timeout"):
        con.execute(sql)
    con.execute("ROLLBACK")


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        ("similarity({}, 'a')", "word " * 20_000),
        ("to_tsvector({})", "word " * 2000),
        ("initcap({})", "word " * 2000),
        ("format({}, 1)", "%1$s" * 2000),
        ("{}::jsonb", str([1.5] * 2000)),
        ("{}::hstore", "a=>b," * 2000 + "a=>b"),
        ("{}::int[]", "{" + "1," * 2000 + "1}"),
        ("regexp_split_to_array({}, 'o+')", "word " * 2000),
    ],
    ids=lambda value: value[:12],
)
def test_a_function_on_a_large_value_does_not_finish(con, expression, text):
    finished = []
    con.create_function("cancelling", ["text"], "text", lambda value: con.cancel() or value)
    con.create_function("finish", ["boolean"], "text", finished.append)
    with pytest.raises(exdbsql.OperationalError, match="due to user request"):
        con.execute(f"SELECT finish({expression.format('cancelling(?)')} IS NULL)", (text,))
    assert not finished


def test_a_late_request_does_not_stop_the_next_statement():
    running = Cancellation()
    running.statement(running.cancel)
    running.cancel()
    running.run(give_way)
    assert running._at_yield_point not in preempted


def test_a_request_stays_pending_during_shielded_work():
    running, done = Cancellation(), []

    def work():
        running.cancel()
        done.append(running.shielded(give_way))
        done.append(give_way())

    with pytest.raises(exdbsql.OperationalError):
        running.run(work)
    assert done == [True]


def test_another_greenlet_of_the_thread_is_not_stopped():
    first, second, main = Cancellation(), Cancellation(), getcurrent()
    suspended = greenlet(first.run)
    suspended.switch(lambda: (main.switch(), give_way(), pytest.fail("not stopped")))
    first.cancel()
    second.run(give_way)
    with pytest.raises(exdbsql.OperationalError):
        suspended.switch()


@pytest.mark.parametrize("count", [0, 1, STRIDE, STRIDE + 1, STRIDE + 2, 3 * STRIDE])
def test_yielding_keeps_the_items_and_does_not_read_ahead(count):
    read = []
    source = (read.append(number) or number for number in range(count))
    assert [(number, len(read)) for number in yielding(source)] == [(number, number + 1) for number in range(count)]


@pytest.mark.sampled
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("days", [lambda n: n * 37 % 101, lambda n: n // 2, lambda n: -(n // 2), lambda n: -(n // 7)])
def test_a_sort_in_runs_is_stable(reverse, days):
    values = [Interval(0, days(number), 0) for number in range(6000)]
    assert list(map(id, sorted_in_runs(values, reverse=reverse))) == list(map(id, sorted(values, reverse=reverse)))


UNDER_GEVENT = """
from gevent import monkey; monkey.patch_all()
import exdbsql, gevent
con = exdbsql.connect()
con.autocommit = True

def run(sql):
    try:
        con.execute(sql)
    except exdbsql.Error as error:
        print(error.sqlstate)

sleeper = gevent.spawn(run, "SELECT pg_sleep(1e6)")
while not sleeper.dead:
    gevent.sleep(0.01)
    con.cancel()
run("SET work_mem = '20MB'")
run("SELECT array_agg(g) FROM generate_series(1, 10000000) g")
run("SET statement_timeout = 200")
run("SELECT pg_sleep(1e6)")
run("DO 'BEGIN LOOP END LOOP; END'")
"""


@pytest.mark.slow
def test_under_gevent():
    pytest.importorskip("gevent")
    done = subprocess.run([sys.executable, "-c", UNDER_GEVENT], capture_output=True, text=True, timeout=100, check=True)
    assert (done.stdout.split(), done.stderr) == (["57014", "53200", "57014", "57014"], "")
