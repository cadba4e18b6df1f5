"""A server goes on while a client's read waits for the disk."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import psycopg
import pytest

import exdbsql
from exdbsql.engine.disk.rocks import Cursor, Rocks
from exdbsql.scheduling.disk_waits import DiskWaits
from waiting import eventually

from ..real_nodes import DEADLINE_S

pytestmark = pytest.mark.rocksdb

LOOKUP = "SELECT v FROM doc WHERE id = {}"
UPDATE = "UPDATE doc SET v = v + 1 WHERE id = {} RETURNING v - 1"


class SlowDisk:
    """Holds chosen cold reads after they have their values. `threads` has the thread of each cold read."""

    def __init__(self, monkeypatch, clients):
        self.threads, self.released = [], threading.Event()
        self._clients, self._to_hold = clients, []
        multi_get = Rocks._multi_get

        def read(rocks, keys):
            values = multi_get(rocks, keys)
            self.threads.append(threading.current_thread().name.removeprefix("exdbsql-"))
            if self._to_hold:
                self._to_hold.pop().set()
                assert self.released.wait(DEADLINE_S)
            return values

        monkeypatch.setattr(Rocks, "_multi_get", read)

    def hold(self, con, sql, key):
        """Repeat a statement until it runs in the loop, and start it for a key. Return the future of its rows."""
        for other in range(1, 9):
            con.execute(sql.format(other))
        self._to_hold.append(is_held := threading.Event())
        rows = self._clients.submit(lambda: con.execute(sql.format(key)).fetchall())
        assert is_held.wait(DEADLINE_S)
        return rows


@pytest.fixture
def disk(database, service, monkeypatch):
    database.engine.is_debug = False
    with closing(database.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE doc (id int PRIMARY KEY, v int, body text) WITH (storage = disk)")
        con.execute("CREATE TABLE link (doc int REFERENCES doc) WITH (storage = memory)")
        con.execute("CREATE INDEX ON link (doc)")
        con.execute("INSERT INTO doc SELECT g, g, repeat('x', 1000) FROM generate_series(1, 200) g")
    evict(database)
    with ThreadPoolExecutor(8) as clients:
        yield (disk := SlowDisk(monkeypatch, clients))
        disk.released.set()


def evict(database):
    database.engine.disk.flush()
    database.engine.table("doc").storage.drop_caches()


@pytest.fixture
def client(service, disk):
    with ExitStack() as stack:

        def client(is_native=False):
            url = f"{service.address}/"
            con = exdbsql.connect(f"exdb://{url}") if is_native else psycopg.connect(f"postgresql://exdb@{url}test")
            con.autocommit = True
            return stack.enter_context(closing(con))

        yield client
        disk.released.set()


@pytest.mark.parametrize("is_native", [False, True])
def test_the_reads_of_statements_by_key_overlap(client, disk, is_native):
    statements = {
        20: LOOKUP,
        40: UPDATE,
        60: "INSERT INTO doc VALUES ({}) ON CONFLICT (id) DO UPDATE SET body = '' RETURNING v",
        80: "DELETE FROM doc WHERE id = {} AND v > 19 RETURNING v",
        100: "INSERT INTO link VALUES ({}) RETURNING doc",
    }
    held = {key: disk.hold(client(is_native), sql, key) for key, sql in statements.items()}
    (con := client(is_native)).execute("BEGIN")
    held[120] = disk.hold(con, LOOKUP + " FOR UPDATE", 120)
    assert client(is_native).execute(LOOKUP.format(200)).fetchall() == [(200,)]
    disk.released.set()
    assert {key: rows.result() for key, rows in held.items()} == {key: [(key,)] for key in held}
    assert "call" in disk.threads
    assert "service" not in disk.threads


def test_a_late_read_keeps_its_snapshot_and_caches_no_replaced_row(client, disk):
    reader, writer = client(), client()
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    rows = disk.hold(reader, LOOKUP, 100)
    writer.execute(UPDATE.format(100))
    disk.released.set()
    assert rows.result() == [(100,)]
    assert writer.execute(LOOKUP.format(100)).fetchall() == [(101,)]


def test_a_late_update_loses_no_other(client, disk, database):
    rows = disk.hold(client(), UPDATE, 100)
    with closing(database.connect()) as other:
        other.execute(UPDATE.format(100))
        other.commit()
    disk.released.set()
    assert rows.result() == [(101,)]


def test_only_a_change_awaits_the_commit_lock_and_not_in_the_loop(client, disk, database, monkeypatch):
    waiters, wait, other = [], DiskWaits._await_commit, client()
    monkeypatch.setattr(DiskWaits, "_await_commit", lambda self: (waiters.append(self), wait(self)))
    change, query = disk.hold(client(), UPDATE, 100), disk.hold(client(), LOOKUP, 150)
    with database.engine.commit_lock:
        disk.released.set()
        eventually(lambda: waiters)
        assert query.result(DEADLINE_S) == [(150,)]
        assert other.execute("SELECT 1").fetchall() == [(1,)]
    assert change.result() == [(100,)]


def test_a_fiber_is_suspended_unless_it_holds_the_commit_lock_itself(disk, database, service):
    lock, newest = database.engine.commit_lock, database.engine.table("doc").newest

    def in_fiber(work):
        return asyncio.run_coroutine_threadsafe(service.fibers.run(work), service.loop).result(DEADLINE_S)

    def read_locked():
        with lock:
            return newest(50)

    assert in_fiber(read_locked)[0] == 50
    with lock:
        assert in_fiber(lambda: newest(100))[0] == 100
    assert disk.threads == ["service", "call"]


def test_the_loop_reads_if_the_pool_has_ended(client, disk, service):
    con = client()
    for key in range(1, 9):
        con.execute(LOOKUP.format(key))
    service.pools.calls.end(wait=True)
    assert con.execute(LOOKUP.format(100)).fetchall() == [(100,)]
    assert disk.threads[-1] == "service"


def test_a_cancelled_change_ends_after_its_read(client, disk):
    con, other = client(), client()
    rows = disk.hold(con, UPDATE, 100)
    other.execute("SELECT pg_cancel_backend(%s)", [con.info.backend_pid])
    disk.released.set()
    assert rows.exception().sqlstate == "57014"
    assert con.execute(LOOKUP.format(100)).fetchall() == [(100,)]


def test_an_old_snapshot_needs_a_cursor_only_for_changed_rows(client, database, monkeypatch):
    reader, writer = client(), client()
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    reader.execute(LOOKUP.format(1))
    writer.execute(UPDATE.format(50))
    with database.engine.commit_lock:
        database.engine.table("doc").storage.end_generation()
    writer.execute(UPDATE.format(100))
    for key in 50, 100:
        assert reader.execute(LOOKUP.format(key)).fetchall() == [(key,)]
    monkeypatch.delattr(Cursor, "read")
    assert reader.execute(LOOKUP.format(150)).fetchall() == [(150,)]
    assert reader.execute("SELECT sum(v) FROM doc WHERE id IN (160, 170)").fetchall() == [(330,)]


@pytest.mark.parametrize(
    ("clause", "count"), [("", 200), ("WHERE id BETWEEN 50 AND 149", 100), ("WHERE id < 150 ORDER BY id DESC", 149)]
)
def test_a_scan_finds_its_blocks_cached(client, database, monkeypatch, clause, count):
    rocks, read, loaded = database.engine.disk.rocks, Cursor.read, []

    def measured(*arguments):
        before, batch = rocks.figure("block-cache-usage"), read(*arguments)
        loaded.append(rocks.figure("block-cache-usage") - before)
        return batch

    monkeypatch.setattr(Cursor, "read", measured)
    assert len(client().execute(f"SELECT * FROM doc {clause}").fetchall()) == count
    assert set(loaded) == {0}
