"""What statements leave behind: bounded caches, and the state that a session holds."""

import gc
import tracemalloc
from contextlib import contextmanager
from unittest.mock import Mock

import pytest

import exdbsql as exdb
from exdbsql.commands.planning import cache_budget
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.monitoring import statements
from exdbsql.pgwire.backend import message
from exdbsql.pgwire.handler import MessageHandler
from exdbsql.pgwire.output import Output
from exdbsql.scheduling.executors import Executor
from exdbsql.schema.memory import caches
from exdbsql.session.limits import memory_budget
from exdbsql.session.transactions import held_state

MB = 2**20
LONG = "x" * 50_000


@pytest.fixture
def database(monkeypatch):
    monkeypatch.setattr(cache_budget, "_MOST_PLAN_BYTES", MB)
    monkeypatch.setattr(cache_budget, "_LEAST_PLAN_BYTES", MB)
    monkeypatch.setattr(caches, "LONG_KEYS", 100_000)
    monkeypatch.setattr(held_state, "ALLOWED_BYTES", 20_000)
    database = Database("exdb", Engine(Dictionary()))
    yield database
    database.close()


@pytest.fixture
def session(database):
    session = database.open_session()
    session.autocommit = True
    session.run("CREATE TABLE t (a integer, s text)")
    return session


@contextmanager
def retaining_at_most(size):
    tracemalloc.start()
    try:
        yield
        gc.collect()
        assert tracemalloc.get_traced_memory()[0] < size
    finally:
        tracemalloc.stop()


@pytest.mark.sampled
@pytest.mark.parametrize(
    "script",
    [
        "SELECT length('{n}{long}')",
        "SELECT length('{long}') AS c{n}",
        "SET app.k = '{n}{long}'",
        "BEGIN /* {n}{long} */;COMMIT",
        "SET search_path = s{n};SELECT length('{long}')",
        "SET timezone = 'Asia/Tokyo';SELECT length('{n}{long}')",
        "SELECT 'a' LIKE '{n}{long}%'",
        "SELECT jsonb_path_exists('1', '$.\"{n}{long}\"')",
    ],
)
def test_distinct_long_statements_leave_a_bounded_amount(session, monkeypatch, script):
    monkeypatch.setattr("exdbsql.monitoring.query_text.MAX_LENGTH", 100)

    def run(n):
        for sql in script.format(n=n, long=LONG).split(";"):
            session.run(sql)

    run(0)
    with retaining_at_most(1.5 * MB):
        for n in range(1, 41):
            run(n)


def test_a_flood_of_texts_evicts_no_plan_and_a_long_text_stays_cached(session):
    plan = session.plan("SELECT a FROM t").statement
    for n in range(20):
        session.run(f"SELECT length('{n}{LONG}')")
    assert session.plan("SELECT a FROM t").statement is plan
    sql = f"SELECT length('{LONG * 10}')"
    assert session.plan(sql) is session.plan(sql)


def test_a_text_cache_keeps_its_newest_entry_and_many_short_ones(database):
    misses = []
    cached = caches.text_cache(512)(misses.append)
    keys = [f"{n:0250}" for n in range(500)]
    for key in (*keys, *keys, LONG * 3, LONG * 3):
        cached(key)
    assert misses == [*keys, LONG * 3]
    cached(LONG)
    assert cached.cache_info().currsize == 1


def test_statement_statistics_bound_their_text(monkeypatch):
    monkeypatch.setattr(statements, "MAX_TEXT_BYTES", 100_000)
    statistics = statements.StatementStatistics()
    for n in range(100):
        statistics.usage_of(1, "", n, f"SELECT c{n} /* {LONG[:4000]} */")
    assert 20 <= len(statistics.entries()) <= 26


def test_a_full_node_evicts_large_caches_before_it_refuses_writes(database, session, monkeypatch):
    session.run(f"SELECT length('{LONG}')")
    cached = session.plans.statements.planned
    monkeypatch.setattr(memory_budget, "resident_bytes", lambda: 99 * MB if cached else 10 * MB)
    memory_budget.MemoryBudget(database.engine, 100 * MB).enforce()
    assert not cached
    assert database.engine.memory.allowed_growth is None


def test_eviction_spares_small_caches(session):
    planned = session.plan("SELECT a FROM t")
    caches.evict_caches()
    assert session.plan("SELECT a FROM t") is planned


@pytest.mark.parametrize(
    "script",
    [
        "PREPARE p{n} AS SELECT 1",
        "SET app.k{n} = 1",
        "SELECT set_config('app.k{n}', '1', true)",
        "LISTEN c{n}",
        "SAVEPOINT s",
        "SAVEPOINT s;SET app.k = '{n:05000}'",
        "DECLARE c{n} CURSOR FOR SELECT 1",
    ],
)
def test_a_session_cannot_hoard_on_a_full_node(database, session, script):
    def run(first, count):
        session.run("BEGIN")
        for n in range(first, first + count):
            for sql in script.format(n=n).split(";"):
                session.run(sql)
        session.run("COMMIT")

    database.engine.memory.allowed_growth = MB
    run(0, 2)
    with pytest.raises(exdb.OperationalError, match="this session holds too much") as caught:
        run(2, 50)
    assert caught.value.sqlstate == "53200"
    for sql in ("ROLLBACK", "SET statement_timeout = 0", "UNLISTEN *", "RESET ALL", "DEALLOCATE ALL"):
        session.run(sql)
    database.engine.memory.allowed_growth = None
    run(100, 50)


@pytest.mark.parametrize("kind", ["statements", "portals"])
def test_named_statements_and_portals_cannot_hoard_on_a_full_node(database, session, kind):
    executor = Executor(session, Mock(), Mock())
    executor.is_in_pool = True
    handler = MessageHandler(executor, Output(session, Mock()), MB)
    session.run("BEGIN")
    database.engine.memory.allowed_growth = MB
    data, long = message(b"P", b"\0SELECT $1\0\0\0"), LONG[:5000].encode()
    for n in range(10):
        if kind == "statements":
            data += message(b"P", b"n%d\0SELECT '%s'\0\0\0" % (n, long))
        else:
            data += message(b"B", b"n%d\0\0\0\0\0\1%s%s\0\0" % (n, len(long).to_bytes(4), long))
    assert b"C53200\0" in b"".join(handler.reply(bytes([byte])) for byte in data)
    assert 0 < len(session.prepared) + len(session.block.cursors) < 5


def test_an_ended_session_holds_nothing(session):
    with retaining_at_most(MB // 2):
        for n in range(15):
            session.run(f"SET app.k{n} = '{n}{LONG}'")
            session.run(f"PREPARE p{n} AS SELECT 1 /* {n}{LONG} */")
        session.close()
        caches.evict_caches()
