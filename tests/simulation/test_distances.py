"""Nodes that are far apart: counts of messages, bytes and simulated time. Without measurements, the checks must fail."""

from collections import Counter

import pytest

from exdbsim.distances import Bytes, LockingRegions, Regions
from exdbsql.cluster.core.entries import Append, Propose
from exdbsql.cluster.core.messages import LeaderCheck, LongLeaderCheck, ReadRequest, SnapshotChunk
from exdbsql.cluster.core.progress import MAX_RESEND_HEARTBEATS, RESEND_BYTES, SMALL_BYTES
from exdbsql.cluster.core.round_trips import MAX_WINDOWS
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE

MEASURES = pytest.mark.parametrize("measures", [True, False], ids=["measured", "unmeasured"])
MB = 1_000_000


def far_cluster(round_trips_ms, measures=True, kind=Regions, **settings):
    """Node 0 leads. A cluster that does not measure still forms as one that does."""
    world = kind(round_trips_ms, **settings).led_by(0)
    if not measures:
        world.measures = False
        for node in world.nodes:
            node.replica.core.round_trips.last_ms = lambda node_id: 0
    return world


@MEASURES
@pytest.mark.parametrize("round_trip_ms", [100, 300])
def test_each_entry_is_sent_once(round_trip_ms, measures):
    world = far_cluster([round_trip_ms] * 3, measures)
    for number in range(12):
        world.commit(number % 3, 1000)
        world.wait(37 * number)
    assert (world.sent_bytes[Append, 1] == world.sent_bytes[Append, 2] == 12_000) == measures
    assert world.sent_bytes[Propose, 0] == 8000


@MEASURES
def test_a_read_sends_one_request_and_one_check(measures):
    world = far_cluster([300] * 5, measures)
    world.nodes[1].replica.begin_read("read")
    world.time_until(lambda: world.core(1).reads.finished)
    assert (world.sent[ReadRequest, 0] == world.sent[LeaderCheck, 2] == 1) == measures


def test_large_entries_are_sent_once_on_a_thin_link():
    world = far_cluster([20] * 3, stall_ms=0)
    world.bytes_per_ms = 200
    first = world.core(0).log.last_index + 1
    for _ in range(3):
        world.submit(0, MB)
    assert world.commit(0) >= 3 * MB // 200
    world.time_until(lambda: world.core(1).applied == world.core(0).log.last_index)
    assert world.sent_bytes[Append, 1] == sum(len(entry.data) for entry in world.core(0).log.entries_from(first))


def test_a_lost_large_entry_is_sent_again():
    world = far_cluster([100] * 3)
    world.cut = {(0, 1)}
    world.commit(0, MB)
    world.cut = set()
    world.time_until(lambda: world.core(1).applied == world.core(0).commit, 2000)
    assert world.sent_bytes[Append, 1] == 2 * MB


def test_duplicates_of_proposals_do_not_fill_a_thin_link():
    world = far_cluster([20] * 3, stall_ms=0)
    world.bytes_per_ms = 200
    for _ in range(8):
        world.commit(1, MB)
    assert world.sent_bytes[Propose, 0] <= 11 * MB, "a few timeouts show the rate of the link"


@MEASURES
def test_a_burst_of_commits_takes_one_round_trip(measures):
    world = far_cluster([100] * 3, measures)
    world.wait(200)
    for _ in range(300):
        world.submit(0)
    assert (world.commit(0) == 100) == measures


# ---- snapshots ----


def needing_a_snapshot(monkeypatch, round_trip_ms, pieces, piece_bytes, measures=True):
    """Node 2 has lost its state, and the first chunk has just left."""
    world = far_cluster([2, 2, round_trip_ms], measures, disks=False, compact_entries=20)
    world.crash(world.nodes[2])
    for _ in range(100):
        world.commit(0)
    monkeypatch.setattr(Bytes, "pieces", pieces)
    monkeypatch.setattr(Bytes, "piece_bytes", piece_bytes)
    world.start(world.nodes[2])
    return world


def has_snapshot(world):
    return world.core(2).log.base_index > 0


@MEASURES
def test_the_window_of_a_snapshot_follows_the_round_trip(monkeypatch, measures):
    world = needing_a_snapshot(monkeypatch, 100, 1000, 20_000, measures)
    world.time_until(lambda: world.sent[SnapshotChunk, 2])
    transfer, kept = world.core(0).leading.progress[2].transfer, []
    round_trips = world.time_until(lambda: kept.append(transfer.kept_bytes) or has_snapshot(world)) / 100
    assert (round_trips <= 10) == measures, "2 MB in each round trip"
    assert world.sent_bytes[SnapshotChunk, 2] < 20.01 * MB
    assert max(kept) <= MAX_WINDOWS * SMALL_BYTES


@pytest.mark.parametrize("piece_bytes", [20_000, MB])
def test_a_snapshot_is_sent_once_on_a_thin_link(monkeypatch, piece_bytes):
    world = needing_a_snapshot(monkeypatch, 20, 12, piece_bytes)
    world.bytes_per_ms = piece_bytes // 2000
    world.time_until(lambda: has_snapshot(world))
    assert world.sent_bytes[SnapshotChunk, 2] < 12 * piece_bytes + 2 * RESEND_BYTES


@pytest.mark.parametrize("lost", [0, 1, 9, 150, 201])
def test_a_snapshot_continues_after_a_lost_chunk(monkeypatch, lost):
    world = needing_a_snapshot(monkeypatch, 20, 200, 20_000)
    deliver, copies = world.deliver, Counter()

    def lose_once(sender, to, message):
        number = message.number if type(message) is SnapshotChunk else None
        copies[number] += 1
        if (number, copies[number]) != (lost, 1):
            deliver(sender, to, message)

    world.deliver = lose_once
    world.time_until(lambda: has_snapshot(world), 3 * MAX_RESEND_HEARTBEATS * 50)
    assert copies[lost] == 2 and world.sent_bytes[SnapshotChunk, 2] < 5 * MB


# ---- leases ----


def gaps_while_reading(world, readers, duration_ms=3000, writers=()):
    """Read on these nodes every 5 ms. Return how often each had no lease, after time for the first one."""
    gaps, began = Counter(), world.now
    while world.now < began + 2000 + duration_ms:
        for node_id in readers:
            gaps[node_id] += not world.core(node_id).lease.is_valid(world.now) and world.now > began + 2000
        if writers and (world.now - began) % 35 == 0:
            world.submit(writers[world.now % len(writers)])
        world.wait(5)
    return +gaps


@pytest.mark.parametrize("disks", [True, False], ids=["durable", "in memory"])
@pytest.mark.parametrize(
    ("round_trips_ms", "readers"),
    [
        ([100] * 3, [0, 1, 2]),
        ([100] * 3, [0, 1]),
        ([300] * 3, [0, 1, 2]),
        ([300] * 5, [0, 1, 4]),
        ([2, 60, 66], [1, 2]),
    ],
)
def test_equally_far_readers_hold_their_leases_during_commits(round_trips_ms, readers, disks):
    assert not gaps_while_reading(far_cluster(round_trips_ms, disks=disks), readers, writers=[0, 1, 2])


def test_short_leases_have_gaps_between_far_nodes(monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.core.leases.LONGEST_LEASES", 1)
    world = far_cluster([300] * 3)
    assert gaps_while_reading(world, [0, 1], 500).keys() == {0, 1}
    assert not world.sent[LongLeaderCheck, 1] and not any(node.marker.backs_long_leases for node in world.nodes)


def test_near_nodes_keep_short_leases_although_they_answer_late():
    world = far_cluster([2, 2, 24])
    assert not gaps_while_reading(world, [0, 1, 2], 500, writers=[0])
    assert all(node.replica.core.lease.until_ms <= world.now + 200 for node in world.nodes)
    assert not any(node.marker.backs_long_leases for node in world.nodes)


@MEASURES
def test_a_far_reader_does_not_delay_commits(measures):
    world = far_cluster([2, 2, 100], measures)
    assert (2 in gaps_while_reading(world, [0, 1, 2], 100)) == measures
    assert world.commit(0) == (2 if measures else 100)
    world.nodes[2].replica.begin_read("read")
    world.turn(world.nodes[2])
    assert world.time_until(lambda: world.core(2).reads.finished) == 100


# ---- locks ----


def locked_by_node_2(round_trip_ms, measures):
    world, outcomes = far_cluster([2, 2, round_trip_ms], measures, LockingRegions), []
    world.packets.clear()
    request = LockRequest((2, 1), ("row", 1), {1}, EXCLUSIVE)
    request.notify = outcomes.append
    world.hosts[2].service.client.acquire(request)
    world.time_until(lambda: outcomes)
    return world


def is_locked(world):
    return any(world.hosts[world.leader().id].service.server.table.held())


@MEASURES
def test_lock_messages_are_sent_once(measures):
    world = locked_by_node_2(300, measures)
    world.wait(3000)
    assert ({count for (_, _, number), count in world.packets.items() if number} == {1}) == measures


@pytest.mark.parametrize(("changes_leader", "absence_ms"), [(False, 1700), (True, 1200)])
@pytest.mark.parametrize("round_trip_ms", [2, 300])
def test_only_a_far_node_gets_more_time_to_connect_again(round_trip_ms, changes_leader, absence_ms):
    world = locked_by_node_2(round_trip_ms, measures=True)
    for node_id in (0, 1):
        world.core(node_id).disconnected(2)
    if changes_leader:
        world.nodes[0].replica.transfer_leadership(1)
    for _ in range(absence_ms // 100):
        world.submit(1)
        world.wait(100)
    for node_id in (0, 1):
        world.nodes[node_id].replica.peer_connected(2, world.nodes[2].incarnation)
    world.wait(3000)
    assert world.leader().id == changes_leader and is_locked(world) == (round_trip_ms == 300)


def test_a_far_node_that_stays_away_loses_its_locks():
    world = locked_by_node_2(300, measures=True)
    world.core(0).disconnected(2)
    assert 2000 <= world.time_until(lambda: not is_locked(world)) <= 2200


# ---- elections and bootstraps ----


def terms_of_failovers(size, measures):
    """The terms that each of several elections takes, after a crash of the leader and after a transfer."""
    terms = []
    for seed in range(3):
        world = far_cluster([300] * size, measures, seed=seed)
        gaps_while_reading(world, range(size), 0)
        term = world.core(0).term
        if seed:
            world.crash(world.nodes[0])
        else:
            world.nodes[0].replica.transfer_leadership(1)
        world.time_until(lambda world=world: world.leader() not in (None, world.nodes[0]))
        world.wait(3000)
        terms.append(world.leader().replica.core.term - term)
    return terms


@MEASURES
@pytest.mark.parametrize("size", [3, 5])
def test_an_election_takes_one_term(size, measures):
    assert (terms_of_failovers(size, measures) == [1, 1, 1]) == measures


@MEASURES
def test_far_nodes_that_have_all_lost_their_state_found_a_successor(measures):
    world = far_cluster([300] * 3, disks=False)
    world.measures = measures
    for node in world.nodes:
        world.crash(node)
    for node in world.nodes:
        world.start(node)
    assert world.run_until(world.now + 20_000, world.all_ready) == measures
