"""pg_stat_activity, pg_backend_pid and pg_cancel_backend."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def sessions(tmp_path):
    """Two connections, and the second one's ID."""
    with closing(exdbsql.connect(tmp_path / "db")) as first, closing(exdbsql.connect(tmp_path / "db")) as second:
        first.autocommit = second.autocommit = True
        yield first, second, second.execute("SELECT pg_backend_pid()").fetchone()[0]


def others(connection):
    return connection.execute("SELECT pid, state, query FROM pg_stat_activity WHERE pid <> pg_backend_pid()").fetchall()


def test_the_view_follows_a_session(sessions):
    first, second, pid = sessions
    assert others(first) == [(pid, "idle", "SELECT pg_backend_pid()")]
    second.execute("BEGIN")
    assert others(first) == [(pid, "idle in transaction", "BEGIN")]
    with pytest.raises(exdbsql.DataError):
        second.execute("SELECT 1 / 0")
    assert others(first) == [(pid, "idle in transaction (aborted)", "SELECT 1 / 0")]


def test_a_closed_session_leaves_the_view(sessions, tmp_path):
    first = sessions[0]
    with closing(exdbsql.connect(tmp_path / "db")) as third:
        (pid,) = third.execute("SELECT pg_backend_pid()").fetchone()
        assert len(others(first)) == 2
    assert len(others(first)) == 1
    assert first.execute(f"SELECT pg_cancel_backend({pid})").fetchall() == [(False,)]


def test_a_statement_can_be_cancelled(sessions):
    first, second, _ = sessions
    with ThreadPoolExecutor() as pool:
        sleeping = pool.submit(second.execute, "SELECT pg_sleep(30)")
        while not sleeping.done():
            first.execute(
                "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()"
            )
            time.sleep(0.01)
    assert sleeping.exception().sqlstate == "57014"


def test_another_role_can_neither_read_nor_cancel_a_statement(sessions):
    first, _, pid = sessions
    first.execute("CREATE ROLE guest")
    first.execute("SET ROLE guest")
    assert others(first) == [(pid, None, "<insufficient privilege>")]
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied"):
        first.execute(f"SELECT pg_cancel_backend({pid})")
