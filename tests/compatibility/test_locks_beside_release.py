"""Locks, ordered sequences and current reads work beside the latest release, whichever kind of node leads."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import permutations

import psycopg
import pytest
import released

import exdbsql
from waiting import DEADLINE_S, eventually

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE parent (id integer PRIMARY KEY, n integer, tag text UNIQUE);
CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES parent);
CREATE TABLE queue (id integer PRIMARY KEY);
CREATE TABLE counted (id serial PRIMARY KEY);
CREATE TABLE p (k int, v int) PARTITION BY LIST (k);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2);
"""
INCREMENT = "UPDATE parent SET n = n + 1 WHERE id = 1 RETURNING n"
UPSERT = "INSERT INTO parent VALUES (3, 1, 'c') ON CONFLICT (id) DO UPDATE SET n = parent.n + 1 RETURNING n"


@pytest.fixture(scope="module", params=["released leader", "current leader"])
def cluster(request, tmp_path_factory):
    """`roles` has the ids of the leader, a released follower and a current follower."""
    upgraded = (1, 2) if request.param == "current leader" else (2,)
    folder = tmp_path_factory.mktemp("mixed")
    keys = "db_segment_size = 50_000_000"  # A transaction then keeps 20,000 row locks.
    with released.running(folder, SCHEMA, upgraded=upgraded, keys=keys) as made:
        made.roles = {"leader": 1, "old": 0, "new": 2}
        made.pin_leader(1)
        made.query(1, "INSERT INTO queue SELECT generate_series(1, 21000)")
        yield made


def connect(cluster, role):
    con = cluster.connect_consistent(cluster.roles[role])
    con.execute("SET row_locks = wait")
    con.execute(f"SET statement_timeout = '{DEADLINE_S:.0f}s'")
    con.execute("SET default_transaction_isolation = 'read committed'")
    return con


@pytest.fixture(params=list(permutations(["leader", "old", "new"], 2)), ids="-".join)
def roles(request):
    return request.param


@pytest.fixture
def sessions(cluster, roles):
    """The holder of a lock, in a transaction, and a session on another node."""
    logged = [len(cluster.log(node, 0)) for node in range(3)]
    with connect(cluster, roles[0]) as holder, connect(cluster, roles[1]) as waiter:
        for sql in ("DELETE FROM child", "DELETE FROM parent", "INSERT INTO parent VALUES (1, 0, 'a'), (2, 0, 'b')"):
            holder.execute(sql)
        holder.execute("BEGIN")
        yield holder, waiter
    for node in range(3):
        news = cluster.log(node, 0)[logged[node] :].lower()
        assert not any(word in news for word in ("malformed", "closing the connection", "traceback")), news


def assert_waits(con, sql):
    con.execute("SET lock_timeout = 100")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        con.execute(sql)
    con.execute("RESET lock_timeout")


def after_commit(holder, waiter, sql):
    """Return the rows of a statement that must wait until the holder commits."""
    assert_waits(waiter, sql)
    with ThreadPoolExecutor() as pool:
        future = pool.submit(lambda: waiter.execute(sql).fetchall())
        holder.commit()
        return future.result(DEADLINE_S)


def test_an_update_waits_for_an_update(sessions):
    holder, waiter = sessions
    assert holder.execute(INCREMENT).fetchall() == [(1,)]
    assert waiter.execute("SELECT id FROM parent FOR UPDATE SKIP LOCKED").fetchall() == [(2,)]
    assert after_commit(holder, waiter, INCREMENT) == [(2,)]


def test_a_new_reference_excludes_a_deletion(sessions):
    holder, waiter = sessions
    holder.execute("INSERT INTO child VALUES (1, 1)")
    waiter.execute("INSERT INTO child VALUES (2, 2)")
    delete = "DELETE FROM parent WHERE id = 1 RETURNING id"
    with pytest.raises(exdbsql.IntegrityError, match="foreign key"):
        after_commit(holder, waiter, delete)
    kept = [(1,), (2,)]
    assert waiter.execute("SELECT id FROM parent ORDER BY id").fetchall() == kept
    assert waiter.execute("SELECT parent FROM child ORDER BY id").fetchall() == kept


def test_an_upsert_waits_for_an_upsert(sessions):
    holder, waiter = sessions
    assert holder.execute(UPSERT).fetchall() == [(1,)]
    assert after_commit(holder, waiter, UPSERT) == [(2,)]


def test_an_update_waits_for_lock_table(sessions):
    holder, waiter = sessions
    holder.execute("LOCK TABLE parent IN EXCLUSIVE MODE")
    assert after_commit(holder, waiter, INCREMENT) == [(1,)]


def test_lock_table_waits_for_an_update(sessions):
    holder, waiter = sessions
    holder.execute(INCREMENT)
    waiter.execute("BEGIN")
    waiter.execute("SET LOCAL lock_timeout = 100")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        waiter.execute("LOCK TABLE parent")
    waiter.rollback()
    holder.commit()
    waiter.execute("BEGIN")
    waiter.execute("LOCK TABLE parent")
    assert waiter.execute(INCREMENT).fetchall() == [(2,)]
    waiter.commit()


def test_skip_locked_with_a_limit(sessions):
    holder, waiter = sessions
    take = "SELECT id FROM queue WHERE id <= 60 ORDER BY id OFFSET ? LIMIT ? FOR UPDATE SKIP LOCKED"
    holder.execute("SELECT FROM queue WHERE id <= 40 OR id = 42 FOR UPDATE")
    waiter.execute("BEGIN")
    assert waiter.execute(take, [0, 3]).fetchall() == [(41,), (43,), (44,)]
    assert holder.execute(take, [40, 2]).fetchall() == [(42,), (45,)]


def test_a_follower_does_not_skip_a_table_that_is_locked_whole(cluster):
    """The follower has the other version than the leader."""
    follower, state = ("old", "40P01") if 1 in cluster.upgraded else ("new", "55P03")
    take = "SELECT id FROM queue WHERE id <= 3 ORDER BY id LIMIT 2 FOR UPDATE"

    def is_free():
        with suppress(exdbsql.OperationalError):
            return worker.execute(f"{take} NOWAIT").fetchall() == [(1,), (2,)]

    with connect(cluster, "leader") as holder, cluster.connect_consistent(cluster.roles[follower]) as worker:
        for row_locks in ("wait", "optimistic"):
            worker.execute(f"SET row_locks = {row_locks}")
            holder.execute("BEGIN")
            holder.execute("SELECT FROM queue WHERE id <= 3 FOR UPDATE")
            assert worker.execute(f"{take} SKIP LOCKED").fetchall() == []
            holder.rollback()
            holder.execute("BEGIN")
            holder.execute("SELECT FROM queue WHERE id > 3 FOR UPDATE")
            for clause, expected in (("SKIP LOCKED", state), ("NOWAIT", "55P03")):
                with pytest.raises(exdbsql.Error) as caught:
                    worker.execute(f"{take} {clause}")
                assert caught.value.sqlstate == expected
            holder.rollback()
            eventually(is_free)


def test_ddl_of_the_release_on_a_partition_delays_only_its_writers(cluster):
    with connect(cluster, "new") as new, connect(cluster, "old") as old, ThreadPoolExecutor() as pool:
        old.execute("INSERT INTO p SELECT 1, generate_series(1, 1100)")
        for ddl in "CREATE UNIQUE INDEX ON p1 (v)", "TRUNCATE p1":
            old.execute("BEGIN")
            old.execute(ddl)
            new.execute("INSERT INTO p VALUES (2, 0)")
            assert_waits(new, "INSERT INTO p VALUES (1, 0)")
            waiting = pool.submit(new.execute, "INSERT INTO p VALUES (2, 0), (1, 0)")
            old.execute("COMMIT")
            waiting.result()
        assert old.execute("SELECT k, count(*) FROM p GROUP BY k ORDER BY k").fetchall() == [(1, 1), (2, 4)]


def test_postgresql_clients_count_in_order_and_read_each_commit(cluster):
    def value(node, sql="INSERT INTO counted DEFAULT VALUES RETURNING id"):
        return clients[node].execute(sql).fetchone()[0]

    with ExitStack() as stack:
        clients = [stack.enter_context(psycopg.connect(url, autocommit=True)) for url in cluster.urls]
        for key, (writer, reader) in enumerate([*permutations(cluster.nodes, 2)] * 5, 1):
            assert value(writer) == key == value(reader, "SELECT count(*) FROM counted")
        for setter, start in ((0, 500), (2, 900)):
            value(setter, f"SELECT setval('counted_id_seq', {start})")
            assert [value(node) - start for node in cluster.nodes] == [1, 2, 3]
