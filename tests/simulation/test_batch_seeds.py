"""A durable leader holds new entries back while a batch is in flight."""

from itertools import pairwise

import pytest

from exdbsim import broken_disks
from exdbsim.checks import Violation
from exdbsim.runs import SeedFailure, first_failure, run_kind, run_seed
from exdbsim.with_batches import WORLDS
from exdbsim.world import World
from exdbsql.cluster.core.batching import SMALL_BYTES, Batching
from exdbsql.cluster.core.entries import Append, AppendReply
from exdbsql.cluster.replica.disk import DiskWriter


class Batches(World):
    """Several clients commit at once, and the links are near most of the time."""

    waits = 0

    def run(self):
        for _ in range(2):
            self.at(1500, self.client)
        super().run()

    def tick(self, node, incarnation):
        node.replica.core.leading.batching.is_enabled = self.rng.random() < 0.9
        super().tick(node, incarnation)
        if node.up:
            node.keeper.tick()
            checkpoint = node.disk._under_way
            is_new = checkpoint and node.disk._records_before == len(node.disk._records)
            if is_new and checkpoint.log_index + len(checkpoint.save.entries) > node.disk.last_index:
                raise Violation(f"node {node.id} has entries only in an unfinished checkpoint")

    def post(self, sender, to, message):
        node = self.nodes[sender]
        is_promise = isinstance(message, AppendReply) and message.success and node.replica.core.holds_what_it_promised
        if is_promise and message.match > node.disk.last_index:
            raise Violation(f"node {sender} acknowledges the unsaved entry {message.match}")
        super().post(sender, to, message)

    def turn(self, node):
        super().turn(node)
        core = node.replica.core
        if node.up and core.leader == node.id and core.stable > node.disk.last_index:
            raise Violation(f"node {node.id} counts entry {core.stable}, and its disk ends with an earlier one")
        self.waits += node.up and core.leader == node.id and core.stable < core.log.last_index


@pytest.mark.parametrize(
    "seeds", [pytest.param(range(12), marks=pytest.mark.slow), pytest.param(range(12, 400), marks=pytest.mark.soak)]
)
def test_batches_lose_nothing(seeds):
    assert sum(run_seed(seed, disks=True, kind=Batches).waits for seed in seeds) > 10 * len(seeds)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("rounds", [3, pytest.param(20, marks=pytest.mark.soak)])
def test_other_faults_with_batches(rounds):
    assert sum(run_kind(seed, "batches").waits for seed in range(rounds * len(WORLDS))) > 100 * rounds


def test_entries_that_wait_for_a_tick_are_found(monkeypatch):
    def at_ticks(batching, is_urgent, advance=Batching.advance):
        if is_urgent or batching._ticks:
            advance(batching, is_urgent=is_urgent)

    monkeypatch.setattr(Batching, "advance", at_ticks)
    with pytest.raises(SeedFailure, match="without a batch in flight"):
        run_kind(0, "batches")


@pytest.mark.slow
def test_a_leader_that_counts_waiting_entries_is_found():
    breaker = broken_disks.takes_waiting_entries_for_saved
    assert first_failure(range(40), breaker, ranks=(1, 1, 1), says="its disk ends with", disks=True, kind=Batches)


@pytest.mark.slow
def test_a_checkpoint_of_waiting_entries_is_found(monkeypatch):
    def capture(writer):
        if checkpoint := writer._replica.checkpoint():
            writer._disk.begin_checkpoint(checkpoint)

    monkeypatch.setattr(DiskWriter, "_capture", capture)
    assert first_failure(range(40), bool, ranks=(1, 1, 1), says="unfinished checkpoint", disks=True, kind=Batches)


class InFlight:
    """A leader has sent one entry. `appends` lists what one follower is sent afterwards."""

    def __init__(self):
        world = self.world = World(0, gentle=True, ranks=(1, 1, 1), disks=True, lazy=False)
        world.settle()
        (self.leader,) = (node for node in world.nodes if node.replica.core.leader == node.id)
        self.core = self.leader.replica.core
        self.core.leading.batching.is_enabled = True
        self.submit()
        self.index, self.appends, post = self.core.log.last_index, [], world.post

        def noting(sender, to, message):
            if isinstance(message, Append) and to == (self.leader.id + 1) % 3:
                self.appends.append((len(message.entries), message.commit))
            post(sender, to, message)

        world.post = noting

    def submit(self, command=None):
        self.leader.replica.submit(command or self.leader.machine.command(self.world.rng))
        self.world.turn(self.leader)


def test_waiting_entries_share_one_append_with_the_commit_index():
    one = InFlight()
    one.submit()
    one.submit()
    assert not one.appends and one.leader.disk.last_index == one.index
    assert one.world.run_until(one.world.now + 40, lambda: one.core.applied == one.index + 2)
    assert one.appends == [(2, one.index), (0, one.index + 2)]


@pytest.mark.parametrize("reason", ["far", "large", "late"])
def test_entries_do_not_wait(reason):
    one = InFlight()
    one.core.leading.batching.is_enabled = reason != "far"
    for _ in range(2 * (reason == "late")):
        one.leader.replica.tick(one.world.now)
    one.submit(bytes(SMALL_BYTES + 1) if reason == "large" else None)
    assert one.appends == [(1, one.index - 1)] and one.leader.disk.last_index == one.index + 1


def test_a_follower_answers_its_client_before_a_save_and_the_leader_after_it():
    one = InFlight()
    one.world.settle()
    follower = one.world.nodes[(one.leader.id + 1) % 3]
    number = follower.replica.submit(follower.machine.command(one.world.rng))
    turns, keep = [], follower.keep
    follower.keep = lambda ready: (turns.append(ready), keep(ready))
    one.world.deliver_later = lambda *message: one.world.at(2, lambda: one.world.deliver(*message))
    one.world.turn(follower)
    one.world.at(3, one.submit)
    one.world.run_until(one.world.now + 20)
    answer, save = next(pair for pair in pairwise(turns) if number in dict(pair[0].outcomes))
    assert answer.save is None and not answer.messages
    assert save.save.first_index == save.messages[0][1].match == one.index + 2


@pytest.mark.slow
def test_a_reply_that_leaves_with_the_outcomes_is_found():
    breaker = broken_disks.replies_when_it_applies
    assert first_failure(range(40), breaker, ranks=(1, 1, 1), says="unsaved entry", disks=True, kind=Batches)
