"""R8: nodes that lost everything found one cluster anew, whatever was under way; founders that die leave nobody behind."""

from collections.abc import Iterable

import pytest
from replicas import Cluster, cluster_of, members

from exdbsql.cluster.core.bootstrap import Bootstrap
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.ready import Refused


def phases(cluster: Cluster) -> dict[int, str]:
    return {i: replica.core.phase for i, replica in cluster.nodes.items()}


def clusters(cluster: Cluster) -> set[int]:
    return {replica.core.cluster for replica in cluster.nodes.values()}


def crash_all(cluster: Cluster, nodes: Iterable[int]) -> None:
    for node_id in nodes:
        cluster.crash(node_id)


@pytest.mark.sampled
def test_who_was_being_taken_off_is_waited_for() -> None:
    """It may be the only one that holds anything."""
    cluster = cluster_of(1, 1, 1, 1)
    old = clusters(cluster)
    for other in range(3):
        cluster.part(3, other)
    cluster.run(lambda: any(r.core.role == "leader" for i, r in cluster.nodes.items() if i < 3))
    cluster.nodes[0].remove_member(3)
    cluster.run_exactly_until(lambda: all(len(cluster.markers[i].members) == 3 for i in range(3)))
    assert cluster.nodes[cluster.leader()].core.configuration.is_joint
    crash_all(cluster, range(3))
    for node_id in range(3):
        cluster.start(node_id, members(1, 1, 1, 1))
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "asking", 1: "asking", 2: "asking", 3: "normal"}
    assert "node 3" in cluster.nodes[0].status().waiting_for
    cluster.crash(3)
    cluster.heal()
    cluster.start(3, members(1, 1, 1, 1))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1 and clusters(cluster) != old


@pytest.mark.slow
def test_nodes_with_different_lists_found_nothing_and_say_why() -> None:
    cluster = Cluster()
    for node_id, ranks in enumerate([(2, 1, 1), (1, 2, 1), (1, 1, 2)]):
        cluster.start(node_id, members(*ranks))
    cluster.run(for_ms=5000)
    assert set(phases(cluster).values()) == {"waiting"}
    why = cluster.nodes[0].status().waiting_for
    assert "node 1 with 0=1 1=2 2=1, node 2 with 0=1 1=1 2=2, this node with 0=2 1=1 2=1" in why
    cluster.crash(2)
    cluster.start(2, members(2, 1, 1))
    cluster.run(cluster.all_ready)  # two with one list are a quorum of it, and the third joins them


def test_who_comes_back_to_the_cluster_that_it_left_founds_no_other() -> None:
    cluster = Cluster()
    for node_id in (0, 1):
        cluster.start(node_id, members(1, 1, 1), None, founds=False)
    cluster.start(2, members(1, 1, 1))
    cluster.run(for_ms=5000)
    assert set(phases(cluster).values()) == {"waiting"}
    assert cluster.nodes[0].status().waiting_for.startswith("the cluster that it left")
    cluster.crash(1)
    cluster.start(1, members(1, 1, 1))
    cluster.run(cluster.all_ready)  # these two found one, without waiting for the first of the list, which joins them


def test_a_change_that_others_never_heard_of_makes_no_second_founder() -> None:
    """Node 2 alone has the list by which it would weigh more than all others, and stands first in none."""
    cluster = cluster_of(0, 1, 1)
    crash_all(cluster, range(3))
    marker = cluster.markers[2]
    heavy = (Member(2, "host:2002", 9),)
    cluster.markers[2] = marker._replace(members=heavy, outgoing=marker.members, log_index=marker.log_index + 5)
    for node_id in range(3):
        cluster.start(node_id, members(0, 1, 1))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1
    assert [m.rank for m in cluster.nodes[0].status().members] == [0, 1, 1]


def test_each_by_its_own_list_would_found_two(monkeypatch: pytest.MonkeyPatch) -> None:
    """What the rule about the founder is for."""
    monkeypatch.setattr(Bootstrap, "_common_list", lambda founding, everyone: founding._remembered().members)
    cluster = cluster_of(3, 1)
    crash_all(cluster, range(2))
    marker = cluster.markers[1]
    cluster.markers[1] = marker._replace(members=members(0, 1), log_index=marker.log_index + 5)
    for node_id in range(2):
        cluster.start(node_id, members(3, 1))
    cluster.run(for_ms=5000)
    assert len(clusters(cluster)) == 2
    assert phases(cluster) == {0: "normal", 1: "normal"}


@pytest.mark.parametrize("told", [0, 1, 2])
def test_a_founder_that_dies_goes_on_where_it_was(told: int) -> None:
    """It has written down which cluster comes after the old one, and so many others have, too."""
    cluster = cluster_of(1, 1, 1)
    (old,) = clusters(cluster)
    crash_all(cluster, range(3))
    for node_id in range(3):
        cluster.start(node_id, members(1, 1, 1))
    cluster.run_exactly_until(lambda: sum(m.cluster != old for m in cluster.markers.values()) > told)
    new = cluster.markers[0].cluster
    assert new != old
    cluster.crash(0)
    cluster.run(for_ms=1000)
    cluster.start(0, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    assert clusters(cluster) == {new}


def test_who_has_agreed_to_found_and_crashes_before_the_election_has_still_agreed() -> None:
    cluster = Cluster()
    for node_id in range(2):
        cluster.start(node_id, members(1, 1, 1))
    cluster.run_exactly_until(lambda: phases(cluster) == {0: "normal", 1: "founded"})
    cluster.crash(1)
    cluster.start(1, members(1, 1, 1))
    assert phases(cluster)[1] == "founded"
    cluster.run(cluster.all_ready)


def test_when_voters_forget_before_anything_is_written_all_begin_again() -> None:
    """The founder is alone with a cluster in which nothing ever happened: what it has is not worth waiting for."""
    cluster = Cluster()
    for node_id in range(2):
        cluster.start(node_id, members(1, 1, 1))
    cluster.run_exactly_until(lambda: 1 in cluster.markers and not cluster.markers[1].founding)
    assert (phases(cluster)[0], cluster.nodes[0].core.log.last_index) == ("normal", 0)
    cluster.crash(1)
    cluster.start(1, members(1, 1, 1))
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "normal", 1: "asking"}  # node 2 may have been elected, for all that they know
    cluster.start(2, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1


def test_who_missed_that_a_cluster_was_founded_anew_is_taken_in() -> None:
    """Node 2 was taken off while it was down; its marker is of the cluster before the last two."""
    cluster = cluster_of(1, 1, 1)
    cluster.crash(2)
    cluster.nodes[0].remove_member(2)
    cluster.run(lambda: all(len(cluster.markers[i].members) == 2 and not cluster.markers[i].outgoing for i in range(2)))
    for _ in range(2):
        crash_all(cluster, range(2))
        for node_id in range(2):
            cluster.start(node_id, members(1, 1, 1))
        cluster.run(cluster.all_ready)
    cluster.start(2, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1
    assert not any(isinstance(event, Refused) for event in cluster.events[2])


def test_a_founder_that_others_went_on_without_finds_them() -> None:
    """Node 0 founded a cluster with node 1, which heard no more of it, and founded another one with node 2."""
    cluster = Cluster()
    for node_id in range(2):
        cluster.start(node_id, members(1, 1, 1))
    cluster.run_exactly_until(lambda: phases(cluster) == {0: "normal", 1: "founded"})
    cluster.crash(0)
    cluster.start(2, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    cluster.start(0, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1


def test_the_last_member_stays_listed_after_it_has_withdrawn_its_request_to_leave() -> None:
    cluster = cluster_of(1)
    cluster.nodes[0].leave()
    cluster.run(for_ms=500)
    cluster.nodes[0].come_back()
    cluster.start(1, members(1, 1))
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "normal", 1: "normal"}
    assert cluster.nodes[1].status().members == members(1, 1)


def test_a_list_that_only_a_stranger_remembers_founds_nothing() -> None:
    """Node 1 was told that node 0 is the only member. Then node 2 joined, and node 0 left and lost its file."""
    cluster = cluster_of(1)
    old = clusters(cluster)
    cluster.cut.add(frozenset((0, 1)))
    cluster.start(1, members(1, 1, 1), founds=False)
    cluster.start(2, members(1, 1, 1), founds=False)
    cluster.run_exactly_until(lambda: phases(cluster)[2] == "normal")
    cluster.part(0, 2)
    cluster.run(lambda: cluster.nodes[1].core.configuration.ids() == {0})
    cluster.heal()
    for other in (0, 2):
        cluster.part(1, other)
    cluster.run(lambda: cluster.nodes[2].status().ready)
    cluster.nodes[0].leave()
    cluster.run(lambda: phases(cluster)[0] == "left")
    cluster.crash(0)
    cluster.cut = {frozenset((2, 0)), frozenset((2, 1))}
    cluster.left_markers.clear()
    cluster.start(0, members(1, 1, 1), founds=False)
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "asking", 1: "asking", 2: "normal"}
    cluster.heal()
    cluster.run(cluster.all_ready)
    assert clusters(cluster) == old


FIVE = members(1, 1, 1, 1, 1)


def replaced_while_node_0_is_down() -> Cluster:
    """Nodes 3 and 4 join, and nodes 1 and 2 leave. The marker of node 0 still lists 0, 1 and 2."""
    cluster = cluster_of(1, 1, 1)
    cluster.crash(0)
    for node_id in (3, 4):
        cluster.start(node_id, FIVE)
        cluster.run(cluster.all_ready)
    for node_id in (1, 2):
        cluster.nodes[node_id].leave()
        cluster.run(lambda node_id=node_id: node_id not in cluster.markers)
        cluster.crash(node_id)
    return cluster


def test_nodes_that_left_found_no_successor_from_an_old_list() -> None:
    cluster = replaced_while_node_0_is_down()
    old = clusters(cluster)
    cluster.cut = {frozenset((one, other)) for one in range(3) for other in (3, 4)}
    for node_id in range(3):
        cluster.start(node_id, FIVE, founds=not node_id)
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "asking", 1: "asking", 2: "asking", 3: "normal", 4: "normal"}
    assert cluster.nodes[0].status().waiting_for.endswith("not heard of: node 3, node 4")
    cluster.heal()
    cluster.run(cluster.all_ready)
    assert clusters(cluster) == old


def test_a_lost_cluster_gets_a_successor_although_its_founder_remembers_only_nodes_that_left() -> None:
    cluster = replaced_while_node_0_is_down()
    old = clusters(cluster)
    crash_all(cluster, (3, 4))
    for node_id in range(5):
        cluster.start(node_id, FIVE, founds=node_id not in (1, 2))
    cluster.run(cluster.all_ready)
    assert len(clusters(cluster)) == 1 and clusters(cluster) != old


def test_nodes_that_left_a_successor_found_no_second_one() -> None:
    """Node 2 has missed the successor, and still asks in the lost cluster."""
    cluster = cluster_of(1, 1, 1)
    lost = cluster.markers[2]
    crash_all(cluster, range(3))
    for node_id in range(3):
        cluster.start(node_id, FIVE[:3])
    cluster.run(cluster.all_ready)
    successor = clusters(cluster)
    cluster.crash(2)
    cluster.markers[2] = lost
    for node_id in (3, 4):
        cluster.start(node_id, FIVE)
        cluster.run(cluster.all_ready)
    for node_id in (0, 1):
        cluster.nodes[node_id].leave()
        cluster.run(lambda node_id=node_id: node_id not in cluster.markers)
        cluster.crash(node_id)
    cluster.cut = {frozenset((one, other)) for one in range(3) for other in (3, 4)}
    for node_id in range(3):
        cluster.start(node_id, FIVE)
    cluster.run(for_ms=5000)
    assert phases(cluster) == {0: "waiting", 1: "waiting", 2: "asking", 3: "normal", 4: "normal"}
    cluster.heal()
    cluster.run(cluster.all_ready)
    assert clusters(cluster) == successor


def test_a_recovering_node_keeps_the_newer_list_that_it_left_with() -> None:
    """It left without a quorum, with a list that is not committed."""
    cluster = cluster_of(1, 1, 1)
    cluster.crash(2)
    cluster.left_markers[2] = cluster.markers.pop(2)._replace(term=1, log_index=5)
    cluster.start(2, members(1, 1, 1))
    cluster.run_exactly_until(lambda: phases(cluster)[2] == "normal")
    assert 2 not in cluster.markers
    cluster.run(lambda: 2 in cluster.markers)


def test_a_node_with_another_list_does_not_answer_for_a_listed_one() -> None:
    cluster, listed = Cluster(), members(1, 1, 1)
    options = {"founds_with_all": True, "has_provisional_id": True}
    for node_id in (0, 1):
        cluster.start(node_id, listed, **options)
    cluster.start(2, (*listed[:2], Member(2, "other:2002", 1)), **options)
    cluster.run(for_ms=5000)
    assert set(phases(cluster).values()) == {"waiting"}
    assert "started with different addresses: node 2 with" in cluster.nodes[0].status().waiting_for
    cluster.crash(2)
    cluster.start(2, listed, **options)
    cluster.run(cluster.all_ready)
