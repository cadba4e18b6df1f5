"""Row locks work during a rolling upgrade, under a released leader and under a current one."""

import pytest
import released

import exdbsql
import loopback

INCREMENT = "UPDATE c SET n = n + 1 WHERE id = 1 RETURNING n"


@pytest.mark.slow
def test_row_locks_during_a_rolling_upgrade(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE c (id integer PRIMARY KEY, n integer);", False)
    try:
        cluster.start_all()
        with cluster.connect(0) as con:
            con.execute("INSERT INTO c VALUES (1, 0), (2, 0)")
        for step, node in enumerate((0, 1, 2), 1):
            cluster.upgraded |= {0, 1} & {node}
            assert cluster.terminate(node) == 0  # a restarted node does not lead
            cluster.start(node)
            cluster.wait_ready(node)
            with cluster.connect(0) as holder, cluster.connect(0) as waiter, cluster.connect(2) as old:
                for con in (holder, waiter):
                    con.execute("SET row_locks = wait")
                holder.execute("BEGIN")
                holder.execute("SELECT * FROM c WHERE id = 2 FOR SHARE")
                assert holder.execute(INCREMENT).fetchall() == [(step,)]
                waiter.execute("SET lock_timeout = 50")
                with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
                    waiter.execute(INCREMENT)
                holder.execute("LOCK TABLE c IN ACCESS SHARE MODE")
                holder.commit()
                old.execute("SET read_consistency = linearizable")
                assert old.execute("SELECT n FROM c WHERE id = 1").fetchall() == [(step,)]
        assert not any("unknown kind" in cluster.log(node) for node in range(3))
    finally:
        cluster.stop()


@pytest.mark.slow
def test_skip_locked_and_lock_timeout_under_a_released_leader(tmp_path):
    with released.running(tmp_path, "CREATE TABLE c (id integer PRIMARY KEY, n integer);", upgraded=(2,)) as cluster:
        cluster.pin_leader(1)
        with cluster.connect_consistent(1) as holder, cluster.connect_consistent(2) as worker:
            holder.execute("INSERT INTO c SELECT generate_series(1, 60), 0")
            for con in (holder, worker):
                con.execute("SET row_locks = wait")
                con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
            holder.execute("SELECT FROM c WHERE id <= 40 OR id = 42 FOR UPDATE")
            take = "SELECT id FROM c ORDER BY id OFFSET ? LIMIT ? FOR UPDATE SKIP LOCKED"
            assert worker.execute(take, [0, 3]).fetchall() == [(41,), (43,), (44,)]
            assert holder.execute(take, [40, 2]).fetchall() == [(42,), (45,)]
            worker.execute("SET lock_timeout = 50")
            with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
                worker.execute(INCREMENT)
            for con in (holder, worker):
                con.rollback()
        assert not any("malformed" in cluster.log(node) for node in range(3))
