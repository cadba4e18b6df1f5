"""Writers on all voters see one database, while its home moves and voters restart (R23).

Each transaction inserts the successor of the greatest ID that it sees. A home that lacks a committed row therefore
commits an ID a second time.
"""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import exdbsql
from exdbsql.replication import home_keeper
from exdbsql.replication.replicator import Replication
from waiting import eventually

from ..real_nodes import nodes
from .test_homes import VOTERS, create, homes, ids, move, run

pytestmark = pytest.mark.slow

NEXT = "INSERT INTO sale (id) SELECT coalesce(max(id), 0) + 1 FROM sale RETURNING id"
MOVES = 12


@pytest.mark.parametrize("seed", range(3))
def test_no_move_without_force_loses_a_commit(tmp_path, monkeypatch, seed):
    choices, delays, commit = random.Random(seed), random.Random(seed), Replication._commit
    monkeypatch.setattr(home_keeper, "COPY_S", choices.choice([0.02, 0.2]))

    def slow_commit(replication, transaction, *more):
        if transaction.catalog is None and transaction.has_writes:  # It has passed the gate.
            time.sleep(delays.choice([0, 0.01, 0.3]))
        commit(replication, transaction, *more)

    monkeypatch.setattr(Replication, "_commit", slow_commit)
    committed, ended = [], threading.Event()
    running = {node: threading.Lock() for node in VOTERS}

    def write(node):
        while not ended.wait(0.01):
            with running[node], suppress(exdbsql.OperationalError):
                # A write through the log stays prepared after its statement has run.
                statements = ["BEGIN", NEXT, *["INSERT INTO trace VALUES (1)"] * delays.randrange(2), "COMMIT"]
                with hub.databases[node].connect("app") as con:
                    con.autocommit = True
                    cursors = [con.execute(sql) for sql in statements]
                    committed.append(cursors[1].fetchone()[0])

    def try_move(node, target):
        with suppress(exdbsql.OperationalError):
            move(hub, node, target)

    with nodes(tmp_path, (1, 1, 1), is_disk=True) as hub, ThreadPoolExecutor(5) as pool:
        create(hub)
        run(hub, 0, "CREATE REPLICATED TABLE trace (a integer)")
        writers, seen = [pool.submit(write, node) for node in VOTERS], set()
        try:
            for _ in range(MOVES):
                pairs = [choices.choices(VOTERS, k=2) for _ in range(choices.choice([1, 1, 2]))]
                for one in [pool.submit(try_move, *pair) for pair in pairs]:
                    one.result()
                if choices.random() < 0.2:
                    with running[node := choices.choice(VOTERS)]:
                        hub.crash(node)
                        hub.start(node)
                        hub.ready()
                count = len(committed)
                eventually(lambda before=count: len(committed) > before, "a voter serves the database")
                seen.add(homes(hub, 0)[0][1])
        finally:
            ended.set()
        for one in writers:
            one.result()
        assert len(seen) > 1
        assert len(set(committed)) == len(committed)
        eventually(lambda: all(set(committed) <= set(ids(hub, node)) for node in VOTERS), "all voters have all rows")
