"""Transfers resume over links that are reset, and idle sites send little."""

import pytest

from exdbsim.checks import Violation
from exdbsim.flapping import Flapping, FlappingNetwork
from exdbsim.runs import counts_of
from exdbsql.cluster.exchange.idle_runs import IdleRuns
from exdbsql.cluster.transport import resumption
from exdbsql.cluster.transport.resumption import Assembler, Index
from exdbsql.engine.distributed import shipments


@pytest.mark.parametrize(
    "seeds",
    [range(1), pytest.param(range(1, 3), marks=pytest.mark.slow), pytest.param(range(3, 40), marks=pytest.mark.soak)],
)
def test_transfers_resume(seeds):
    counts = counts_of("flapping", seeds)
    assert counts["resets"] and counts["idle"]


def appends_late(self, part, limit, add=Assembler.add):
    self._history.writer = self
    return add(self, part, limit)


def keeps_lost_chunks(self, size):
    self.size = self._offered = size


def ignores_vectors(self, node_id, request, vectors, result=IdleRuns.result):
    run, _ = self._last_runs.get(node_id, {}).get(request, (None, None))
    return run and result(self, node_id, request, run.vectors)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ((Index, "split", lambda self, data, level: data), "progress"),
        ((Index, "rewind", keeps_lost_chunks), "refuses"),
        ((Assembler, "add", appends_late), "refuses"),
        ((resumption, "crc32", lambda body: 0), "has changed"),
        ((shipments, "_piece_end", lambda counters, size: size), "progress"),
        ((IdleRuns, "result", ignores_vectors), "idle"),
        ((IdleRuns, "peer_lost", lambda self, node_id: None), "idle"),
        ((FlappingNetwork, "data_version", lambda self, node: self.definitions), "idle"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, bug, says):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match=says):
        [Flapping(seed).run() for seed in range(12)]
