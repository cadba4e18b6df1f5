"""Links that are cut between some nodes only: who can reach a quorum can commit, and nodes say who does not answer."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.host.leader_transfer import INTERVAL_S, ReachabilityTransfer
from exdbsql.cluster.replica.reports import why_no_leader
from exdbsql.cluster.transport.frames import REACH
from exdbsql.cluster.transport.link import Link
from exdbsql.schema.errors import ClusterError, ProtocolError
from waiting import eventually

from ..host_clusters import Cluster, cluster

KEEP_ALIVE_MS = 100


@pytest.fixture
def cuts(monkeypatch: pytest.MonkeyPatch) -> set[frozenset[int]]:
    """Pairs of nodes that do not hear each other: what is sent vanishes, and the connections stay."""
    cut: set[frozenset[int]] = set()
    hear = Link.data_received

    def data_received(link: Any, data: bytes) -> None:
        if frozenset((link._owner.node_id, link.node_id)) not in cut:
            hear(link, data)

    monkeypatch.setattr(Link, "data_received", data_received)
    return cut


@pytest.fixture
def three(tmp_path: Path, cuts: set[frozenset[int]]) -> Iterator[Cluster]:
    with cluster(tmp_path, nwparams={"keepAliveTime": KEEP_ALIVE_MS, "keepAliveProbes": 600}) as made:
        yield made
        cuts.clear()


def _leader(made: Cluster) -> int:
    leader = made.nodes[0].node.status().leader
    assert leader is not None
    return leader


def test_a_node_that_its_leader_cannot_reach_commits_under_one_that_reaches_both(
    three: Cluster, cuts: set[frozenset[int]]
) -> None:
    former = _leader(three)
    cut_off, between = (node_id for node_id in range(3) if node_id != former)
    cuts.add(frozenset((former, cut_off)))
    three.nodes[cut_off].put("k", 1)
    eventually(lambda: {hosted.node.status().leader for hosted in three.nodes.values()} == {between}, "one leader")
    three.nodes[former].put("l", 2)
    three.same_state()


def test_a_node_that_is_cut_off_says_who_does_not_answer(three: Cluster, cuts: set[frozenset[int]]) -> None:
    alone = three.nodes[2].node
    cuts.update((frozenset((0, 2)), frozenset((1, 2))))
    eventually(lambda: "; no answer from node 0 for " in alone.cluster_state().waits_for, "the reason")
    eventually(lambda: all(m.silent_s for m in alone.quorum_report().members if not m.is_self), "both silent")
    assert "no answer from node 0 for " in alone.quorum_report().reason


def test_a_node_without_a_leader_says_whom_it_does_not_reach() -> None:
    members = tuple(Member(i, f"h:{i}", 1) for i in range(5))
    status: Any = SimpleNamespace(leader=None, has_quorum=True, members=members, present=frozenset((0, 1, 2)))
    status.unlinked = frozenset()
    assert why_no_leader(status, {2: 4.2}) == "no answer from node 2 for 4 s; no connection with node 3, node 4"
    assert why_no_leader(status, {}) == "no connection with node 3, node 4"
    status.has_quorum = False
    assert why_no_leader(status, {}) == "", "the sum names them"
    status.leader = 1
    assert why_no_leader(status, {2: 4.2}) == ""


class _Stay:
    """A runtime that leads five nodes, of which it does not hear node 4; node 3 has no rank."""

    def __init__(self) -> None:
        self.node_id = 0
        self.handed_to: list[int] = []
        self.silences: dict[int, float] = {}
        members = [SimpleNamespace(node_id=i, rank=int(i != 3)) for i in range(5)]
        self.status = SimpleNamespace(sites=frozenset(), leader=0, has_quorum=True, members=members)
        self.replica = SimpleNamespace(
            answering=lambda: frozenset((0, 1, 2, 3)), transfer_leadership=self.handed_to.append
        )

    def members(self) -> frozenset[int]:
        return frozenset(range(5))


def test_a_leader_hands_over_to_those_only_who_reach_more_members_and_may_lead() -> None:
    stay: Any = _Stay()
    reach = ReachabilityTransfer(stay)
    reach.received(1, [REACH, [1, 2, 3, 4]])  # as many, but others
    reach.received(1, [REACH, [1, 2, 3, 4, 7]])  # node 7 is no member
    reach.received(3, [REACH, [0, 1, 2, 3, 4]])  # has no rank
    assert stay.handed_to == []
    reach.received(2, [REACH, [0, 1, 2, 3, 4]])
    reach.received(1, [REACH, [0, 1, 2, 3, 4]])  # that is under way
    assert stay.handed_to == [2]


def test_who_has_a_leader_tells_it_whom_it_reaches_and_not_more_often_than_needed() -> None:
    stay: Any = _Stay()
    sent: list[tuple[int, Any]] = []
    stay.status.leader, stay.silences = 2, {1: 5.0}
    stay.connected, stay.send_control = lambda: [1, 2, 4], lambda to, frame: sent.append((to, frame))
    reach = ReachabilityTransfer(stay)
    reach.received(4, [REACH, [0, 4]])
    reach.received(4, [REACH, [0, 4]])
    assert sent == [(2, [REACH, [0, 2, 4]])]


def test_a_node_without_a_leader_says_so_only_where_it_could_commit_under_one() -> None:
    stay: Any = _Stay()
    told: list[int] = []
    stay.connected, stay.send_control = lambda: [1, 2], lambda to, frame: told.append(to)
    reach = ReachabilityTransfer(stay)
    stay.status.leader, stay.status.has_quorum = None, False
    for tick in range(20):
        reach.look(100 + tick * INTERVAL_S)
    assert told == []
    stay.status.has_quorum = True
    reach.look(110.0)
    reach.look(110.0 + INTERVAL_S / 5)
    assert told == [1, 2]


@pytest.mark.parametrize("frame", [[REACH], [REACH, 3], [REACH, ["a"]], [REACH, [1], 2]])
def test_garbage_is_refused(frame: list[Any]) -> None:
    with pytest.raises(ProtocolError):
        ReachabilityTransfer(Any).received(1, frame)  # type: ignore[arg-type]  # not asked for anything


@pytest.mark.parametrize(
    ("is_changing", "says"),
    [(False, "node {} could not be changed within"), (True, "the change of node {} was not decided")],
)
def test_a_rank_for_a_node_that_does_not_answer_holds_up_nobody_and_is_not_given_later(
    three: Cluster, cuts: set[frozenset[int]], monkeypatch: pytest.MonkeyPatch, is_changing: bool, says: str
) -> None:
    """Also where another change is under way when it is given up."""
    leader = _leader(three)
    away, other = (node_id for node_id in range(3) if node_id != leader)
    cuts.update((frozenset((away, leader)), frozenset((away, other))))
    eventually(lambda: away in three.nodes[leader].node._runtime.silences, "it is silent")
    with monkeypatch.context() as patch, pytest.raises(ClusterError, match=says.format(away)):
        patch.setattr(Core, "is_changing", is_changing)
        three.nodes[leader].node.operator.set_rank(away, 5, timeout=0.3)
    membership = three.nodes[leader].node._runtime.replica.core.membership
    assert not membership._wishes and not membership.joiners
    three.nodes[other].put("k", 1)
    three.nodes[other].node.operator.set_rank(away, 0)
    cuts.clear()
    three.nodes[away].put("k", 2)
    eventually(lambda: three.nodes[away].node.members()[away].qrank == 0, "the rank")


def test_of_two_histories_one_stops_keeps_its_data_and_says_so(tmp_path: Path, cuts: set[frozenset[int]]) -> None:
    """R5, where the application's rule has said yes to both sides of a cut."""
    keep_alive = {"keepAliveTime": KEEP_ALIVE_MS, "connectTimeout": 500}
    with cluster(tmp_path, (1, 1), nwparams=keep_alive, quorumCallback=lambda others: bool(others or cuts)) as made:
        nodes = made.nodes.values()
        cuts.add(frozenset((0, 1)))
        eventually(lambda: all(hosted.node.status().role == "leader" for hosted in nodes), "two leaders")
        for hosted in nodes:
            hosted.put("side", hosted.node.node_id)
        cuts.add(frozenset())  # the rule goes on to say yes
        cuts.remove(frozenset((0, 1)))
        eventually(lambda: any("logs have diverged" in str(hosted.error) for hosted in nodes), "one that stops")
        assert [hosted.machine.values for hosted in nodes] == [{"side": 0}, {"side": 1}]
