"""Real nodes that copy, restore and discard tables on disk."""

import shutil
from functools import partial

import pytest

import exdbsql
from exdbsql.cluster.host import runtime
from exdbsql.engine.placement import settings
from exdbsql.replication.detached import local_changes
from exdbsql.shell.execution.dump import write_dump

from ..backup.test_cluster_backup import restored
from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SCRIPT = """
CREATE TABLE tree (id integer PRIMARY KEY, parent integer REFERENCES tree, name text UNIQUE) WITH (storage = disk);
CREATE TABLE fixed (id integer) WITH (storage = memory);
CREATE DISTRIBUTED TABLE spread (id integer PRIMARY KEY, v integer) WITH (storage = disk);
CREATE LOCAL TABLE own (id integer) WITH (storage = disk);
INSERT INTO t SELECT i, repeat(md5(i::text), 20) FROM generate_series(1, 1000) i;
INSERT INTO tree SELECT i, nullif(i + 1, 101), i FROM generate_series(1, 100) i;
INSERT INTO fixed VALUES (1);
INSERT INTO spread SELECT i, i FROM generate_series(1, 1200) i;
DELETE FROM spread WHERE id % 9 = 0;
INSERT INTO own SELECT generate_series(1, 1200)
"""
REPLICATED = ("t", "tree", "fixed")
ALL = (*REPLICATED, "spread", "own")


@pytest.fixture(autouse=True)
def small_sizes(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=200_000, cache=1 << 20))


def run(cluster, node, script):
    with cluster.connect(node) as con:
        for statement in script.split(";"):
            con.execute(statement)


def digests(con, tables=ALL):
    with con:
        return [con.execute("SELECT table_digest(?)", (name,)).fetchone() for name in tables]


def on_disk(cluster, node):
    engine = cluster.databases[node].engine
    engine.placement.wait()
    return {name for name, store in engine.tables.items() if store.is_on_disk}


def test_a_wiped_node_is_rebuilt_and_restarts_alone(tmp_path, monkeypatch):
    monkeypatch.setattr(runtime, "ReplicaConfig", partial(runtime.ReplicaConfig, compact_entries=4))
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster:
        run(cluster, 0, SCRIPT)
        expected = digests(cluster.connect(0), REPLICATED)
        cluster.crash(2)
        shutil.rmtree(tmp_path / "2")
        cluster.start(2)
        cluster.ready()
        assert digests(cluster.connect(2), REPLICATED) == expected
        assert sum(path.stat().st_size for path in tmp_path.glob("2/node-2/*.checkpoint")) < 100_000
        for node in range(3):
            cluster.crash(node)
        exdbsql.verify(tmp_path / "2")
        cluster.start(2)
        assert digests(cluster.connect(2), REPLICATED) == expected
        assert on_disk(cluster, 2) == set(ALL) - {"fixed"}


def test_a_backup_keeps_rows_and_storage_options(tmp_path):
    path, dump = tmp_path / "backup", []
    with nodes(tmp_path / "old", (1,), is_disk=True) as cluster, cluster.connect(0) as con:
        run(cluster, 0, SCRIPT)
        expected = digests(cluster.connect(0))
        con.backup(path)
        write_dump(con, dump.append, lambda done, total: None)
    assert {one for (one,) in expected} <= set(exdbsql.verify(path, digests=True).digests.values())
    exdbsql.restore(path, tmp_path / "alone")
    for _ in range(2):
        exdbsql.verify(tmp_path / "alone")
        assert digests(exdbsql.connect(str(tmp_path / "alone"))) == expected
    with restored(path, tmp_path / "new", (1,), is_disk=True) as cluster:
        assert digests(cluster.connect(0)) == expected
        assert on_disk(cluster, 0) == set(ALL) - {"fixed"}
        tables = cluster.databases[0].dictionary.tables
        assert [tables[name].storage for name in REPLICATED] == ["auto", "disk", "memory"]
        dumped = exdbsql.open_database("dumped", exdbsql.load_dictionary(b"".join(dump).decode()))
    with dumped as database:
        assert digests(database.connect()) == expected
        assert [database.dictionary.tables[name].storage for name in REPLICATED] == ["auto", "disk", "memory"]


def test_an_attach_saves_detached_changes_and_keeps_own_rows(tmp_path, monkeypatch):
    monkeypatch.setattr(local_changes, "ORDERED_BYTES", 10_000)
    with nodes(tmp_path, (2, 1), is_disk=True) as cluster, cluster.connect(1) as con:
        run(cluster, 1, SCRIPT)
        before, engine = digests(cluster.connect(1)), cluster.databases[1].engine
        dots = dict(engine.table("spread").distributed.items())
        con.detach()
        con.execute("DELETE FROM tree WHERE id <= 30")
        con.execute("INSERT INTO tree SELECT -i, CASE WHEN i < 30 THEN -30 END, i FROM generate_series(1, 30) i")
        for _ in range(2):
            con.execute("UPDATE tree SET name = name || 'x' WHERE id > 60")
        changed = digests(cluster.connect(1))
        with pytest.raises(exdbsql.ClusterError, match="lose 100 local changes"):
            con.attach()
        con.attach(on_local_changes="discard")
        assert digests(cluster.connect(1)) == before
        assert dict(engine.table("spread").distributed.items()) == dots
        (script,) = tmp_path.glob("1/discarded-*.sql")
        for statement in script.read_text().splitlines()[1:]:
            con.execute(statement)
        cluster.crash(1)
        cluster.start(1)
        cluster.ready()
        assert digests(cluster.connect(1)) == changed
