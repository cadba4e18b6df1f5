"""Durable nodes whose checkpoints refer to tables on disk."""

import re
import shutil

import pytest

import exdbsql
from exdbsql.engine.disk import ticker
from exdbsql.engine.disk.errors import disk_error
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.placement import settings
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.replicator import Replication
from waiting import eventually

from ..real_nodes import nodes
from .test_durable_nodes import check, digests, fill


@pytest.fixture(autouse=True)
def on_disk(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=4 << 20))
    monkeypatch.setattr(ticker, "TICK_S", 0.02)


@pytest.mark.slow
def test_restart_and_rebuild(tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoint_schedules, "IDLE_WORK_S", 0.001)
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        fill(made)
        with made.connect(0) as con:
            con.execute("CREATE TABLE wide AS SELECT g, repeat(md5(g::text), 1000) FROM generate_series(1, 100) g")
        assert len(digests(made)) == 1
        logs = [made.databases[node_id].storage._log for node_id in range(3)]
        eventually(lambda: all(log.table_files and log.size + log.checkpoint_size < 100_000 for log in logs))
        for wiped in (logs[2].folder, None):
            for node_id in range(3):
                made.crash(node_id)
                assert logs[node_id].folder in exdbsql.verify(logs[node_id].folder.parent).checked
            assert logs[2].recovery_bytes()[0] < 100_000
            if wiped:
                shutil.rmtree(wiped)
            for node_id in range(3):
                made.start(node_id)
            made.ready()
            check(made)
            assert len(digests(made)) == 1
            with made.connect(2) as con:
                assert con.execute("SELECT sum(length(repeat)) FROM wide").fetchone() == (3_200_000,)


def test_an_older_cluster_gets_no_references(tmp_path):
    storage = NodeStorage(tmp_path, 0, exdbsql.load_dictionary("CREATE TABLE t (id integer)"))
    Replication(storage.engine, 0, storage=storage).log.use_level(2)
    storage.start(detached=True)
    assert storage.engine.tables["t"].is_on_disk and storage.choose_saved_tables() is None
    storage.close()
    assert not any(tmp_path.glob("*.tables"))


@pytest.mark.slow
@pytest.mark.parametrize("statement", ["INSERT INTO u VALUES (2, 2)", "CREATE UNIQUE INDEX ON u (b)"])
def test_a_failed_read_stops_the_node_and_aborts_nothing(tmp_path, caplog, statement):
    def fail(*_):
        raise disk_error(OSError("000009.sst"))

    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("CREATE TABLE u (a integer UNIQUE, b integer)")
            con.execute("INSERT INTO u VALUES (1, 1)")
            assert len(digests(made)) == 1
            victim = made.databases[2]
            position = victim.engine.applied_position
            rocks = victim.engine.disk.rocks
            rocks.get = rocks.get_many = rocks.cursor = fail
            con.execute(statement)
            stop = r"node 2 stops: cannot apply log entry \d+ from node 0: could not access table files: 000009\.sst"
            eventually(lambda: re.search(stop, caplog.text))
            assert victim.engine.applied_position == position
        made.crash(2)
        made.start(2)
        made.ready()
        assert len(digests(made)) == 1
        engines = [database.engine for database in made.databases.values()]
        assert len({(one.dictionary.to_sql(), one.tables["u"].count()) for one in engines}) == 1
