"""Equal outcomes never cause an alarm, and another outcome stops the nodes that no quorum agrees with (R2)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.disk import Disk
from exdbsim.machine import Model, command
from exdbsim.regrets import Regrets
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import HALTED, IN_CLUSTER
from exdbsql.cluster.core.ready import OutcomesDiffer
from exdbsql.cluster.features import OUTCOME_HASHES
from exdbsql.cluster.replica import outcomes
from exdbsql.cluster.replica.applier import Applier
from exdbsql.cluster.replica.outcomes import OutcomeCheck
from exdbsql.cluster.state_machine import Reservation

SEEDS = [
    range(6),
    pytest.param(range(6, 24), marks=pytest.mark.slow),
    pytest.param(range(24, 600), marks=pytest.mark.soak),
]


class Hashes(World):
    """Activates the hash at a random point of the log."""

    is_sound = True

    def client(self):
        super().client()
        node = self.rng.choice(self.nodes)
        is_member = node.up and node.replica.core.phase in IN_CLUSTER and not node.replica.is_leaving
        if self.faults and is_member and not node.replica.feature_level:
            node.replica.submit_feature_level(OUTCOME_HASHES)
            self.turn(node)

    def heard(self, node, event):
        super().heard(node, event)
        if isinstance(event, OutcomesDiffer) and self.is_sound:
            raise Violation(f"false alarm on node {node.id}: {event.reason}")


class Returns(Hashes, Regrets):
    """Nodes also detach and come back."""


class Drifting(Model):
    """While `drifts` is set, each commit has a result that only the hash tells from the right one."""

    drifts = False

    def apply(self, index, origin, command):
        result = super().apply(index, origin, command)
        return Reservation(1, range(1), 0, None, None) if self.drifts and result is None else result


def started(seed, **options):
    world = Hashes(seed, gentle=True, machine=Drifting, **options)
    world.settle()
    world.nodes[0].replica.submit_feature_level(OUTCOME_HASHES)
    world.run_until(world.now + 500)
    world.is_sound = False
    world.checks.stepped = world.checks.started = lambda *_: None  # they allow no halt
    return world


def commit(world, node):
    node.replica.submit(command(0, node.replica.core.applied, 0))
    world.run_until(world.now + 2 * outcomes.REPEAT_MS)


def findings(world):
    return {n.id: n.replica.core.phase == HALTED for n in world.nodes if n.up and n.replica.status().divergence}


@pytest.mark.parametrize("seeds", SEEDS)
def test_no_fault_causes_an_alarm(seeds, monkeypatch):
    monkeypatch.setattr(outcomes, "DISPUTE_MS", 0)
    monkeypatch.setattr(outcomes, "KEPT_CHANGES", 3)
    worlds = [run_seed(seed, kind=Returns if seed % 3 else Hashes, disks=seed % 2 == 1) for seed in seeds]
    assert any(node.replica.applier.check.hash.value for world in worlds for node in world.nodes)


@pytest.mark.parametrize(
    "bug",
    [
        (OutcomeCheck, "restore", lambda check, index, value: None),
        pytest.param(
            (Applier, "has_hash", lambda applier: applier.agreements.feature_level > 0), marks=pytest.mark.soak
        ),
    ],
    ids=["snapshot-without-hash", "hash-of-skipped-entries"],
)
def test_a_false_alarm_is_found(monkeypatch, bug):
    monkeypatch.setattr(outcomes, "DISPUTE_MS", 0)
    monkeypatch.setattr(*bug)
    assert first_failure(range(100), lambda replica: None, kind=Returns, disks=True, says="false alarm")


@pytest.mark.parametrize("seeds", SEEDS)
def test_only_a_quorum_keeps_serving(seeds):
    for seed in seeds:
        world = started(seed)
        drifting = [
            node for node in world.nodes if world.rng.random() < (0.7 if node.replica.core.role == "leader" else 0.2)
        ]
        for node in drifting:
            node.machine.drifts = True
        commit(world, world.rng.choice(world.nodes))
        others = [node for node in world.nodes if node not in drifting]
        lead = sum(node.rank for node in drifting) - sum(node.rank for node in others)
        stopped = world.nodes if lead == 0 else others if lead > 0 else drifting
        assert findings(world) == {node.id: lead != 0 for node in stopped}, seed
        assert [node for node in world.nodes if not node.replica.status().ready] == stopped, seed


@pytest.mark.parametrize("wrong", [0, 1])
def test_a_returning_member_decides_a_dispute(wrong):
    world = started(1, ranks=(1, 1, 1), disks=True)
    world.crash(world.nodes[2])
    world.nodes[wrong].machine.drifts = True
    commit(world, world.nodes[0])
    assert findings(world) == {0: False, 1: False}
    world.start(world.nodes[2])
    commit(world, world.nodes[1 - wrong])
    assert findings(world) == {wrong: True}


def test_nodes_that_all_replay_alike_but_wrongly_halt(monkeypatch):
    monkeypatch.setattr(Disk, "wants_checkpoint", False)
    monkeypatch.setattr(Disk, "_promises_nothing", lambda disk, save: False)
    world = started(1, ranks=(1, 1, 1), disks=True)
    commit(world, world.nodes[0])
    for drifts in (True, True, False):
        monkeypatch.setattr(Drifting, "drifts", drifts)
        for step in (world.crash, world.start):
            for node in world.nodes:
                step(node)
        assert world.run_until(world.now + 3000, world.all_ready) != drifts
        assert findings(world) == (dict.fromkeys(range(3), True) if drifts else {})
