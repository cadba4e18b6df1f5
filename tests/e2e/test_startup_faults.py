"""Restarts of real processes after a migration, after a detach, and from an older copy of a data directory."""

import shutil
import signal
import time

import pytest
from released import MixedCluster

import exdbsql
import loopback
from exdbsql.daemon.initialize import InitPlan, write_cluster
from forked import Popen
from local_cluster import LocalCluster

pytestmark = [pytest.mark.slow, pytest.mark.timeout(200)]
ORIGINAL = "CREATE TABLE t (id integer PRIMARY KEY); CREATE LOCAL TABLE l (id integer);"
UPDATED = ORIGINAL.replace("KEY", "KEY, v text")
MIGRATION = "ALTER TABLE t ADD COLUMN v text"


def configured(folder, nodes):
    base = loopback.free_ports(2 * nodes).start
    write_cluster(folder, InitPlan(nodes=nodes, sql_port=base, cluster_port=base + nodes, is_disk=False))
    (folder / "schema.sql").write_text(ORIGINAL)
    return LocalCluster(folder, popen=Popen)


def start(cluster, *nodes):
    for node in nodes:
        cluster.start(node)
    for node in nodes:
        cluster.wait_ready(node)


def execute(cluster, node, sql):
    with cluster.connect(node) as con:
        cursor = con.execute(sql)
        return cursor.fetchall() if cursor.description else None


def wait_until_blocked(cluster, node, reason):
    def is_blocked():
        assert not cluster.is_ready(node)
        return reason in dict(execute(cluster, node, "SHOW CLUSTER")).get("waits for", "")

    cluster.wait_for(node, is_blocked)


def state_dir(cluster, node):
    return next(cluster.folder.rglob(f"node-{node}.marker.json")).parent


@pytest.fixture
def durable(tmp_path):
    cluster = configured(tmp_path / "cluster", 3)
    for path in cluster.folder.glob("node*.toml"):
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
    try:
        start(cluster, 0, 1, 2)
        yield cluster
    finally:
        cluster.stop()


def test_nodes_start_with_an_updated_schema_file(durable):
    durable.kill(2)
    durable.wait_ready(0)
    execute(durable, 0, MIGRATION)
    (durable.folder / "schema.sql").write_text(UPDATED)
    start(durable, 2)
    execute(durable, 2, "CREATE INDEX by_v ON t (v)")
    execute(durable, 1, "INSERT INTO t VALUES (1, 'one')")
    durable.stop()
    start(durable, 0, 1, 2)
    assert execute(durable, 2, "SELECT * FROM t") == [(1, "one")]
    durable.wait_for(1, lambda: "by_v" in durable.log(1))  # node 1 never ran with this file
    assert "by_v" not in durable.log(2)

    durable.kill(2)
    (durable.folder / "schema.sql").write_text("CREATE TABLE unrelated (id integer)")
    assert durable.start(2).wait(60) != 0
    assert "differ from the given schema" in durable.log(2)


def test_members_that_joined_with_different_schema_files_restart_together(durable):
    execute(durable, 0, MIGRATION)
    durable.kill(2)
    shutil.rmtree(state_dir(durable, 2))
    (durable.folder / "updated.sql").write_text(UPDATED)
    config = durable.folder / "node2.toml"
    config.write_text(config.read_text().replace("schema.sql", "updated.sql"))
    start(durable, 2)
    execute(durable, 2, "CREATE INDEX by_v ON t (v)")
    durable.stop()
    start(durable, 0, 1, 2)
    assert execute(durable, 2, "INSERT INTO t VALUES (1, 'one') RETURNING v") == [("one",)]


def test_detached_in_memory_nodes_wait_for_the_cluster_that_they_left(tmp_path):
    cluster = configured(tmp_path / "cluster", 4)
    fourth = cluster.config(3)["cluster"]["nodes"][3]["addr"]
    for node in range(3):
        path = cluster.folder / f"node{node}.toml"
        path.write_text("\n".join(line for line in path.read_text().splitlines() if fourth not in line))
    try:
        start(cluster, 0, 1, 2)
        start(cluster, 3)
        execute(cluster, 3, "INSERT INTO t VALUES (1)")
        for node in (0, 1):
            execute(cluster, node, "ALTER CLUSTER DETACH")
            cluster.kill(node)
        try:
            for node in (2, 3):
                cluster.pause(node)
            for node in (0, 1):
                cluster.start(node)
            wait_until_blocked(cluster, 0, "not heard of: node 2, node 3")
            time.sleep(1.5)  # long enough for a bootstrap
            for node in (0, 1):
                wait_until_blocked(cluster, node, "the cluster that it left")
        finally:
            for node in (2, 3):
                cluster.processes[node].send_signal(signal.SIGCONT)
        for node in (0, 1):
            cluster.wait_ready(node)
            assert execute(cluster, node, "SELECT * FROM t") == [(1,)]
    finally:
        cluster.stop()


@pytest.mark.parametrize("forced", [False, True])
def test_a_member_that_starts_from_an_older_copy_recovers(durable, tmp_path, forced):
    execute(durable, 1, "INSERT INTO t VALUES (0)")
    execute(durable, 1, "INSERT INTO l VALUES (7)")
    folder = state_dir(durable, 1)
    durable.terminate(1)
    shutil.copytree(folder, tmp_path / "copy")
    start(durable, 1)
    durable.wait_for(2, lambda: execute(durable, 2, "SHOW NODES")[1][3] == "active")
    execute(durable, 2, "UPDATE t SET id = 0")
    durable.kill(2)
    durable.wait_ready(0)
    for key in range(1, 21):
        execute(durable, 0, f"INSERT INTO t VALUES ({key})")
    durable.kill(0)
    durable.kill(1)
    shutil.rmtree(folder)
    shutil.copytree(tmp_path / "copy", folder)
    durable.start(1)
    durable.start(2)
    wait_until_blocked(durable, 1, "older copy")
    with pytest.raises(exdbsql.NoQuorumError):
        execute(durable, 1, "INSERT INTO t VALUES (99)")
    durable.kill(2)
    durable.kill(1)
    durable.start(1)
    wait_until_blocked(durable, 1, "older copy")
    execute(durable, 1, "INSERT INTO l VALUES (8)")
    if forced:
        execute(durable, 1, "ALTER CLUSTER FORCE RECOVERY")
    else:
        start(durable, 0, 2)
    durable.wait_ready(1)
    durable.kill(1)
    start(durable, 1)
    assert execute(durable, 1, "SELECT count(*) FROM t") == [(1 if forced else 21,)]
    assert execute(durable, 1, "SELECT * FROM l ORDER BY id") == [(7,), (8,)]


@pytest.mark.soak
def test_watermarks_allow_released_peers_and_a_downgrade(tmp_path):
    cluster = MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, ORIGINAL, is_disk=True)
    cluster.upgraded = {0, 1}
    try:
        cluster.start_all()
        cluster.wait_for(1, lambda: "watermarks" in (state_dir(cluster, 1) / "node-1.marker.json").read_text())
        cluster.terminate(1)
        cluster.upgraded = {0}
        start(cluster, 1)
        execute(cluster, 1, "INSERT INTO t VALUES (1)")
        cluster.kill(2)
        cluster.upgrade(1)
        assert execute(cluster, 1, "SELECT * FROM t") == [(1,)]
    finally:
        cluster.stop()


def test_a_server_with_detached_changes_stays_detached(durable):
    for statement in ("ALTER CLUSTER DETACH", "INSERT INTO t VALUES (-1)"):
        execute(durable, 2, statement)
    durable.kill(2)
    durable.start(2)
    durable.wait_for(2, lambda: execute(durable, 2, "SELECT id FROM t WHERE id < 0") == [(-1,)])
    execute(durable, 2, "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES")
    durable.wait_ready(2)
    assert execute(durable, 2, "SELECT id FROM t WHERE id < 0") == []
