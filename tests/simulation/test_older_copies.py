"""Watermarks (R6 d) expose a node that starts from an older copy of its disk, and no other node."""

from copy import deepcopy

import pytest

from exdbsim.checks import Excused, Violation
from exdbsim.world import World


class WatermarkWorld(World):
    """Durable nodes that exchange watermarks. Only the node `restored` may find its log outdated."""

    restored = None

    def heard(self, node, event):
        if node.replica.core.rollback.is_asking and node is not self.restored:
            raise Violation(f"seed {self.seed}: node {node.id} takes its own disk for an older copy")

    def write(self, node, commits):
        for _ in range(commits):
            node.waiting[node.replica.submit(node.machine.command(self.rng))] = self.now
            self.turn(node)
        assert self.run_until(self.now + 20_000, self.at_rest), self.why()


def restore_older_copy(seed, breaker=None):
    """A bare majority commits. Then one of its nodes returns from a copy, with only the minority running."""
    size = (3, 5)[seed % 2]
    world = WatermarkWorld(seed, breaker, gentle=True, ranks=(1,) * size, disks=True)
    world.settle()
    node, *others = world.rng.sample(world.nodes, size)
    minority, holders = others[: size // 2], others[size // 2 :]
    world.write(node, world.rng.randrange(20))
    world.crash(node)
    copy = deepcopy((node.disk, node.marker))
    world.settle()
    world.run_until(world.now + 200)
    for other in minority:
        marker = other.marker
        world.crash(other)
        other.marker = marker  # a simulated crash can delete the membership file
    world.write(holders[0], world.rng.randrange(1, 40))
    for other in (node, *holders):
        world.crash(other)
    world.restored, (node.disk, node.marker) = node, copy
    for other in (node, *minority):
        world.start(other)
    world.run_until(world.now + 2000)
    assert not any(other.replica.has_quorum() for other in world.alive())
    for other in holders:
        world.start(other)
    if seed % 3:
        world.run_until(world.now + world.rng.randrange(600))
        world.crash(node)
    world.settle()


@pytest.mark.parametrize("seeds", [range(30), pytest.param(range(30, 400), marks=pytest.mark.soak)])
def test_an_older_copy_loses_no_commit(seeds):
    for seed in seeds:
        restore_older_copy(seed)


@pytest.mark.parametrize("seed", range(4))
def test_commits_are_lost_without_watermarks(seed):
    with pytest.raises(Violation, match="lacks the committed entry|two leaders"):
        restore_older_copy(seed, lambda replica: setattr(replica.core.rollback, "_merge", lambda marks: None))


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", [range(30), pytest.param(range(30, 500), marks=pytest.mark.soak)])
def test_crashes_and_membership_changes_cause_no_false_alarm(seeds):
    with_watermarks = 0
    for seed in seeds:
        world = WatermarkWorld(seed, disks=True)
        try:
            world.run()
        except Excused:
            continue
        with_watermarks += any(node.marker and node.marker.watermarks for node in world.nodes)
    assert with_watermarks > len(seeds) // 2
