"""Nodes that share their event loop with clients whose reads wait for the disk."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from random import Random

import psycopg
import pytest

from exdbsql.common.address import Address
from exdbsql.engine.disk.rocks import Rocks
from exdbsql.engine.mvcc.disk.row_cache import CachedRows
from exdbsql.server.service import SqlService
from waiting import eventually

from ..real_nodes import DEADLINE_S, nodes

pytestmark = pytest.mark.rocksdb

WALLETS = range(12)
BALANCE = "SELECT balance FROM wallet WHERE id = %s"


@pytest.fixture
def readers(monkeypatch):
    """Make every read by key cold. Return the names of the threads that have read."""
    names, multi_get = set(), Rocks._multi_get
    monkeypatch.setattr(CachedRows, "_add", lambda *_: None)
    monkeypatch.setattr(Rocks, "get", lambda rocks, key: rocks._read([key])[0])
    monkeypatch.setattr(Rocks, "get_many", Rocks._read)
    monkeypatch.setattr(
        Rocks, "_multi_get", lambda *call: names.add(threading.current_thread().name) or multi_get(*call)
    )
    return names


@pytest.fixture
def connect(tmp_path, readers):
    with nodes(tmp_path, (2, 1), start=False) as cluster, ExitStack() as stack:
        urls = []
        for database in map(cluster.open, (0, 1)):
            database.engine.is_debug = False
            (service := SqlService(database, Address("127.0.0.1", 0))).start()
            listener = asyncio.run_coroutine_threadsafe(
                database.replication.listen_beside(service.fibers), service.loop
            )
            stack.callback(service.stop, lambda one=database, ended=listener: (one.close(), ended.result(DEADLINE_S)))
            urls.append(f"postgresql://exdb@{service.address}/{database.name}")
        stack.callback(cluster.databases.clear)
        cluster.ready()
        with cluster.connect(0) as con:
            con.execute("CREATE TABLE wallet (id int PRIMARY KEY, balance int) WITH (storage = disk)")
            con.execute(f"INSERT INTO wallet SELECT g, 0 FROM generate_series(0, {WALLETS[-1]}) g")
        position = cluster.databases[0].engine.head[1]
        eventually(lambda: cluster.databases[1].engine.head[1] >= position)
        yield lambda node: psycopg.connect(urls[node], autocommit=True)


@pytest.mark.sampled
@pytest.mark.parametrize("is_detached", [False, True])
def test_concurrent_transfers_on_cold_rows(connect, readers, is_detached):
    def balances(con):
        return [con.execute(BALANCE, [key]).fetchone()[0] for key in WALLETS]

    def transfer(seed):
        pairs = [sorted(Random(seed * 100 + step).sample(WALLETS, 2)) for step in range(10)]
        with connect(used[seed % len(used)]) as con:
            for source, target in pairs:
                with con.transaction():
                    con.execute("UPDATE wallet SET balance = balance - 1 WHERE id = %s", [source])
                    con.execute("UPDATE wallet SET balance = balance + 1 WHERE id = %s", [target])
                    if seed % 3 == 0:
                        con.execute("NOTIFY transfers")
                con.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
                assert sum(balances(con)) == 0
                con.execute("COMMIT")
        return pairs

    used = [1] if is_detached else [0, 1]
    if is_detached:
        with connect(1) as con:
            con.execute("ALTER CLUSTER DETACH")
    with ThreadPoolExecutor(6) as clients:
        done = [pair for pairs in clients.map(transfer, range(6)) for pair in pairs]
    expected = [sum((key == target) - (key == source) for source, target in done) for key in WALLETS]
    for node in used:
        with connect(node) as con:
            eventually(lambda con=con: balances(con) == expected)
    assert "exdbsql-call" in readers
