"""The active feature level depends on the log position alone, also after restarts and snapshots."""

from exdbsim.checks import Violation
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.replica.agreements import Agreements


class Activations(World):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.active_from = {}

    def client(self):
        super().client()
        node = self.rng.choice(self.nodes)
        if not self.faults or not node.up or node.replica.core.phase not in IN_CLUSTER or node.replica.is_leaving:
            return
        core = node.replica.core
        if node.replica.feature_level:
            self.active_from.setdefault(core.cluster, core.applied)
        elif core.cluster not in self.active_from:
            node.replica.submit_feature_level(1)
            self.turn(node)
        elif core.applied >= self.active_from[core.cluster]:
            raise Violation(f"node {node.id} has lost the feature level")


def test_an_activated_level_stays_active():
    worlds = [run_seed(seed, kind=Activations, disks=seed % 2 == 1) for seed in range(12)]
    assert any(world.active_from for world in worlds)


def test_a_snapshot_without_the_level_is_found(monkeypatch):
    to_wire = Agreements.to_wire
    monkeypatch.setattr(Agreements, "to_wire", lambda self: to_wire(self)[-4:])
    assert first_failure(range(60), lambda replica: None, kind=Activations, says="lost the feature level") is not None
