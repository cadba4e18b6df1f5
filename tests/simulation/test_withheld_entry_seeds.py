"""A confined site gets only applied entries, a snapshot in place of each confidential one, and still converges."""

from zlib import crc32

import pytest

from exdbsim.checks import Violation
from exdbsim.confined_star import ConfinedStar
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.core.messages import SnapshotChunk
from exdbsql.cluster.core.sites import Sites
from exdbsql.cluster.replica.applier import Applier
from exdbsql.cluster.replica.gate import Gate


def is_confidential(site, index, command):
    return (crc32(command) + site) % 3 == 0


@pytest.fixture(autouse=True)
def _checked_gate(monkeypatch):
    """Checks each message as it leaves its sender."""
    outgoing, asked = Gate.outgoing, set()

    def checked(gate, messages):
        core, passed = gate._core, outgoing(gate, messages)
        for to, m in (one for one in passed if one[0] in core.sites.confined):
            if isinstance(m, SnapshotChunk) and (core, to, m.log_index) not in asked:
                raise Violation(f"site {to} receives a whole snapshot")
            for index, entry in enumerate(m.entries, m.prev_index + 1) if hasattr(m, "entries") else ():
                if index > core.applied or (entry.kind == COMMAND and is_confidential(to, index, entry.data)):
                    raise Violation(f"site {to} receives an unapplied or confidential entry")
        return passed

    def noted(applier, pieces=Applier.pieces, **options):
        asked.add((applier.core, options.get("site"), applier.core.applied))
        return pieces(applier, **options)

    monkeypatch.setattr(Confinement, "needs_snapshot", staticmethod(is_confidential))
    monkeypatch.setattr(Gate, "outgoing", checked)
    monkeypatch.setattr(Applier, "pieces", noted)


@pytest.mark.parametrize("seeds", [range(8, 12), pytest.param(range(40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, kind=ConfinedStar, disks=True)


def test_a_leader_that_sends_everything_is_detected(monkeypatch):
    monkeypatch.setattr(Sites, "count_visible", lambda _, site, first, entries: len(entries))
    assert first_failure(range(8), lambda replica: None, kind=ConfinedStar, disks=True, says="confidential")


def test_a_whole_snapshot_is_detected(monkeypatch):
    monkeypatch.setattr(Applier, "pieces", lambda one, site=None, pieces=Applier.pieces, **rest: pieces(one, **rest))
    assert first_failure(range(8), lambda replica: None, kind=ConfinedStar, disks=True, says="whole snapshot")
