"""R4: what an incarnation of a node has sent before it died arrives when the next one is long at work. Too rare for random seeds."""

from collections.abc import Callable

import pytest

from exdbsim import broken
from exdbsim.checks import Violation
from exdbsim.node import SimNode
from exdbsim.world import Breaker, World
from exdbsql.cluster.core.entries import COMMAND, FENCE, Propose
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.core.phases import LEADER


class LateWorld(World):
    """A quiet world of three nodes.

    Attributes:
        holds: whose proposals do not arrive, and are kept.
        held: these.
    """

    def __init__(self, breaker: Breaker | None) -> None:
        super().__init__(1, breaker, gentle=True, ranks=(1, 1, 1))
        self.holds: int | None = None
        self.held: list[Propose] = []
        for node in self.nodes:
            self.start(node)
        self.ready()

    def post(self, sender: int, to: int, message: Message) -> None:
        if sender == self.holds and type(message) is Propose:
            self.held.append(message)
        else:
            super().post(sender, to, message)

    def ready(self) -> None:
        self.heal()
        assert self.run_until(self.now + 20_000, self.all_ready), self.why()

    def follower(self) -> SimNode:
        return next(n for n in self.nodes if n.replica.core.role != LEADER)

    def start_again(self, node: SimNode) -> None:
        """Its next incarnation takes part; what it proposes arrives."""
        self.crash(node)
        self.holds = None
        self.start(node)
        self.ready()

    def arrive(self, node: SimNode) -> None:
        """What was kept arrives, and takes its course."""
        for message in self.held:
            for other in self.nodes:
                if other is not node:
                    other.replica.step(node.id, message)
                    self.turn(other)
        self.run_until(self.now + 1000)
        self.look()

    def look(self) -> None:
        """What all say of what was left open."""
        for node in self.nodes:
            self.checks.asked(node)
            self.checks.definite(node, self.lives(self.alive()))


def commit_of_an_earlier_life(breaker: Breaker | None) -> LateWorld:
    """It was under way when its node died."""
    world = LateWorld(breaker)
    node = world.follower()
    world.holds = node.id
    command = node.machine.command(world.rng)
    assert command is not None
    node.waiting[node.replica.submit(command)] = world.now
    world.turn(node)
    world.start_again(node)
    world.look()
    world.arrive(node)
    return world


def beginning_of_an_earlier_life(breaker: Breaker | None) -> LateWorld:
    """It was not in the log when its node died once more."""
    world = LateWorld(breaker)
    node = world.follower()
    world.crash(node)
    world.holds = node.id
    world.start(node)
    assert world.run_until(world.now + 20_000, lambda: bool(world.held))
    world.start_again(node)
    world.arrive(node)
    return world


def test_a_commit_that_comes_when_its_incarnation_is_over_is_void() -> None:
    world = commit_of_an_earlier_life(None)
    assert world.all_ready() and len(world.checks.left_open) == 1
    assert {p.kind for message in world.held for p in message.proposals} == {COMMAND}
    assert not any(node.machine.applied for node in world.nodes)


def test_an_incarnation_that_would_begin_behind_a_later_one_does_not() -> None:
    world = beginning_of_an_earlier_life(None)
    assert {p.kind for message in world.held for p in message.proposals} == {FENCE}
    assert world.all_ready(), world.why()


@pytest.mark.parametrize(
    ("play", "breaker", "says"),
    [
        (commit_of_an_earlier_life, broken.applies_what_is_fenced_off, "was said to be void, and took effect"),
        (beginning_of_an_earlier_life, broken.begins_however_late, "fenced off while it lives"),
    ],
)
def test_mistakes_show(play: Callable[[Breaker | None], LateWorld], breaker: Breaker, says: str) -> None:
    with pytest.raises(Violation, match=says):
        play(breaker)
