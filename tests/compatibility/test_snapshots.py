"""Snapshots between a release with tables in memory and a current node with tables on disk."""

import shutil
import sys

import pytest
import released

from exdbsql.daemon.local_cluster import LocalCluster

SCHEMA = "CREATE TABLE t (id integer PRIMARY KEY, code text UNIQUE); CREATE TABLE keyless (n numeric);"
DIGESTS = "SELECT table_digest('t'), table_digest('keyless')"
SHORT_LOG = f"""
from functools import partial
from exdbsql.cluster.host import runtime
runtime.ReplicaConfig = partial(runtime.ReplicaConfig, compact_entries=2)
{released.CLI}
"""
EMPTY_BATCHES = """
from exdbsql.engine.replication import replicated_state
def with_empty_batches(*arguments, real=replicated_state.exported_rows):
    for store, batches in real(*arguments):
        yield store, (one for batch in batches for one in (([], []), batch, ([], [])))
replicated_state.exported_rows = with_empty_batches
"""
"""Commits during a transfer can leave batches empty."""


def command(cluster, node):
    current = [sys.executable, "-P", "-c", EMPTY_BATCHES + SHORT_LOG]
    program = current if node in cluster.upgraded else released.python(SHORT_LOG)
    return [*program, "serve", "--until-eof", "-c", str(cluster.folder / f"node{node}.toml")]


@pytest.mark.slow
def test_wiped_nodes_are_rebuilt_in_both_directions(tmp_path, monkeypatch):
    monkeypatch.setattr(released.MixedCluster, "start", LocalCluster.start)
    monkeypatch.setattr(released.MixedCluster, "command", command)
    with released.running(tmp_path / "cluster", SCHEMA, is_disk=True) as cluster:
        cluster.wait_for(
            0, lambda: cluster.query(0, "ALTER CLUSTER UPGRADE", "SELECT 1")
        )  # A cut log begins at level 2.
        cluster.edit(1, "[database]\n", '[database]\nstorage = "disk"\n')
        with cluster.connect_consistent(0) as con:
            con.execute("INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 3000) i")
            con.execute("INSERT INTO keyless SELECT i / 7.0 FROM generate_series(1, 3000) i")
            expected = con.execute(DIGESTS).fetchall()
        for node in (1, 2):
            cluster.kill(node)
            shutil.rmtree(cluster.folder / f"state{node}")
            cluster.upgraded = {1}
            cluster.start(node)
            cluster.wait_ready(node)
            with cluster.connect_consistent(node) as con:
                assert con.execute(DIGESTS).fetchall() == expected
            cluster.pin_leader(1)
