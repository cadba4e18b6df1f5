"""The active feature level depends on the log position alone, also after restarts and snapshots."""

import pytest

from exdbsim.checks import Violation
from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.features import SUPPORTED_LEVEL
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
        core, level = node.replica.core, node.replica.feature_level
        positions = self.active_from.setdefault(core.cluster, {})
        positions.setdefault(level, core.applied)
        if any(other > level and core.applied >= position for other, position in positions.items()):
            raise Violation(f"node {node.id} has lost the feature level")
        if isinstance(node.machine, EngineMachine) and node.machine.replication.log.level != level:
            raise Violation(f"the engine of node {node.id} has another feature level")
        if level < SUPPORTED_LEVEL:
            node.replica.submit_feature_level(level + 1)
            self.turn(node)


class Upgraded(EngineMachine):
    """Its log has DDL in the form of each level."""

    first_level, ddl_share = 0, 0.2


@pytest.mark.parametrize(("seeds", "options"), [(8, {}), (4, {"machine": Upgraded})], ids=["consensus", "engine"])
def test_an_activated_level_stays_active(seeds, options):
    worlds = [run_seed(seed, kind=Activations, disks=seed % 2 == 1, **options) for seed in range(seeds)]
    assert any(SUPPORTED_LEVEL in levels for world in worlds for levels in world.active_from.values())


def test_a_snapshot_without_the_level_is_found(monkeypatch):
    to_wire = Agreements.to_wire
    monkeypatch.setattr(Agreements, "to_wire", lambda self: to_wire(self)[-4:])
    assert first_failure(range(60), lambda replica: None, kind=Activations, says="lost the feature level") is not None
