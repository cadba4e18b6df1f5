"""An embedded call does not hang behind an idle connection that only its own thread could use."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from greenlet import greenlet

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.session.locking import lock_owner
from waiting import eventually

from .. import real_nodes

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, v int)"
UPDATE = "UPDATE t SET v = v + 1 WHERE id = 1"


@pytest.fixture(scope="module", params=["standalone", pytest.param("follower", marks=pytest.mark.slow)])
def database(request, tmp_path_factory):
    if request.param == "follower":
        with real_nodes.nodes(tmp_path_factory.mktemp("own"), (1, 1, 1), SCHEMA) as cluster:
            yield [*cluster.databases.values()][-1]
    else:
        with Database("test", Engine(exdbsql.load_dictionary(SCHEMA))) as database:
            yield database


@pytest.fixture
def connections(database, monkeypatch):
    monkeypatch.setattr(lock_owner, "OWN_WAIT_S", 0.02)
    with closing(database.connect()) as holder, closing(database.connect()) as waiter:
        holder.execute("DELETE FROM t")
        holder.execute("INSERT INTO t VALUES (1, 0), (2, 0)")
        holder.commit()
        for one in holder, waiter:
            one.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        yield holder, waiter


def keeps_waiting(waiter):
    """The wait outlasts several checks."""
    waiter.execute("SET lock_timeout = 200")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        waiter.execute(UPDATE)


@pytest.mark.parametrize("sql", [UPDATE, "LOCK TABLE t", "SELECT pg_advisory_xact_lock(1)"])
def test_the_call_fails_and_the_holder_goes_on(connections, sql):
    holder, waiter = connections
    holder.execute(sql)
    with pytest.raises(exdbsql.OperationalError, match="idle connection of the same thread") as caught:
        waiter.execute(sql)
    assert caught.value.sqlstate == "40P01"
    holder.execute(UPDATE)
    holder.commit()


def test_the_wait_may_pass_through_another_thread(database, connections):
    holder, waiter = connections
    holder.execute("UPDATE t SET v = 5 WHERE id = 2")
    with closing(database.connect()) as middle, ThreadPoolExecutor(1) as pool:
        for sql in "BEGIN ISOLATION LEVEL READ COMMITTED", UPDATE, "UPDATE t SET v = 6 WHERE id = 2":
            blocked = pool.submit(middle.execute, sql)
        eventually(lambda: holder.execute("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'").fetchall())
        with pytest.raises(exdbsql.OperationalError, match="same thread"):
            waiter.execute(UPDATE)
        holder.rollback()
        blocked.result()


def test_another_thread_has_used_the_holder_last(connections):
    holder, waiter = connections
    holder.execute(UPDATE)
    (thread := threading.Thread(target=holder.execute, args=["TABLE t"])).start()
    thread.join()
    keeps_waiting(waiter)


def test_another_greenlet_has_used_the_holder(connections):
    holder, waiter = connections
    greenlet(holder.execute).switch(UPDATE)
    keeps_waiting(waiter)


def test_the_tasks_of_a_pool_share_its_thread(connections):
    holder, waiter = connections

    async def tasks():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.to_thread(holder.execute, UPDATE)
        await asyncio.to_thread(keeps_waiting, waiter)

    asyncio.run(tasks())


def test_read_committed_waits_whatever_the_setting_says(connections):
    holder, waiter = connections
    holder.execute(UPDATE)
    waiter.execute("SET row_locks = optimistic")
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(lambda: waiter.execute(f"{UPDATE} RETURNING v").fetchall())
        eventually(lambda: holder.execute("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'").fetchall())
        holder.commit()
        assert result.result() == [(2,)]
    assert holder.execute(UPDATE).rowcount == 1  # Its next transaction is optimistic again, and does not wait.


ENDED_THREADS = """
import gc, threading, time, exdbsql
connection = exdbsql.connect()
connection.execute("CREATE TABLE t (id int)")
connection.commit()
connection.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
for _ in range(20):
    gc.freeze()
    (thread := threading.Thread(target=connection.execute, args=["INSERT INTO t VALUES (1)"])).start()
    thread.join()
    time.sleep(0.01)
    gc.unfreeze()
    gc.collect()
print(connection.execute("SELECT count(*) FROM t").fetchone()[0])
"""


def test_a_frozen_connection_survives_the_end_of_its_last_thread():
    done = subprocess.run([sys.executable, "-c", ENDED_THREADS], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "20\n"), done.stderr
