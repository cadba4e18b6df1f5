"""Of many waiting sessions only the first polls, and the others still notice what concerns them."""

from concurrent.futures import ThreadPoolExecutor
from threading import get_ident

import pytest

import exdbsql
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.session.locking import long_waits
from exdbsql.session.locking.lock_manager import LocalLocks
from waiting import DEADLINE_S, eventually


@pytest.fixture
def queue(database):
    return database.locks.waiters[database.locks.local]


@pytest.fixture
def wait(con, connect, queue):
    """Yield a function that queues a new session behind `con`, and returns it with the future of its statement."""
    con.execute("SELECT pg_advisory_xact_lock(1)")

    def start(*settings):
        other, before = connect(), len(queue)
        for sql in settings:
            other.execute(sql)
        result = pool.submit(other.execute, "SELECT pg_advisory_xact_lock_shared(1)")
        eventually(lambda: result.done() or len(queue) > before)
        return other, result

    with ThreadPoolExecutor(20) as pool:
        yield start
        con.rollback()
    assert queue == []


def test_the_number_of_polls_does_not_grow_with_the_waiters(wait, monkeypatch):
    intervals_s = {}

    class Alarm(Call):
        def wait(self, timeout_s):
            intervals_s[get_ident()] = timeout_s
            return super().wait(timeout_s)

    monkeypatch.setattr(long_waits, "Call", Alarm)
    for _ in range(10):
        wait()
    eventually(lambda: sorted(intervals_s.values()) == [long_waits.POLL_S] + 9 * [10 * long_waits.POLL_S])


def test_a_waiter_needs_no_poll_for_a_cancellation_a_timeout_or_a_grant(con, wait, monkeypatch):
    monkeypatch.setattr(long_waits, "POLL_S", 10 * DEADLINE_S)
    _, granted = wait()
    other, cancelled = wait()
    other.cancel()
    assert cancelled.exception(DEADLINE_S).sqlstate == "57014"
    for setting, state in ("statement_timeout", "57014"), ("lock_timeout", "55P03"):
        assert wait(f"SET {setting} = 200")[1].exception(DEADLINE_S).sqlstate == state
    con.rollback()
    assert granted.exception(DEADLINE_S) is None


def test_an_error_of_the_lock_table_passes_from_each_first_waiter_to_the_next(wait, queue, monkeypatch):
    monkeypatch.setattr(long_waits, "POLL_S", 10 * DEADLINE_S)
    waiters = [wait() for _ in range(3)]

    def fail(*_):
        raise exdbsql.OperationalError("no answer can come")

    monkeypatch.setattr(LocalLocks, "poll", fail)
    queue[0]()
    assert [result.exception(DEADLINE_S).message for _, result in waiters] == 3 * ["no answer can come"]
