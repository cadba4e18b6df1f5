"""With ``activity_scope = cluster``, a node of the latest release is left out with a warning."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import released

from waiting import eventually


@pytest.mark.slow
def test_a_released_leader_is_left_out(tmp_path):
    with released.running(tmp_path, "CREATE TABLE t (id integer PRIMARY KEY);", upgraded=(1,)) as cluster:
        cluster.pin_leader(0)
        with psycopg.connect(cluster.url(1), autocommit=True) as con:
            con.execute("SET synchronous_commit = 'all'")
            con.execute("ALTER ROLE exdb SET activity_scope = cluster")
        old, admin, waiter = cons = [psycopg.connect(cluster.url(node), autocommit=True) for node in (0, 1, 1)]
        with old, admin, waiter, ThreadPoolExecutor() as pool:
            pids, warnings = [con.info.backend_pid for con in cons], []
            admin.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
            query = "SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity WHERE pid = ANY (%s)"
            admin.execute("SELECT pg_advisory_lock(1)")
            pool.submit(waiter.execute, "SELECT pg_advisory_lock(1)")
            try:
                expected = {pids[1]: [], pids[2]: [pids[1]]}
                eventually(lambda: warnings.clear() or dict(admin.execute(query, [pids]).fetchall()) == expected)
                assert warnings == ["the sessions of node 0 are left out: node 0 runs an older version"]
            finally:
                admin.execute("SELECT pg_advisory_unlock(1)")
            assert admin.execute("SELECT pg_terminate_backend(%s)", pids[:1]).fetchall() == [(False,)]
            assert old.execute("SELECT 1").fetchall() == [(1,)]
