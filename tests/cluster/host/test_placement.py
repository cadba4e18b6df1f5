"""The placement of the leader between nodes that share their threads with clients, as served ones do."""

from collections import Counter
from itertools import count
from unittest.mock import Mock

import msgpack
import pytest
from replicas import Cluster, members

from exdbsql.cluster.core.entries import MEETING, Entry
from exdbsql.cluster.host.placement import Placement
from exdbsql.cluster.host.placement_costs import Load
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


def leader_with_a_callback(round_trips_ms):
    """The placement and the core of a leader, with these round trips to its two followers."""
    made = Cluster()
    for node_id in range(3):
        made.start(node_id, members(1, 1, 1), bool)
    made.run(made.all_ready)
    replica = made.nodes[made.leader()]
    followers = sorted(replica.core.present)
    replica.core.round_trips.measured_ms = dict(zip(followers, round_trips_ms, strict=True))
    status = Mock(sites=frozenset(), confined=frozenset())
    runtime = Mock(replica=replica, status=status, members=lambda: {0, 1, 2}, peer_calls=Mock(handlers={}))
    return Placement(runtime), replica.core, followers


def test_the_round_trip_to_the_quorum_of_a_callback():
    assert leader_with_a_callback((100, 30))[1].round_trips.quorum_ms() == 30


@pytest.mark.parametrize("requests", [0, 100])
def test_with_a_callback_only_demand_moves_the_leader(requests):
    placement, _, followers = leader_with_a_callback((100, 100))
    load = Load(Counter({followers[0]: requests}), Counter(), Counter())
    chosen = {placement._cheapest(followers, load, tick / 10) for tick in range(3000)}
    assert chosen - {None} == ({followers[0]} if requests else set())


@pytest.mark.slow
def test_a_follower_that_requests_all_locks_becomes_leader_and_keeps_them(tmp_path, monkeypatch):
    def lock(node_id, key):
        answer = made.nodes[node_id].node.locks.acquire([LockRequest((node_id, 1), ("row", 1), {key}, UPDATED, False)])
        return answer if isinstance(answer, int) else answer.wait(DEADLINE_S) and answer.result

    def leads(node_id):
        return made.nodes[node_id].node.locks._listener.runtime.status.leader == node_id

    for name in ("PAUSE_MS", "QUORUM_TRIPS", "DRAIN_MS_PER_S"):
        monkeypatch.setattr(f"exdbsql.cluster.host.placement_costs.{name}", 0)
    monkeypatch.setattr("exdbsql.cluster.host.lock_host.FAR_MS", float("inf"))  # A borrower makes no requests.
    with cluster(tmp_path, shared=True) as made:
        follower, keys = next(node_id for node_id in range(3) if not leads(node_id)), count()
        eventually(lambda: lock(follower, next(keys)) == GRANTED and leads(follower), "the transfer")
        assert lock((follower + 1) % 3, 0) == BUSY
