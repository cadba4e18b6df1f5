"""DDL waits for the large exchanges of its tables, so that its entry has no work for each row."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import exdbsql as exdb
from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.bulk import preparation
from exdbsql.engine.distributed import pieces
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.engine.distributed.installation import Installation
from exdbsql.engine.distributed.prepared_exchange import PreparedExchange
from exdbsql.schema.threads.steps import BLOCKED
from waiting import DEADLINE_S, eventually

from .. import real_nodes
from .random_migrations import run

ROWS = 60
RELABEL = "ALTER TYPE mood RENAME VALUE 'a' TO 'z'"


@pytest.fixture
def pair(tmp_path, monkeypatch, request):
    """Node 1 has rows for node 0, which is the leader."""
    monkeypatch.setattr(pieces, "PIECE_ROWS", 10)
    monkeypatch.setattr("exdbsql.engine.mvcc.staged_batch._JOURNALED_BYTES", 0)
    monkeypatch.setattr(preparation, "EXCHANGE_IDLE_S", DEADLINE_S)
    place = getattr(request, "param", "disk")
    with real_nodes.nodes(tmp_path, (2, 1), is_disk=True) as nodes:
        run(
            nodes.connect(1),
            f"""ALTER CLUSTER UPGRADE; CREATE TYPE mood AS ENUM ('a');
            CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, m mood) WITH (storage = '{place}');
            INSERT INTO d VALUES (0, 'a'); SCATTER d TO 0; INSERT INTO d SELECT generate_series(1, {ROWS}), 'a'""",
        )
        yield nodes


@pytest.fixture
def long_steps(pair, monkeypatch):
    """The names of the methods that have worked on all rows under a commit lock."""
    called = []

    def record(owner, name, is_long):
        method = getattr(owner, name)

        def recorded(self, *arguments):
            if is_long(self):
                called.append(name)
            return method(self, *arguments)

        monkeypatch.setattr(owner, name, recorded)

    record(Installation, "complete", lambda one: not one.is_done)
    record(PreparedExchange, "move", lambda one: one.rows)
    record(Builder, "_finished", lambda one: type(one) is not Builder)
    return called


@contextmanager
def held_scatter(nodes, monkeypatch, method):
    """Hold a SCATTER before a method of its target. Yield a pool of threads, and the event that releases it."""
    reached, released, steps = threading.Event(), threading.Event(), getattr(Exchange, method)

    def held(*arguments):
        reached.set()
        while not released.is_set():
            yield BLOCKED
        return (yield from steps(*arguments))

    monkeypatch.setattr(Exchange, method, held)
    with ThreadPoolExecutor() as pool:
        scatter = pool.submit(nodes.connect(1).execute, "SCATTER d TO 0")
        try:
            assert reached.wait(DEADLINE_S)
            yield pool, released
        finally:
            released.set()
        scatter.result(DEADLINE_S)


def is_waiting(nodes):
    return ("waiting for an exchange",) in nodes.connect(0).execute("SELECT phase FROM exdb_ddl_progress()").fetchall()


@pytest.mark.parametrize(
    ("pair", "method", "origin", "ddl", "query"),
    [
        ("disk", "finish", 1, RELABEL, "SELECT count(*) FROM d WHERE m = 'z'"),
        ("disk", "_install", 0, RELABEL, "SELECT count(*) FROM d WHERE m = 'z'"),
        ("memory", "_install", 1, RELABEL, "SELECT count(*) FROM d WHERE m = 'z'"),
        ("disk", "_install", 1, "CREATE INDEX ON d (m)", "SELECT count(*) FROM d WHERE m = 'a'"),
        ("disk", "_install", 1, "ALTER TABLE d RENAME TO e", "SELECT count(*) FROM e"),
    ],
    indirect=["pair"],
)
def test_ddl_waits_while_others_commit(pair, monkeypatch, long_steps, method, origin, ddl, query):
    with held_scatter(pair, monkeypatch, method) as (pool, released):
        changed = pool.submit(run, pair.connect(origin), f"SET synchronous_commit = 'all'; {ddl}")
        eventually(lambda: is_waiting(pair))
        run(pair.connect(1), "INSERT INTO t VALUES (1, 'other'); ALTER TABLE x ADD w int")
        assert not changed.done()
        released.set()
        changed.result(DEADLINE_S)
    assert not long_steps
    assert [pair.connect(one).execute(query).fetchall() for one in (0, 1)] == [[(ROWS + 1,)]] * 2


def test_the_wait_can_be_cancelled(pair, monkeypatch):
    with held_scatter(pair, monkeypatch, "finish"):
        with pytest.raises(exdb.OperationalError, match="statement timeout"):
            run(pair.connect(1), "SET statement_timeout = 300; DROP TABLE d")
        eventually(lambda: not is_waiting(pair))
    assert pair.connect(0).execute("SELECT count(*) FROM d").fetchall() == [(ROWS + 1,)]


@pytest.mark.parametrize("limit", ["EXCHANGE_IDLE_S", "LONGEST_WAIT_S"])
def test_the_wait_has_limits(pair, monkeypatch, long_steps, limit):
    monkeypatch.setattr(preparation, limit, 0)
    with held_scatter(pair, monkeypatch, "finish"):
        run(pair.connect(1), f"SET synchronous_commit = 'all'; {RELABEL}")
    assert long_steps == ["move"]
    assert pair.connect(0).execute("SELECT count(*) FROM d WHERE m = 'z'").fetchall() == [(ROWS + 1,)]
