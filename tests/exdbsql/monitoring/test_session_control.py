"""The queries with which administrators find and end sessions."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

import exdbsql
from exdbsql.monitoring.status import database_status
from waiting import eventually

ERRORS = (exdbsql.Error, psycopg.Error)


def activity(admin, pid, columns):
    return admin.execute(f"SELECT {columns} FROM pg_stat_activity WHERE pid = ?", (pid,)).fetchone()


def test_the_times_of_a_session(admin, client):
    connection, pid = client()
    for _ in range(2):
        for sql in ("BEGIN", "SELECT * FROM w", "SELECT pg_sleep(0.002)"):
            connection.execute(sql)
        times = activity(admin, pid, "backend_start, xact_start, query_start, state_change")
        assert sorted(set(times)) == list(times)
        connection.execute("COMMIT")
        assert activity(admin, pid, "state, xact_start") == ("idle", None)
    assert activity(admin, pid, "host(client_addr)") == (None if client.kind == "embedded" else "127.0.0.1",)


def test_a_session_that_waits_in_lock_table_is_active(admin, client):
    (holder, _), (waiter, waiter_pid) = client(), client()
    for sql in ("BEGIN", "LOCK TABLE w"):
        holder.execute(sql)
    for sql in ("SET lock_timeout = '30s'", "BEGIN"):
        waiter.execute(sql)
    with ThreadPoolExecutor() as pool:
        lock = pool.submit(waiter.execute, "LOCK TABLE w")
        eventually(lambda: activity(admin, waiter_pid, "state, wait_event_type") == ("active", "Lock"))
        holder.execute("COMMIT")
        lock.result()
    assert activity(admin, waiter_pid, "state, wait_event_type") == ("idle in transaction", "Client")
    waiter.execute("COMMIT")


@pytest.mark.sampled
@pytest.mark.parametrize("earlier_runs", [0, 1, 7])  # psycopg prepares a statement after five.
def test_a_statement_that_waits_for_a_table_is_the_session_s_query(admin, client, earlier_runs):
    (holder, _), (waiter, pid) = client(), client()
    query = f"SELECT v FROM w WHERE k = {'%s' if isinstance(waiter, psycopg.Connection) else '?'}"
    for sql in ("SET row_locks = wait", "SET lock_timeout = '30s'"):
        waiter.execute(sql)
    for _ in range(earlier_runs):
        waiter.execute(query, (1,))
    waiter.execute("BEGIN")
    (begun,) = activity(admin, pid, "query_start")
    for sql in ("SET row_locks = wait", "BEGIN", "LOCK TABLE w"):
        holder.execute(sql)
    with ThreadPoolExecutor() as pool:
        read = pool.submit(waiter.execute, query, (1,))
        eventually(lambda: activity(admin, pid, "wait_event_type") == ("Lock",))
        shown, start = activity(admin, pid, "query, query_start")
        holder.execute("COMMIT")
        read.result()
    waiter.execute("COMMIT")
    assert shown.startswith("SELECT v FROM w") and start != begun


def test_ending_an_idle_transaction_frees_its_waiter(admin, client, database):
    (holder, holder_pid), (waiter, waiter_pid), (other, _) = client(), client(), client()
    for connection, key in ((holder, 1), (other, 2)):
        for sql in ("SET row_locks = wait", "BEGIN", f"UPDATE w SET v = 100 WHERE k = {key}"):
            connection.execute(sql)
    waiter.execute("SET row_locks = wait")
    waiter.execute("SET lock_timeout = '30s'")
    with ThreadPoolExecutor() as pool:
        update = pool.submit(waiter.execute, "UPDATE w SET v = v + 1 WHERE k = 1")
        eventually(lambda: activity(admin, waiter_pid, "wait_event_type, wait_event") == ("Lock", "tuple"))
        pairs = admin.execute("""
            SELECT a.pid, b.pid, a.relation::regclass::text, a.waitstart IS NOT NULL FROM pg_locks a JOIN pg_locks b
            ON a.locktype = b.locktype AND a.relation IS NOT DISTINCT FROM b.relation AND a.pid <> b.pid
            AND a.page IS NOT DISTINCT FROM b.page AND a.tuple IS NOT DISTINCT FROM b.tuple WHERE NOT a.granted""")
        assert pairs.fetchall() == [(waiter_pid, holder_pid, "w", True)]
        for pid, others, is_blocked in (
            (waiter_pid, f"{{0,{holder_pid}}}", True),
            (waiter_pid, f"{{{waiter_pid}}}", False),
            (waiter_pid, "{}", False),
            (holder_pid, f"{{{waiter_pid}}}", False),
        ):
            answer = admin.execute(f"SELECT pg_isolation_test_session_is_blocked({pid}, '{others}')")
            assert answer.fetchall() == [(is_blocked,)]
        connections = database_status(database).connections
        assert (connections.total, connections.waiting, connections.idle_in_transaction) == (4, 1, 2)
        ended = admin.execute("""
            SELECT b.pid, pg_terminate_backend(b.pid, 30000)
            FROM pg_stat_activity a JOIN pg_stat_activity b ON b.pid = ANY (pg_blocking_pids(a.pid))
            WHERE b.state = 'idle in transaction' AND now() - b.state_change < interval '1 hour'""")
        assert ended.fetchall() == [(holder_pid, True)]
        update.result()
    with pytest.raises(ERRORS):
        holder.commit()
    assert admin.execute("SELECT v FROM w WHERE k = 1").fetchone() == (1,)


@pytest.mark.parametrize("sql", ["SELECT pg_sleep(60)", "SELECT pg_advisory_lock(1)"])
def test_a_running_statement_is_terminated(admin, client, sql):
    connection, pid = client()
    admin.execute("SELECT pg_advisory_lock(1)")
    with ThreadPoolExecutor() as pool:
        running = pool.submit(connection.execute, sql)
        eventually(lambda: activity(admin, pid, "state, query") == ("active", sql))
        assert activity(admin, pid, "pg_terminate_backend(pid, 30000)") == (True,)
    assert running.exception().sqlstate in (("57014", "08003") if client.kind == "embedded" else ("57P01",))
    assert admin.execute("SELECT pg_terminate_backend(?)", (pid,)).fetchone() == (False,)


def test_a_session_can_end_itself(admin, client):
    connection, pid = client()
    with pytest.raises(ERRORS):
        connection.execute("SELECT pg_terminate_backend(pg_backend_pid())")
    if isinstance(connection, psycopg.Connection):
        assert connection.closed
    eventually(lambda: activity(admin, pid, "pid") is None)


def test_termination_needs_the_role_of_the_session(admin, client):
    connection, pid = client()
    admin.execute("CREATE ROLE guest")
    admin.execute("SET ROLE guest")
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied to end a session"):
        activity(admin, pid, "pg_terminate_backend(pid)")
    assert activity(admin, pid, "client_addr, query_start") == (None, None)
    assert connection.execute("SELECT 1").fetchone() == (1,)
