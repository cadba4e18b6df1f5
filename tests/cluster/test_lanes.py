"""Appends keep their order, though large ones take another connection."""

from exdbsql.cluster.core.entries import COMMAND, Append, Entry
from exdbsql.cluster.core.messages import Heartbeat
from exdbsql.cluster.lanes import MOST_BEHIND, Lanes
from exdbsql.cluster.transport_tcp import BULK_FROM

from .replicas import cluster_of


def _append(index: int, term: int = 1) -> Append:
    return Append(1, term, index - 1, 1, (Entry(term, COMMAND, 0, 1, 1, 0, b""),), 0, 0)


def test_small_appends_follow_a_large_one_until_all_of_them_are_acknowledged() -> None:
    cluster = cluster_of(1, 1, 1)
    leading = cluster.nodes[cluster.leader()].core.leading
    lanes, (one, other) = Lanes(leading), leading.progress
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
