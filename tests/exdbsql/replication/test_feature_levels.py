"""The feature level at which real nodes start, and what they know of the levels of their members."""

from dataclasses import replace

import pytest

import exdbsql as exdb
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.host.admission import PeerAdmission
from waiting import eventually

from ..real_nodes import nodes


@pytest.fixture
def announced(monkeypatch):
    """The levels that nodes announce instead of their own, by node id."""
    levels, own_hello = {}, PeerAdmission.own_hello

    def hello(admission, channel):
        made = own_hello(admission, channel)
        return replace(made, level=levels[made.node_id], known_levels=()) if made.node_id in levels else made

    monkeypatch.setattr(PeerAdmission, "own_hello", hello)
    return levels


def reasons(cluster, node):
    return str(cluster.node(node).cluster_state().reasons)


def test_a_new_cluster_starts_at_the_current_level_without_all_members(tmp_path, announced):
    with nodes(tmp_path, (1, 1, 1), start=False) as cluster:
        cluster.start(0)
        cluster.start(1)
        cluster.ready()
        assert [cluster.node(node).feature_level for node in (0, 1)] == [SUPPORTED_LEVEL] * 2
        connection = cluster.connect(1)
        for statement in ("CREATE USER ann", "NOTIFY news", "CREATE TABLE u (a name)"):
            connection.execute(statement)
        connection.commit()

        announced[2] = 2
        cluster.start(2)
        # Node 2 stops at the first refusal, so only one of the others may meet it.
        eventually(
            lambda: "node 2 supports only level 2" in reasons(cluster, 0) + reasons(cluster, 1),
            "the older node is refused",
        )


@pytest.mark.parametrize(
    ("statement", "level"), [("ALTER CLUSTER UPGRADE", SUPPORTED_LEVEL), ("CREATE TABLE u (a integer)", 3)]
)
def test_a_level_waits_for_all_members_and_a_statement(tmp_path, announced, statement, level):
    announced[2] = 2
    with nodes(tmp_path, (2, 1, 1), is_disk=True) as cluster:
        connection = cluster.connect(0)
        connection.autocommit = True
        connection.execute("CREATE ROLE ann")
        with pytest.raises(exdb.NotSupportedError, match="Node 2 runs an older version"):
            connection.execute("ALTER CLUSTER UPGRADE")

        cluster.crash(2)
        announced.clear()
        cluster.start(2)
        cluster.ready()
        for node in (2, 1, 0):
            cluster.crash(node)
        cluster.start(0)
        assert cluster.node(0).supports_level(SUPPORTED_LEVEL)
        cluster.start(1)
        cluster.ready()
        assert cluster.node(1).feature_level == 2
        connection = cluster.connect(1)
        connection.autocommit = True
        connection.execute(statement)
        assert cluster.node(1).feature_level == level


def test_a_node_of_level_1_is_refused_before_a_cluster_forms(tmp_path, announced):
    announced[1] = 1
    with nodes(tmp_path, (1, 1), start=False) as cluster:
        cluster.start(0)
        cluster.start(1)
        eventually(lambda: "node 1 runs a release that is too old" in reasons(cluster, 0), "the old node is refused")


def test_a_restarted_node_learns_the_level_of_a_member_that_is_down(tmp_path, announced):
    announced[2] = 2
    with nodes(tmp_path, (3, 1, 1)) as cluster:
        cluster.crash(2)
        cluster.crash(1)
        cluster.start(1)
        cluster.ready()
        with pytest.raises(exdb.NotSupportedError, match="Node 2 runs an older version"):
            cluster.databases[1].require_level(3, "the feature")
