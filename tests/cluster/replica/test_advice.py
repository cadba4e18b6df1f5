"""A node names a forced recovery or a restore only if the answers that it has support one."""

import pytest
from replicas import Cluster, cluster_of, members

from exdbsql.cluster.replica.advice import Contact
from exdbsql.cluster.replica.reports import report_of

FORCE = "run ALTER CLUSTER FORCE RECOVERY on "


def emptied(ranks, *, empty, down=()):
    cluster = cluster_of(*ranks)
    for node_id in (*empty, *down):
        cluster.crash(node_id)
    for node_id in empty:
        cluster.start(node_id, members(*ranks))
    cluster.run(for_ms=2000)
    return cluster


def founding(*started):
    cluster = Cluster()
    for node_id in started:
        cluster.start(node_id, members(1, 1, 1), founds_with_all=True)
    cluster.run(for_ms=1000)
    return cluster.nodes[started[0]]


def test_all_nodes_name_the_only_survivor():
    nodes = emptied((1, 1, 1), empty=(1, 2)).nodes
    assert nodes[0].status().waiting_for.endswith(f"too few of them have their data: {FORCE}this node")
    assert nodes[1].status().waiting_for.endswith(f"{FORCE}node 0")


def test_two_survivors_do_not_both_name_themselves():
    nodes = emptied((1, 1, 1, 1, 1), empty=(2, 3, 4)).nodes
    (advice,) = {node.status().advice for node in nodes.values()}
    assert f"{FORCE}only one of node 0, node 1:" in advice


def test_a_missing_voter_comes_first_and_may_be_running_with_the_survivor():
    nodes = emptied((1, 1, 1), empty=(1,), down=(2,)).nodes
    assert (
        nodes[0]
        .status()
        .advice.startswith("start node 2, restart a process that hangs, or repair the network; only if")
    )
    assert nodes[1].status().waiting_for.endswith("not heard of: node 2")


def test_a_minority_with_an_empty_node_is_not_told_to_split_the_cluster():
    cluster = cluster_of(1, 1, 1, 1, 1)
    cluster.crash(1)
    for other in (2, 3, 4):
        cluster.part(0, other)
        cluster.cut.add(frozenset((1, other)))
    cluster.start(1, members(1, 1, 1, 1, 1))
    cluster.run(for_ms=2000)
    assert cluster.nodes[2].status().ready and cluster.nodes[0].status().without_memory == {1}
    assert [cluster.nodes[node_id].status().advice for node_id in (0, 1)] == ["", ""]


def test_an_empty_learner_is_no_reason():
    status = emptied((1, 1, 1, 0), empty=(3,), down=(1, 2)).nodes[0].status()
    assert (status.has_quorum, status.advice) == (False, "")


def test_the_last_word_of_a_silent_node_is_no_evidence():
    survivor = emptied((1, 1, 1), empty=(1, 2)).nodes[0]
    survivor.contact = Contact(frozenset((1, 2)), {})
    assert survivor.status().waiting_for.endswith("silent: node 1 (rank 1), node 2 (rank 1)")
    assert not survivor.status().without_memory


def test_a_voter_that_is_known_to_run_is_not_given_up():
    survivor = emptied((1, 1, 1), empty=(1,), down=(2,)).nodes[0]
    survivor.contact = Contact(frozenset(), {2: "host:2002"})
    assert survivor.status().advice == "node 2 is running, but this node cannot reach it at host:2002"


@pytest.mark.parametrize(("silent", "expected"), [((1,), (True, 2)), ((1, 2), (False, 1))])
def test_silent_members_count_in_decisions_but_not_in_reports(silent, expected):
    node = cluster_of(1, 1, 1).nodes[0]
    node.contact = Contact(frozenset(silent), {})
    report = report_of(node.status(), 0)
    assert (report.has_quorum, report.present_rank) == expected
    assert node.status().has_quorum and node.status().ready


def test_a_restore_is_named_only_if_a_quorum_has_answered_that_it_is_empty():
    assert "restore a backup" in founding(0, 1).status().advice
    assert founding(0).status().waiting_for.endswith("check the network, and read their logs")


def test_a_node_that_nobody_can_dial_names_its_own_address():
    node = founding(0, 1)
    node.contact = Contact(frozenset(), {2: None})
    text = node.status().waiting_for
    assert "this node reaches node 2, but no connection comes back to its own address host:2000" in text
    assert "not heard of" not in text and "restore" not in text
