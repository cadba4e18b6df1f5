"""After a crash, a durable node recovers all DDL that it had applied, without the help of other nodes."""

import pytest

from exdbsim.durable_machine import DurableMachine
from exdbsim.runs import SeedFailure, run_kind
from exdbsql.replication.durability.node_storage import NodeStorage


def run_checked(seed, monkeypatch):
    applied, apply, attach = {}, DurableMachine.apply, DurableMachine.attach

    def apply_and_note(self, index, origin, command):
        before = self.engine.dictionary
        outcome = apply(self, index, origin, command)
        if self.engine.dictionary is not before and self.is_settled and self.engine.redo is not None:
            applied[self.node_id, self._disk, self.node.replica.core.cluster] = index
        return outcome

    def check_and_attach(self, replica, folder):
        index = applied.pop((self.node_id, self._disk, replica.core.cluster), 0)
        assert not self.storage.has_log or replica.core.applied >= index, "applied DDL is lost"
        attach(self, replica, folder)

    with monkeypatch.context() as patch:
        patch.setattr(DurableMachine, "apply", apply_and_note)
        patch.setattr(DurableMachine, "attach", check_and_attach)
        run_kind(seed, "durable")


@pytest.mark.parametrize("seeds", [pytest.param(6, marks=pytest.mark.slow), pytest.param(60, marks=pytest.mark.soak)])
def test_seeds(monkeypatch, seeds):
    for seed in range(seeds):
        run_checked(seed, monkeypatch)


@pytest.mark.soak
def test_an_unsaved_commit_index_is_found(monkeypatch):
    monkeypatch.setattr(NodeStorage, "save_commit_index", lambda *_: None)
    with pytest.raises(SeedFailure, match="applied DDL is lost"):
        test_seeds(monkeypatch, 60)
