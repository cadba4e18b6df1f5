"""LISTEN and NOTIFY on one node, embedded and remote."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.common import notifications
from waiting import DEADLINE_S


@pytest.fixture
def listener(connect):
    con = connect()
    con.autocommit = True
    con.execute("LISTEN a")
    return con


def run(con, script):
    for sql in script.split(";"):
        con.execute(sql)


def arrived(con):
    return [one.payload for one in con.notifies(timeout=0)]


@pytest.mark.parametrize(
    ("script", "payloads"),
    [
        ("NOTIFY A; SELECT pg_notify('a', NULL); SELECT pg_notify('A', 'x')", ["", ""]),
        ("BEGIN; NOTIFY a, '2'; NOTIFY a, '1'; NOTIFY a, '2'; COMMIT", ["2", "1"]),
        ("BEGIN; NOTIFY a; ROLLBACK", []),
        ("BEGIN; SAVEPOINT s; NOTIFY a, '1'; NOTIFY a; ROLLBACK TO s; NOTIFY a, '1'; COMMIT", ["1"]),
        ("BEGIN; UNLISTEN a; LISTEN b; ROLLBACK; NOTIFY a, '1'; NOTIFY b", ["1"]),
        ("BEGIN; NOTIFY b, '1'; NOTIFY a; UNLISTEN *; LISTEN b; COMMIT", ["1"]),
        ("DISCARD ALL; NOTIFY a", []),
        ("NOTIFY a; BEGIN", []),
        ("CREATE TEMP TABLE x (n int); INSERT INTO x VALUES (7) RETURNING pg_notify('a', n::text)", ["7"]),
    ],
)
def test_transactions(listener, script, payloads):
    run(listener, script)
    assert arrived(listener) == payloads


@pytest.mark.parametrize("arguments", [("", "x"), (None, "x"), ("c" * 64, ""), ("a", "é" * 4000)], ids=range(4))
def test_a_failed_statement_sends_nothing(listener, arguments):
    with pytest.raises(exdbsql.DataError):
        listener.execute("SELECT pg_notify('a', 'first'), pg_notify(?, ?)", arguments)
    listener.execute("NOTIFY a, 'next'")
    assert arrived(listener) == ["next"]


def test_concurrent_senders_arrive_in_commit_order(listener, connect):
    def send(con):
        con.autocommit = True
        for _ in range(40):
            con.execute("UPDATE t SET price = price + 1 RETURNING pg_notify('a', price::int::text)")

    listener.execute("INSERT INTO t VALUES (1, '', 0)")
    with ThreadPoolExecutor() as pool:
        pool.map(send, [connect() for _ in range(3)])
        assert [int(one.payload) for one in listener.notifies(timeout=DEADLINE_S, stop_after=120)] == [*range(1, 121)]


def test_a_full_queue_reports_its_gap(listener, monkeypatch):
    monkeypatch.setattr(notifications, "QUEUE_SIZE", 2 * notifications.size_of("1"))
    listener.execute("SELECT pg_notify('a', n::text) FROM generate_series(1, 5) n")
    assert [next(listener.notifies(timeout=0)).payload for _ in range(2)] == ["1", "2"]
    with pytest.raises(exdbsql.OperationalError, match="lost"):
        arrived(listener)
    listener.execute("NOTIFY a, '6'")
    assert arrived(listener) == ["6"]


def test_waiting_needs_a_commit(con):
    con.execute("LISTEN a")
    with pytest.raises(exdbsql.OperationalError, match="inside a transaction"):
        next(con.notifies())


def test_asyncio_and_cancellation(listener):
    async def main():
        async with exdbsql.AsyncConnection(listener) as con:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(con.notifies()), 0.02)
            await con.execute("NOTIFY a, 'x'")
            return [one[:2] async for one in con.notifies(stop_after=1)]

    assert asyncio.run(main()) == [("a", "x")]
