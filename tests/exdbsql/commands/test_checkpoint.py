"""The CHECKPOINT statement."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from exdbsql.cluster.replica.replica import Replica
from exdbsql.engine.durability import checkpoints
from exdbsql.engine.log.wal import CheckpointFile
from waiting import eventually

from ..durable import crashed, opened
from ..real_nodes import nodes

WRITTEN = "SELECT checkpoints_req FROM pg_stat_bgwriter"


@pytest.fixture
def database(tmp_path):
    with closing(opened(tmp_path / "db")) as database:
        yield database


@pytest.fixture
def con(con):
    con.autocommit = True
    con.execute("CREATE TABLE kept AS SELECT 1 AS n")
    return con


@pytest.fixture
def stalled(con, monkeypatch):
    """Events that tell when a checkpoint is about to end, and that let it end."""
    reached, released, finish = threading.Event(), threading.Event(), CheckpointFile.finish
    monkeypatch.setattr(CheckpointFile, "finish", lambda file: (reached.set(), released.wait(30), finish(file)))
    yield reached, released
    released.set()


def rows_in_checkpoint(tmp_path):
    (segment,) = (copy := crashed(tmp_path / "db")).glob("*.wal")
    segment.write_bytes(segment.read_bytes()[:12])  # the header
    (copy / "lock").unlink()  # It knows the length.
    with closing(exdbsql.connect(copy)) as con:
        return sorted(n for (n,) in con.execute("TABLE kept"))


def state(con, sql):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(sql)
    return caught.value.sqlstate


@pytest.mark.sampled
@pytest.mark.parametrize("statement", ["CHECKPOINT", "DO 'BEGIN CHECKPOINT; END'"])
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_it_saves_only_committed_rows(con, tmp_path, statement, storage):
    for sql in (f"ALTER TABLE kept SET (storage = {storage})", "BEGIN", "INSERT INTO kept VALUES (2)", statement):
        con.execute(sql)
    assert rows_in_checkpoint(tmp_path) == [1]
    for sql in ("COMMIT", "BEGIN READ ONLY", statement):
        con.execute(sql)
    assert rows_in_checkpoint(tmp_path) == [1, 2]


def test_others_commit_meanwhile_and_a_later_request_gets_its_own(con, connect, database, stalled, tmp_path):
    (reached, released), other = stalled, connect()
    with ThreadPoolExecutor() as pool:
        first = pool.submit(con.execute, "CHECKPOINT")
        assert reached.wait(30)
        other.execute("INSERT INTO kept VALUES (2)")
        other.commit()
        second = pool.submit(other.execute, "CHECKPOINT")
        eventually(lambda: len(database.storage._checkpoints._awaited) == 2)
        released.set()
        assert first.exception() is second.exception() is None
    assert rows_in_checkpoint(tmp_path) == [1, 2]


def test_a_cancelled_one_ends_in_the_background(con, stalled):
    reached, released = stalled
    (before,) = con.execute(WRITTEN).fetchone()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(state, con, "CHECKPOINT")
        assert reached.wait(30)
        con.cancel()
        assert waiting.result() == "57014"
    con.execute("SET statement_timeout = 100")
    assert state(con, "CHECKPOINT") == "57014"
    con.execute("RESET statement_timeout")
    released.set()
    eventually(lambda: con.execute(WRITTEN).fetchone() == (before + 1,))


def test_a_failure_is_reported(con, monkeypatch, tmp_path):
    def fail(file):
        raise exdbsql.OperationalError("no disk", sqlstate="58030")

    with monkeypatch.context() as patch:
        patch.setattr(CheckpointFile, "finish", fail)
        assert state(con, "CHECKPOINT") == "58030"
    con.execute("CHECKPOINT")
    assert rows_in_checkpoint(tmp_path) == [1]


def test_the_privilege_also_applies_in_memory():
    with closing(exdbsql.connect()) as con:
        for sql in ("CREATE ROLE a IN ROLE pg_checkpoint", "CREATE ROLE b", "SET ROLE a", "CHECKPOINT", "SET ROLE b"):
            con.execute(sql)
        assert state(con, "CHECKPOINT") == "42501"


@pytest.mark.slow
def test_each_node_writes_its_own_also_without_a_quorum(tmp_path, monkeypatch):
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO t VALUES (1, 'one')")
        for node in range(3):
            with made.connect(node) as con:
                con.execute("INSERT INTO l VALUES (?)", (node,))
                (before,) = con.execute(WRITTEN).fetchone()
                con.execute("CHECKPOINT")
                con.execute("CHECKPOINT")
                assert con.execute(WRITTEN).fetchone() == (before + 2,)
            made.crash(node)
        for node in range(3):
            made.start(node)
        made.ready()
        for node in range(3):
            with made.connect(node) as con:
                assert con.execute("SELECT name, l.* FROM t, l").fetchall() == [("one", node)]
        monkeypatch.setattr(Replica, "checkpoint", lambda _: None)
        monkeypatch.setattr(checkpoints, "REQUEST_TIMEOUT_S", 0.1)
        with made.connect(0) as con:
            assert state(con, "CHECKPOINT") == "55000"
