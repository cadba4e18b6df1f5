"""Clusters of durable nodes: they die together and alone, in the middle of a checkpoint, before a sync; some lose their disk or their
marker, some stop in good order. Whoever comes back first, nothing is lost.
"""

import pytest

from exdbsim import broken_disks
from exdbsim.checks import Violation
from exdbsim.runs import first_failure, run_kind
from exdbsim.world import Breaker, World


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", range(2))
def test_durable_nodes_lose_nothing(block: int) -> None:
    checkpoints = 0
    for seed in range(60 * block, 60 * (block + 1)):
        world = run_kind(seed, "disks")
        assert isinstance(world, World)
        checkpoints += sum(node.disk.checkpoints for node in world.nodes)
    assert checkpoints > 60


@pytest.mark.timeout(300)
def test_the_database_comes_back_from_its_disks() -> None:
    for seed in range(12):
        run_kind(seed, "engine-disks")


@pytest.mark.parametrize(
    ("breaker", "says"),
    [
        (broken_disks.sends_before_it_saves, "lacks the committed entry"),
        (broken_disks.counts_itself_before_it_has_saved, "its disk ends with"),
        (broken_disks.takes_all_it_holds_for_committed, "as committed, which never was"),
        (broken_disks.checkpoints_without_what_lies_behind, "gap"),
        (broken_disks.checkpoints_of_a_later_state, "applied after"),
        (broken_disks.stops_whenever_it_reads_of_a_stop, "after the common stop"),
    ],
    ids=lambda value: getattr(value, "__name__", None),
)
@pytest.mark.slow
def test_a_broken_rule_is_found(breaker: Breaker, says: str) -> None:
    assert first_failure(range(200), breaker, ranks=(1, 1, 1), says=says, disks=True) is not None


def crash_between_sending_and_saving(seed: int, breaker: Breaker | None = None) -> None:
    """The leader dies after it has sent an entry. Each follower dies after its reply, and must have saved the entry."""
    world = World(seed, breaker, gentle=True, ranks=(1, 1, 1), disks=True, lazy=False)
    world.settle()
    (leader,) = (node for node in world.nodes if node.replica.core.leader == node.id)
    leader.replica.submit(leader.machine.command(world.rng))
    sent, index = leader.replica.ready(), leader.replica.core.log.last_index
    assert sent.save is None and len(sent.messages) == 2 and leader.disk.last_index < index
    world.checks.stepped(leader, sent, world.nodes)
    for to, message in sent.messages[: 1 + seed % 2]:
        follower = world.nodes[to]
        follower.replica.step(leader.id, message)
        follower.doom = 3
        world.turn(follower)
        if follower.disk.last_index < index:
            raise Violation(f"node {to} has acknowledged entry {index} without saving it")
    world.crash(leader)
    world.settle()


def test_a_leader_may_lose_entries_that_it_has_sent() -> None:
    for seed in range(20):
        crash_between_sending_and_saving(seed)
    with pytest.raises(Violation, match="without saving"):
        crash_between_sending_and_saving(0, broken_disks.replies_before_it_saves)


class InterruptedBootstrap(World):
    """Nodes lose power during the turn in which they first vote."""

    def turn(self, node) -> None:
        if self.faults and node.up and node.marker and node.marker.founding and node.replica.core.term:
            node.doom = self.rng.choice([None, None, 0, 1, 1, 2, 3])
        super().turn(node)

    def post(self, sender, to, message) -> None:
        node = self.nodes[sender]
        if node.replica.core.term and node.marker and node.marker.founding:
            raise Violation(f"node {sender} sends before its marker says that it has voted")
        super().post(sender, to, message)


def interrupt_the_bootstrap(seed: int) -> None:
    ranks = [(1, 1), (1, 1, 1), (2, 1, 1, 1), (1, 1, 1, 1, 1)][seed % 4]
    world = InterruptedBootstrap(seed, gentle=True, ranks=ranks, disks=True)
    for node in world.nodes:
        world.start(node)
    world.run_until(1000)
    for node in world.nodes:
        world.crash(node)
    world.settle()


def test_a_bootstrap_survives_a_power_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    for seed in range(80):
        interrupt_the_bootstrap(seed)
    monkeypatch.setattr("exdbsql.cluster.core.persistence.Persistence.precedes_marker", lambda _: False)
    with pytest.raises(Violation, match="not at rest"):
        for seed in range(80):
            interrupt_the_bootstrap(seed)
