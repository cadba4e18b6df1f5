"""How a leader feeds a node that lacks much, and what the others notice of it."""

from collections.abc import Callable
from functools import partial
from random import Random
from unittest.mock import patch

import pytest

from exdbsql.cluster.core.entries import Append, AppendReply
from exdbsql.cluster.core.leader import PIECE_OVERHEAD, PIECES_AT_ONCE
from exdbsql.cluster.core.log import Log
from exdbsql.cluster.core.messages import Heartbeat, HeartbeatReply, Message, SnapshotChunk, SnapshotReply
from exdbsql.cluster.core.phases import LEFT, STOPPED
from exdbsql.cluster.core.progress import LARGE_IN_FLIGHT, SMALL_BYTES, SMALL_IN_FLIGHT, Transfer
from exdbsql.cluster.core.raft import LATEST
from exdbsql.cluster.replica.replica import Replica

from ..replicas import Cluster, cluster_of, members

LARGE = bytes(1000)
STEP = Replica.step
Step = Callable[[Replica, int, Message], None]


def _commit(cluster: Cluster, times: int, command: bytes = b"x") -> None:
    leads = cluster.leader()
    for _ in range(times):
        number = cluster.nodes[leads].submit(command)
        cluster.run(partial(cluster.outcomes[leads].__contains__, number))


def _appends(replica: Replica, to: int) -> int:
    return sum(type(message) is Append and target == to for target, message in replica.ready().messages)


def test_a_log_of_large_entries_is_kept_within_its_bytes() -> None:
    cluster = cluster_of(1, 1, 1, compact_bytes=20 * len(LARGE))
    _commit(cluster, 100, LARGE)
    log = cluster.nodes[cluster.leader()].core.log
    assert log.size <= 20 * len(LARGE)
    assert len(log) >= LATEST
    victim = cluster.leader()
    cluster.crash(victim)
    cluster.start(victim, members(1, 1, 1))
    cluster.run(cluster.all_ready)
    assert cluster.ledgers[victim].lines == [LARGE] * 100


def test_what_a_busy_follower_has_is_not_sent_again_at_each_of_its_answers() -> None:
    """It was busy with large entries, and answers the heartbeats of that time together, before it reads what follows."""
    cluster = cluster_of(1, 1, 1)
    leads = cluster.leader()
    leader, busy = cluster.nodes[leads], (leads + 1) % 3
    core = leader.core
    cluster.cut.add(frozenset((leads, busy)))  # nobody has noticed
    _commit(cluster, 1)
    last = cluster.nodes[busy].core.log.last_index
    alive = HeartbeatReply(core.cluster, core.term, cluster.nodes[busy].core.incarnation, False, last)
    again = 0
    for _ in range(40):
        cluster.run(for_ms=100)
        for _ in range(2):
            leader.step(busy, alive)
            again += _appends(leader, busy)
    assert 3 <= again <= 6, "it was lost, after all, and is sent again, but less and less often"
    cluster.cut.clear()
    cluster.run(lambda: len(cluster.ledgers[busy].lines) == 1)
    leader.step(busy, alive)
    assert core.leading.progress[busy].resend_heartbeats == 1


def test_what_was_just_sent_is_not_taken_for_lost() -> None:
    """At the beginning of a term, and when a connection is back."""
    cluster = cluster_of(1, 1, 1)
    _commit(cluster, 1)
    cluster.crash(cluster.leader())
    cluster.run_exactly_until(lambda: any(replica.core.role == "leader" for replica in cluster.nodes.values()))
    leads = cluster.leader()
    (follower,) = set(cluster.nodes) - {leads}
    leader, core = cluster.nodes[leads], cluster.nodes[leads].core
    alive = HeartbeatReply(
        core.cluster, core.term, cluster.nodes[follower].core.incarnation, False, core.log.last_index
    )
    assert _appends(leader, follower) == 1
    leader.step(follower, alive)
    assert _appends(leader, follower) == 0
    cluster.now += 1000
    leader.tick(cluster.now)
    leader.peer_connected(follower, alive.incarnation)
    assert _appends(leader, follower) == 1
    leader.step(follower, alive)
    assert _appends(leader, follower) == 0


def test_a_log_is_not_moved_with_each_answer_of_a_follower_that_catches_up() -> None:
    cluster = cluster_of(1, 1, 1, compact_entries=100)
    leads = cluster.leader()
    leader, slow = cluster.nodes[leads], (leads + 1) % 3
    cluster.cut.add(frozenset((leads, slow)))  # nobody has noticed
    _commit(cluster, 350)
    core, log = leader.core, leader.core.log
    with patch.object(Log, "compact_to", autospec=True, side_effect=Log.compact_to) as compacted:
        for match in range(4, log.last_index + 1):
            answer = AppendReply(
                core.cluster, core.term, cluster.nodes[slow].core.incarnation, False, True, match, match
            )
            leader.step(slow, answer)
            leader.ready()
    assert len(log) <= 100
    assert compacted.call_count <= 20


def test_small_pieces_of_a_snapshot_are_many_on_their_way_and_large_ones_few() -> None:
    for size, most in ((100, SMALL_IN_FLIGHT), (SMALL_BYTES, LARGE_IN_FLIGHT)):
        transfer = Transfer(1, 1, iter([bytes(size)] * 200))
        numbers = []
        while (piece := transfer.next_piece()) is not None:
            numbers.append(piece[0])
        assert numbers == list(range(most))
        transfer.acknowledge(most)
        assert transfer.next_piece() == (most, bytes(size), False)
        assert transfer.kept_bytes == sum(map(len, transfer.kept.values()))


def test_the_pieces_of_a_snapshot_are_acknowledged_together() -> None:
    sent: list[Message] = []

    def noted(self: Replica, sender: int, message: Message) -> None:
        sent.append(message)
        STEP(self, sender, message)

    cluster = cluster_of(1, 1, 1, compact_entries=10)
    _commit(cluster, 200)
    victim = cluster.leader()
    cluster.crash(victim)
    with patch.object(Replica, "step", noted):
        cluster.start(victim, members(1, 1, 1), compact_entries=10)
        cluster.run(cluster.all_ready)
    assert cluster.ledgers[victim].lines == [b"x"] * 200
    pieces = sum(type(message) is SnapshotChunk for message in sent)
    assert pieces >= 200
    assert sum(type(message) is SnapshotReply for message in sent) <= pieces / 8


def test_followers_are_spared_while_a_node_joins() -> None:
    """Each commit would cost more otherwise, for as long as that takes."""
    cluster = cluster_of(1, 1, 1, lazy=True)
    _commit(cluster, 1)
    cluster.run(lambda: len({len(ledger.lines) for ledger in cluster.ledgers.values()}) == 1)
    leads = cluster.leader()
    core = cluster.nodes[leads].core
    (quick,) = core.leading._quick
    (spared,) = set(cluster.nodes) - {leads, quick}
    cluster.start(3, members(1, 1, 1, 1))
    cluster.run_exactly_until(lambda: 3 in core.membership.joiners)
    cluster.cut.add(frozenset((leads, 3)))  # it takes its time
    cluster.run(lambda: not cluster.nodes[leads].has_ready)
    number = cluster.nodes[leads].submit(b"beside")
    cluster._process_ready()
    assert number in cluster.outcomes[leads] and 3 in core.membership.joiners
    assert cluster.nodes[spared].core.log.last_index == core.log.last_index - 1
    cluster.cut.clear()
    cluster.run(cluster.all_ready)


def _rejoining(cluster: Cluster, step: Step, **options: int) -> int:
    """A node that is not the leader starts again without its memory, while `step` is in the place of `Replica.step`; its id."""
    victim = (cluster.leader() + 1) % 3
    cluster.crash(victim)
    with patch.object(Replica, "step", step):
        cluster.start(victim, members(1, 1, 1), **options)
        cluster.run(cluster.all_ready)
    return victim


def test_a_node_joins_while_large_entries_are_written() -> None:
    """At half the speed at which it is sent the snapshot: what is written meanwhile is more than a log keeps otherwise."""
    cluster = cluster_of(1, 1, 1, compact_bytes=10 * len(LARGE))
    _commit(cluster, 200, LARGE)
    leader, pieces = cluster.nodes[cluster.leader()], 0

    def step_and_write(self: Replica, sender: int, message: Message) -> None:
        nonlocal pieces
        STEP(self, sender, message)
        if type(message) is SnapshotChunk:
            pieces += 1
            if pieces % 2 and pieces < 2000:
                leader.submit(LARGE)

    victim = _rejoining(cluster, step_and_write, compact_bytes=10 * len(LARGE))
    assert pieces <= 210, "one snapshot is enough"
    cluster.run(lambda: len(cluster.ledgers[victim].lines) >= 300)
    _commit(cluster, 10, LARGE)
    assert leader.core.log.size <= 10 * len(LARGE)


def test_a_leader_commits_while_it_sends_a_snapshot() -> None:
    cluster = cluster_of(1, 1, 1, compact_entries=10)
    _commit(cluster, 400)
    leads, pieces, numbers = cluster.leader(), 0, []
    taken_at = 0

    def step_and_look(self: Replica, sender: int, message: Message) -> None:
        nonlocal pieces, taken_at
        STEP(self, sender, message)
        if type(message) is SnapshotChunk:
            pieces += 1
            if not numbers:
                numbers.append(cluster.nodes[leads].submit(b"x"))
            taken_at = taken_at or pieces * (numbers[0] in cluster.outcomes[leads])

    _rejoining(cluster, step_and_look, compact_entries=10)
    assert pieces > 400
    assert 0 < taken_at <= 5 * PIECES_AT_ONCE


def _ticks_of_a_snapshot(commits_per_tick: int) -> int:
    """For how many ticks one of 400 pieces and more is under way, where ten may go with each."""
    cluster = cluster_of(1, 1, 1, compact_entries=200, snapshot_pace_bytes=10 * PIECE_OVERHEAD)
    _commit(cluster, 410)
    leader, victim = cluster.nodes[cluster.leader()], (cluster.leader() + 1) % 3
    cluster.crash(victim)
    cluster.start(victim, members(1, 1, 1))
    ticks = 0
    for _ in range(100):
        for _ in range(commits_per_tick):
            leader.submit(b"x")
        cluster.run(for_ms=20)
        ticks += leader.core.leading.progress[victim].transfer is not None
    assert len(cluster.ledgers[victim].lines) == 410 + 100 * commits_per_tick
    return ticks


@pytest.mark.slow
def test_a_snapshot_is_paced_while_others_commit_and_the_log_has_room() -> None:
    assert _ticks_of_a_snapshot(0) <= 2
    assert 40 <= _ticks_of_a_snapshot(1) <= 45
    assert _ticks_of_a_snapshot(30) <= 10


def test_pieces_of_a_snapshot_may_be_lost_doubled_and_late() -> None:
    """The same for what is said of them. Nothing begins anew, and little is sent again."""
    cluster = cluster_of(1, 1, 1, compact_entries=10)
    _commit(cluster, 200)
    draw, late, places, pieces = Random(1), list[tuple[Replica, int, Message]](), set[int](), 0

    def step_late(self: Replica, sender: int, message: Message) -> None:
        nonlocal pieces
        if type(message) is SnapshotChunk:
            pieces += 1
            places.add(message.log_index)
        if type(message) not in (SnapshotChunk, SnapshotReply):
            STEP(self, sender, message)
        elif pieces % 20:
            late.extend([(self, sender, message)] * draw.choice((1, 1, 2)))
        while len(late) > 5 or (late and type(message) is Heartbeat):
            receiver, *what = late.pop(draw.randrange(len(late)))
            STEP(receiver, *what)

    victim = _rejoining(cluster, step_late, compact_entries=10)
    assert cluster.ledgers[victim].lines[:200] == [b"x"] * 200
    assert len(places) == 1
    assert pieces <= 4 * 200


def test_the_last_piece_of_a_snapshot_is_sent_until_that_is_taken() -> None:
    """Whoever has pieces of another one, made at the same place, may have more of them than there are now."""
    transfer = Transfer(1, 1, iter([b"1", b"2", b"3"]))
    assert transfer.next_piece() == (0, b"1", False)
    for _ in range(3):
        transfer.acknowledge(7)
        transfer.next_piece()
    assert transfer.rewind()
    assert transfer.next_piece() == (2, b"3", True)


def test_a_receiver_that_has_lost_its_pieces_needs_another_snapshot() -> None:
    transfer = Transfer(1, 1, iter([b"1", b"2", b"3", b"4"]))
    for _ in range(2):
        transfer.next_piece()
    transfer.acknowledge(2)
    transfer.acknowledge(0)
    assert transfer.rewind(), "that was an old answer"
    transfer.acknowledge(0)
    assert not transfer.rewind()


def test_pieces_of_a_leader_that_is_gone_are_dropped() -> None:
    """The next one may have all that is lacking in its log."""
    cluster = cluster_of(1, 1, 1)
    leads = cluster.leader()
    follower, other = cluster.nodes[(leads + 1) % 3], (leads + 2) % 3
    core = follower.core
    follower.step(leads, SnapshotChunk(core.cluster, core.term, 100, core.term, 0, False, LARGE))
    assert core.following.incoming
    follower.step(other, Heartbeat(core.cluster, core.term + 1))
    assert not core.following.incoming


def test_a_node_that_ends_by_a_snapshot_is_not_waited_for() -> None:
    """The cluster's end was in it, so the node answers nothing any more; and its leader does without it for ever."""
    cluster = cluster_of(3, 1, 1, compact_entries=1)
    leads = cluster.leader()
    assert leads == 0
    far, last = (leads + 1) % 3, (leads + 2) % 3
    for node_id in (leads, far):
        cluster.nodes[node_id].submit_stop()
    cluster.run(for_ms=100)
    cluster.cut.add(frozenset((leads, far)))  # nobody has noticed
    _commit(cluster, 10)
    cluster.nodes[last].submit_stop()
    cluster.run(lambda: cluster.nodes[last].core.phase == STOPPED)
    cluster.cut.clear()
    cluster.run(lambda: all(replica.core.phase == STOPPED for replica in cluster.nodes.values()))
    assert cluster.ledgers[far].lines == [b"x"] * 10


def test_a_leader_that_leaves_gives_its_state_to_who_lacks_it() -> None:
    """It alone is a quorum, and nobody else has what is compacted away."""
    cluster = cluster_of(3, 1, 1, compact_entries=1)
    assert cluster.leader() == 0
    cluster.cut |= {frozenset((0, 1)), frozenset((0, 2))}  # nobody has noticed
    _commit(cluster, 20)
    cluster.cut.clear()
    cluster.nodes[0].leave()
    cluster.run(lambda: cluster.nodes[0].core.phase == LEFT)
    assert cluster.ledgers[1].lines == cluster.ledgers[2].lines == [b"x"] * 20
