"""Appends keep their order, though large ones take another connection."""

from pathlib import Path

import pytest

from exdbsql.cluster.core.entries import COMMAND, Append, Entry
from exdbsql.cluster.core.messages import Heartbeat
from exdbsql.cluster.transport.channels import MOST_BEHIND, ChannelSelector
from exdbsql.cluster.transport.tcp import BULK_FROM, TcpTransport
from waiting import eventually

from .. import host_clusters
from ..replicas import cluster_of


def _append(index: int, term: int = 1) -> Append:
    return Append(1, term, index - 1, 1, (Entry(term, COMMAND, 0, 1, 1, 0, b""),), 0, 0)


def test_small_appends_follow_a_large_one_until_all_of_them_are_acknowledged() -> None:
    cluster = cluster_of(1, 1, 1)
    leading = cluster.nodes[cluster.leader()].core.leading
    lanes, (one, other) = ChannelSelector(leading), leading.progress
    assert lanes.choose(one, _append(100), 10) is None
    assert lanes.choose(one, _append(101), BULK_FROM) == 0
    assert lanes.choose(one, _append(102), 10) == 0
    assert lanes.choose(one, Heartbeat(1, 1), 10) is None
    assert lanes.choose(other, _append(102), 10) is None
    leading.progress[one].match = 101
    assert lanes.choose(one, _append(103), 10) == 0
    leading.progress[one].match = 103
    assert lanes.choose(one, _append(104), 10) is None
    assert lanes.choose(one, _append(105), BULK_FROM) == 0
    assert lanes.choose(one, _append(104, term=2), 10) is None, "that one may never be acknowledged"
    lanes.choose(one, _append(200), BULK_FROM)
    assert [lanes.choose(one, _append(201 + i), 10) for i in range(MOST_BEHIND + 1)] == [0] * MOST_BEHIND + [None]


def test_a_node_sends_by_these_lanes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    send = TcpTransport.send_packed
    lanes: list[int | None] = []

    def withheld(
        transport: TcpTransport, to: int, data: bytes, lane: int | None = None, may_drop: bool = False
    ) -> bool:
        """One follower gets neither of the two, so it acknowledges neither."""
        if to != behind or not (b"the large one" in data or b"the small one" in data):
            return send(transport, to, data, lane, may_drop)
        if b"the small one" in data:
            lanes.append(lane)
        return True

    with host_clusters.cluster(tmp_path, (1, 1, 1)) as made:
        leader = made.nodes[0].node.status().leader
        behind = (leader + 1) % 3
        monkeypatch.setattr(TcpTransport, "send_packed", withheld)
        made.nodes[leader].put("the large one", "x" * BULK_FROM)
        made.nodes[leader].put("the small one", "x")
        eventually(lambda: bool(lanes), "it is sent")
        assert lanes[0] == 0
        monkeypatch.undo()
        made.same_state()
