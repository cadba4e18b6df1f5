"""The placement of the leader between nodes that share their threads with clients, as served ones do."""

from itertools import count
from unittest.mock import Mock

import msgpack
import pytest

from exdbsql.cluster.core.entries import MEETING, Entry
from exdbsql.cluster.host.placement import Placement
from exdbsql.cluster.locks.table import BUSY, GRANTED, LockRequest
from exdbsql.cluster.replica.agreements import PREFER, Agreements, is_sound, preference_of
from exdbsql.cluster.transport.frames import REACH
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.isolation.lock_modes import UPDATED
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster


@pytest.mark.parametrize("preferred", [(), (2,), (2, 0, 1)])
@pytest.mark.parametrize("epochs", [{}, {1: (3, 4)}])
def test_a_snapshot_keeps_the_preference(preferred, epochs):
    agreed = Agreements()
    agreed.first_epochs, agreed.feature_level = epochs, 5
    without = agreed.to_wire()
    assert agreed.configure(Entry(1, MEETING, 0, 1, 1, 0, preference_of(preferred)))
    restored = Agreements.from_wire(msgpack.unpackb(msgpack.packb(agreed.to_wire())))
    assert (restored.preferred_leaders, restored.first_epochs, restored.feature_level) == (preferred, epochs, 5)
    assert (agreed.to_wire() == without) == (not preferred)


def test_a_malformed_preference_does_not_enter_the_log():
    assert is_sound(MEETING, preference_of([1, 0]))
    assert not is_sound(MEETING, msgpack.packb([PREFER, "1"]))


@pytest.mark.parametrize(
    "fields", [[[1], [5]], [[1], [], 0], [[1], [-5], 0], [[1], ["5"], 0], [[1], [5], -1], [1, 5, 0]]
)
def test_a_malformed_report_is_refused(fields):
    with pytest.raises(ProtocolError):
        Placement(Mock(peer_calls=Mock(handlers={}))).received(1, [REACH, *fields])


@pytest.mark.slow
def test_a_follower_that_requests_all_locks_becomes_leader_and_keeps_them(tmp_path, monkeypatch):
    def lock(node_id, key):
        answer = made.nodes[node_id].node.locks.acquire([LockRequest((node_id, 1), ("row", 1), {key}, UPDATED, False)])
        return answer if isinstance(answer, int) else answer.wait(DEADLINE_S) and answer.result

    def leads(node_id):
        return made.nodes[node_id].node.locks._listener.runtime.status.leader == node_id

    for name in ("PAUSE_MS", "QUORUM_TRIPS", "DRAIN_MS_PER_S"):
        monkeypatch.setattr(f"exdbsql.cluster.host.placement_costs.{name}", 0)
    with cluster(tmp_path, shared=True) as made:
        follower, keys = next(node_id for node_id in range(3) if not leads(node_id)), count()
        eventually(lambda: lock(follower, next(keys)) == GRANTED and leads(follower), "the transfer")
        assert lock((follower + 1) % 3, 0) == BUSY
