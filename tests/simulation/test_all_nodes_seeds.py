"""An exchange with ALL succeeds only if every member takes part, while nodes die and connections break."""

import pytest

from exdbsim.exchange_world import ExchangeWorld
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.information import CONNECTED, ExchangeReport

SEEDS = range(8)


class WorldOfAll(ExchangeWorld):
    """Under faults, every exchange names ALL."""

    succeeded = refused = 0

    def exchange(self, node, kind, keep, done=lambda: None, only=None):
        if not self.faults:
            return super().exchange(node, kind, keep, done, only)
        line = self.lines[node.id]
        absent = line.members() - {node.id, *line.connected()}

        def ended(result):
            is_report = isinstance(result, ExchangeReport)
            assert not (is_report and absent), f"the {kind} skipped the nodes {absent}"
            self.succeeded += is_report
            self.refused += bool(absent)

        return getattr(self.coordinators[node.id], kind)(None, None, ended, keep)


def run_seeds():
    worlds = [WorldOfAll(seed) for seed in SEEDS]
    for world in worlds:
        world.run()
    return worlds


def test_no_member_is_skipped():
    worlds = run_seeds()
    assert sum(world.succeeded for world in worlds) > 10 and sum(world.refused for world in worlds) > 10


def test_skipping_offline_members_is_found(monkeypatch):
    others = ExchangeCoordinator._others
    monkeypatch.setattr(
        ExchangeCoordinator, "_others", lambda self, nodes: others(self, CONNECTED if nodes is None else nodes)
    )
    with pytest.raises(Exception, match="skipped the nodes"):
        run_seeds()
