"""Two emptied nodes found a second cluster while the node with the rows is away."""

import json
import shutil
import time
from contextlib import ExitStack

import pytest
from http_client import get, metric, readiness

import forked
from exdbsql.cluster.host.foreign_members import GRACE_S
from exdbsql.daemon.local_cluster import LocalCluster
from waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def run(cluster, node, sql):
    with cluster.connect(node) as connection:
        cursor = connection.execute(sql)
        return cursor.description and cursor.fetchall()


def status(cluster, node):
    return json.loads(get(cluster.status_page(node) + "status.json").text)


def foreign(cluster, node):
    return [one["node_id"] for one in status(cluster, node)["cluster"]["members"] if one["foreign_cluster_id"]]


def start(cluster, *nodes):
    for node in nodes:
        cluster.start(node)
    for node in nodes:
        cluster.wait_for(node, lambda node=node: readiness(cluster.status_page(node)))


@pytest.fixture
def split(request, tmp_path):
    """The nodes 0 and 1 run the new cluster, and node 2 is stopped."""
    cluster = LocalCluster.create(tmp_path, is_disk=getattr(request, "param", True), http=True)
    cluster.popen, cluster.environment["EXDBSQL_CLUSTER_SECRET"] = forked.Popen, "the secret of both clusters"
    for path in tmp_path.glob("node*.toml"):
        lines = path.read_text().splitlines(keepends=True)
        path.write_text("".join(line for line in lines if not line.startswith("secret")))
        path.write_text(path.read_text().replace("[cluster]\n", '[cluster]\nfounding = "quorum"\n'))
    with ExitStack() as stack:
        stack.enter_context(cluster)
        eventually(lambda: readiness(cluster.status_page(2)))
        run(cluster, 2, "CREATE TABLE kept AS SELECT generate_series(1, 50) AS k")
        cluster.former_id = status(cluster, 2)["cluster"]["cluster_id"]
        for node in range(3):
            cluster.kill(node)
        for node in (0, 1):
            shutil.rmtree(tmp_path / f"state{node}")
        start(cluster, 0, 1)
        for node in (0, 1):
            cluster.wait_ready(node)
        yield cluster


def test_all_nodes_warn_and_the_advice_brings_the_rows_back(split):
    ids = [status(split, 0)["cluster"]["cluster_id"]] * 2 + [split.former_id]
    start(split, 2)
    eventually(lambda: [foreign(split, node) for node in range(3)] == [[2], [2], [0, 1]])
    for node, other in ((0, 2), (1, 2), (2, 0)):
        address = split.config(other)["cluster"]["nodes"][other]["addr"]
        warning = status(split, node)["warnings"][0]
        assert warning.startswith(f"Node {other} at {address} holds the data of cluster {ids[other]}, but")
        assert ids[node] in warning and warning in dict(run(split, node, "SHOW CLUSTER"))["warnings"]
        eventually(lambda node=node, warning=warning: split.log(node, 1000).count(warning) == 1)
        labels = {"address": address, "cluster_id": ids[node], "member_cluster_id": ids[other]}
        assert metric(split.status_page(node), "member_in_another_cluster", **labels) == [1]

    run(split, 2, "ALTER CLUSTER FORCE RECOVERY")
    split.wait_ready(2)
    for node in (0, 1):
        run(split, node, "ALTER CLUSTER DETACH")
    for node in (0, 1):
        run(split, node, f"ALTER CLUSTER JOIN '{status(split, 2)['cluster']['cluster_id']}'")
        assert run(split, node, "SELECT count(*) FROM kept") == [(50,)]
    eventually(lambda: not any(status(split, node)["warnings"] for node in range(3)))


@pytest.mark.parametrize("split", [False], indirect=True)
def test_the_warning_outlasts_a_node_that_exits_and_ends_when_it_joins(split):
    assert split.start(2).wait(60) == 1
    eventually(lambda: foreign(split, 0) == foreign(split, 1) == [2])

    shutil.rmtree(split.folder / "state2")
    start(split, 2)
    split.wait_ready(2)
    eventually(lambda: all(status(split, node)["cluster"]["members"][2]["applied"] for node in (0, 1)))
    split.kill(2)
    eventually(lambda: all("REMOVE NODE 2" in " ".join(status(split, node)["warnings"]) for node in (0, 1)))


def test_the_warning_needs_the_secret_and_one_witness_and_ends_with_a_removal(split):
    environment = split.environment
    split.environment = environment | {"EXDBSQL_CLUSTER_SECRET": "the secret of a third cluster"}
    start(split, 2)
    eventually(lambda: all("different cluster secret" in split.log(node, 1000) for node in range(3)))
    time.sleep(1.5 * GRACE_S)
    assert [foreign(split, node) for node in range(3)] == [[], [], []]
    split.kill(2)
    split.environment = environment
    split.kill(1)
    start(split, 2)
    eventually(lambda: foreign(split, 0) == [2])
    split.kill(2)
    start(split, 1)
    eventually(lambda: foreign(split, 1) == [2], "node 1 has it from node 0")

    split.wait_ready(0)
    run(split, 0, "ALTER CLUSTER REMOVE NODE 2")
    eventually(lambda: status(split, 0)["warnings"] == status(split, 1)["warnings"] == [])
