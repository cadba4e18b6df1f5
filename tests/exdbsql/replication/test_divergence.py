"""A node whose log entries have other outcomes stops serving, keeps its rows and can rejoin."""

from pathlib import Path

import pytest

import exdbsql as exdb
from exdbsql.cluster.replica import outcomes
from exdbsql.replication.state_machine import ReplicatedStateMachine
from waiting import eventually

from ..real_nodes import nodes

SCHEMA = "CREATE TABLE t (v text PRIMARY KEY); CREATE LOCAL TABLE own (n integer);"
COUNT = "CREATE FUNCTION n() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM t); END'"
READS = [
    "TABLE t",
    "SELECT v FROM t WHERE v = 'disputed'",
    "SELECT n()",
    "DO 'BEGIN PERFORM n(); END'",
]
WRITES = ["INSERT INTO t VALUES ('late')", "CREATE TABLE u (a integer)"]


@pytest.fixture
def faulty(monkeypatch):
    """The ids of the nodes that abort each entry with the word "disputed"."""
    ids, apply = set(), ReplicatedStateMachine.apply

    def apply_or_abort(machine, index, origin, command):
        if machine._node_id in ids and b"disputed" in command:
            return exdb.IntegrityError("only here")
        return apply(machine, index, origin, command)

    monkeypatch.setattr(ReplicatedStateMachine, "apply", apply_or_abort)
    return ids


def wait_for(cluster, node, state):
    eventually(lambda: cluster.node(node).cluster_state().state == state, f"node {node} is {state}")


def assert_refuses(connection, statements, reason):
    for sql in statements:
        with pytest.raises(exdb.NoQuorumError, match=f"has diverged: .*{reason}"):
            connection.execute(sql)
            pytest.fail(f"{sql} was served")


def rows(connection):
    connection.execute("SET read_consistency = linearizable")
    return [value for (value,) in connection.execute("TABLE t ORDER BY 1")]


@pytest.mark.parametrize(("is_disk", "offset"), [(False, 0), (True, 1)], ids=["leader-memory", "follower-disk"])
def test_the_node_that_differs_from_a_quorum_stops_and_rejoins(tmp_path, faulty, caplog, is_disk, offset):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=is_disk) as cluster:
        node = (cluster.node(0).status().leader + offset) % 3
        wrong, right = cluster.connect(node), cluster.connect((node + 1) % 3)
        reads = [*READS, f"COPY t TO '{tmp_path / 'copy'}'"]
        for sql in ("INSERT INTO own VALUES (7)", "INSERT INTO t VALUES ('agreed')", COUNT, *reads * 3):
            wrong.execute(sql)
        faulty.add(node)
        right.execute("INSERT INTO t VALUES ('disputed')")
        eventually(lambda: cluster.node(node).is_detached, "the node has left")
        assert_refuses(wrong, reads + WRITES, "on a quorum")
        assert f"node {node} has diverged and stops serving" in caplog.text
        right.execute("INSERT INTO t VALUES ('next')")
        if is_disk:
            cluster.crash(node)
            cluster.open(node)
            wrong = cluster.connect(node)
            assert_refuses(wrong, reads, "on a quorum")
            cluster.listen(node)
            eventually(lambda: cluster.node(node).is_detached, "the node stays outside")
        shown = dict(wrong.execute("SHOW CLUSTER").fetchall())
        assert shown["state"] == "diverged" and "ATTACH DISCARD" in shown["waits for"]
        wrong.execute("INSERT INTO own VALUES (8)")

        faulty.clear()
        with pytest.raises(exdb.ClusterError, match="would lose"):
            wrong.attach()
        (saved,) = wrong.attach(on_local_changes="discard")
        assert "agreed" in Path(saved).read_text()
        if is_disk:
            cluster.crash(node)
            cluster.start(node)
            wrong = cluster.connect(node)
        assert rows(wrong) == ["agreed", "disputed", "next"]
        assert wrong.execute("TABLE own ORDER BY 1").fetchall() == [(7,), (8,)]


def test_two_nodes_that_differ_wait_for_an_operator(tmp_path, faulty, monkeypatch):
    monkeypatch.setattr(outcomes, "DISPUTE_MS", 0)
    with nodes(tmp_path, (1, 1), SCHEMA) as cluster:
        right, wrong = cluster.connect(0), cluster.connect(1)
        faulty.add(1)
        right.execute("INSERT INTO t VALUES ('disputed')")
        for node in (0, 1):
            wait_for(cluster, node, "diverged")
            assert_refuses(cluster.connect(node), ["TABLE t", *WRITES], "no quorum agrees")
        faulty.clear()
        wrong.detach()
        wrong.attach(on_local_changes="discard")
        wait_for(cluster, 0, "ready")
        assert rows(right) == rows(wrong) == ["disputed"]


def test_a_replay_with_another_outcome_loses_nothing(tmp_path, faulty):
    with nodes(tmp_path, (1,), SCHEMA, is_disk=True) as cluster:
        cluster.connect(0).execute("INSERT INTO t VALUES ('agreed')")
        cluster.connect(0).execute("INSERT INTO t VALUES ('disputed')")
        faulty.add(0)
        for _ in range(2):
            cluster.crash(0)
            cluster.start(0)
            wait_for(cluster, 0, "diverged")
            connection = cluster.connect(0)
            assert_refuses(connection, ["TABLE t", *WRITES], "before the restart")
        connection.detach()
        assert connection.backup(tmp_path / "backup", all_nodes=False, allow_stale=True).rows == 1
        cluster.crash(0)
        faulty.clear()
        cluster.start(0)
        assert rows(cluster.connect(0)) == ["agreed", "disputed"]
