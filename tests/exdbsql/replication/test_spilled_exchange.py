"""Exchanges between running nodes that spill on their receivers."""

import traceback
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed import pieces
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import StagedBatch
from exdbsql.engine.placement import settings
from exdbsql.schema.errors import OperationalError

from ..real_nodes import nodes

SCHEMA = "CREATE DISTRIBUTED TABLE x (id integer PRIMARY KEY, v integer); CREATE TABLE r (id integer PRIMARY KEY)"


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20, spill=30_000))
    monkeypatch.setattr(pieces, "PIECE_ROWS", 100)
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        made.connect(0).execute("INSERT INTO x SELECT generate_series(1, 1500), 0")
        yield made


@pytest.mark.slow
def test_a_later_source_supersedes_spooled_rows_while_the_receiver_writes(cluster):
    first, second, target, writer = map(cluster.connect, (0, 1, 2, 2))
    first.execute("SCATTER x TO 1")
    second.execute("UPDATE x SET v = 1 WHERE id > 500")
    with ThreadPoolExecutor() as pool:
        gather = pool.submit(target.execute, "GATHER x FROM ALL")
        for written in count(1):
            writer.execute("WITH a AS (INSERT INTO r VALUES (:n)) INSERT INTO x VALUES (:n, 0)", {"n": -written})
            if gather.done():
                break
    assert gather.result().fetchall() == [("x", 0, 2, 1500), ("x", 1, 2, 1000)]
    assert target.execute("SELECT count(*), sum(v) FROM x").fetchall() == [(1500 + written, 1000)]


@pytest.mark.slow
def test_a_full_disk_fails_only_the_exchange(cluster, monkeypatch):
    def fail(*_):
        raise DiskError("the disk is full", sqlstate="53100")

    with monkeypatch.context() as faults:
        faults.setattr(SpilledMap, "update", fail)
        for node, sql in ((0, "SCATTER x TO 1"), (1, "GATHER x FROM 0")):
            with pytest.raises(OperationalError, match="the disk is full"):
                cluster.connect(node).execute(sql)
    assert cluster.connect(0).execute("SCATTER x TO 1").rowcount == 1500


@pytest.mark.slow
def test_a_commit_through_the_log_reads_its_local_rows_outside_the_lock(cluster, monkeypatch):
    callers = set()

    def watched(method):
        return lambda *of: callers.update(frame.name for frame in traceback.extract_stack()) or method(*of)

    con = cluster.connect(0)
    con.execute("ALTER CLUSTER UPGRADE")
    con.session.engine.is_debug = False
    for owner, name in (SpilledWrites, "batches"), (SpilledWrites, "parts"), (StagedBatch, "_compare"):
        monkeypatch.setattr(owner, name, watched(getattr(owner, name)))
    for sql in "BEGIN", "INSERT INTO r VALUES (1)", "INSERT INTO x SELECT generate_series(1501, 3000), 0", "COMMIT":
        con.execute(sql)
    assert callers & {"prepare_bulk", "_prepare", "publish"} == {"prepare_bulk"}
    assert con.execute("SCATTER x TO 1").rowcount == 3000
