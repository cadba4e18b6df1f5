"""Waiting locks work in a cluster with nodes of the latest release, whichever kind of node leads."""

from concurrent.futures import ThreadPoolExecutor
from itertools import permutations

import pytest
import released

import exdbsql
from waiting import DEADLINE_S

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE parent (id integer PRIMARY KEY, n integer, tag text UNIQUE);
CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES parent);
"""
INCREMENT = "UPDATE parent SET n = n + 1 WHERE id = 1 RETURNING n"
UPSERT = "INSERT INTO parent VALUES (3, 1, 'c') ON CONFLICT (id) DO UPDATE SET n = parent.n + 1 RETURNING n"


@pytest.fixture(scope="module", params=["released leader", "current leader"])
def cluster(request, tmp_path_factory):
    """`roles` has the ids of the leader, a released follower and a current follower."""
    upgraded = (1, 2) if request.param == "current leader" else (2,)
    folder = tmp_path_factory.mktemp("mixed")
    with released.running(folder, SCHEMA, upgraded=upgraded) as made:
        made.roles = {"leader": 1, "old": 0, "new": 2}
        made.pin_leader(1)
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


def test_alter_table(sessions):
    holder, waiter = sessions
    holder.execute("ALTER TABLE parent ADD extra integer DEFAULT 7")
    holder.commit()
    assert waiter.execute("UPDATE parent SET extra = extra + 1 WHERE id = 1 RETURNING extra").fetchall() == [(8,)]
    waiter.execute("ALTER TABLE parent DROP extra")
    assert holder.execute("SELECT * FROM parent ORDER BY id").fetchall() == [(1, 0, "a"), (2, 0, "b")]
