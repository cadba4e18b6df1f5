"""Row locks work during a rolling upgrade, under a released leader and under a current one."""

from contextlib import suppress

import pytest
import released

import exdbsql
import loopback
from waiting import eventually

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


@pytest.mark.slow
@pytest.mark.parametrize(("leader", "follower", "state"), [(0, 1, "40P01"), (1, 0, "55P03")], ids=["old", "upgraded"])
def test_a_follower_does_not_skip_a_table_that_is_locked_whole(tmp_path, leader, follower, state):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = released.LEVEL_5_COMMIT, {0}
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE c (id integer PRIMARY KEY);", False)
    for path in tmp_path.glob("node*.toml"):  # A transaction then keeps 20,000 row locks.
        path.write_text(path.read_text().replace("[database]\n", "[database]\ndb_segment_size = 50_000_000\n"))
    take = "SELECT id FROM c WHERE id <= 3 ORDER BY id LIMIT 2 FOR UPDATE"
    try:
        cluster.start_all()
        cluster.pin_leader(leader)
        with cluster.connect_consistent(leader) as holder, cluster.connect_consistent(follower) as worker:
            holder.execute("INSERT INTO c SELECT generate_series(1, 21000)")
            holder.execute("SET row_locks = wait")
            for row_locks in ("wait", "optimistic"):
                worker.execute(f"SET row_locks = {row_locks}")
                holder.execute("BEGIN")
                holder.execute("SELECT FROM c WHERE id <= 3 FOR UPDATE")
                assert worker.execute(f"{take} SKIP LOCKED").fetchall() == []
                holder.rollback()
                holder.execute("BEGIN")
                holder.execute("SELECT FROM c WHERE id > 3 FOR UPDATE")
                for clause, expected in (("SKIP LOCKED", state), ("NOWAIT", "55P03")):
                    with pytest.raises(exdbsql.Error) as caught:
                        worker.execute(f"{take} {clause}")
                    assert caught.value.sqlstate == expected
                holder.rollback()
                eventually(lambda: is_free(worker, f"{take} NOWAIT"))
        assert not any("malformed" in cluster.log(node) for node in range(3))
    finally:
        cluster.stop()


def is_free(con, sql):
    with suppress(exdbsql.OperationalError):
        return con.execute(sql).fetchall() == [(1,), (2,)]
