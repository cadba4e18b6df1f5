"""A confined site gets a snapshot in place of each confidential command, and still converges."""

from zlib import crc32

import pytest

from exdbsim.checks import Violation
from exdbsim.confined_star import ConfinedStar
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.entries import COMMAND, Append
from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.replica.gate import Gate


def is_confidential(command):
    return crc32(command) % 3 == 0


@pytest.fixture(autouse=True)
def _some_commands_are_confidential(monkeypatch):
    monkeypatch.setattr(Confinement, "is_confidential", staticmethod(is_confidential))


class Withholding(ConfinedStar):
    def deliver(self, sender, to, message):
        origin = self.nodes[sender]
        is_for_site = isinstance(message, Append) and origin.up and to in origin.replica.core.sites.confined
        if is_for_site and any(entry.kind == COMMAND and is_confidential(entry.data) for entry in message.entries):
            raise Violation(f"site {to} receives a confidential command")
        super().deliver(sender, to, message)


@pytest.mark.parametrize("seeds", [range(8, 12), pytest.param(range(40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, kind=Withholding, disks=True)


def test_a_leader_that_sends_everything_is_detected(monkeypatch):
    monkeypatch.setattr(Leader, "_withholds", lambda *_: False)
    monkeypatch.setattr(Gate, "_may_see", lambda *_: True)
    assert first_failure(range(8), lambda replica: None, kind=Withholding, disks=True, says="confidential")
