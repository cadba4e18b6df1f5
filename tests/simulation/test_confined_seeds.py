"""R21: a hub stays safe and live whatever a confined site sends, and its honest sites follow the log."""

import pytest

from exdbsim.confined_star import ConfinedStar
from exdbsim.runs import SeedFailure, counts_of, first_failure, run_seed
from exdbsql.cluster.core.entries import AppendReply, Propose
from exdbsql.cluster.core.messages import ReadRequest, VoteRequest, Watermarks
from exdbsql.cluster.replica import gate
from exdbsql.cluster.replica.agreements import Agreements


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 300), marks=pytest.mark.soak)])
def test_a_misbehaving_site_harms_no_other_node(seeds):
    assert sum(run_seed(seed, kind=ConfinedStar).counts["invented"] for seed in seeds) > 1000


@pytest.mark.parametrize(
    ("kind", "says"),
    [
        (AppendReply, "elections"),
        (VoteRequest, "elections"),
        (Propose, "has written"),
        (ReadRequest, "wait for a site"),
        (Watermarks, "watermark"),
    ],
)
def test_a_message_that_bypasses_the_gate_is_detected(kind, says):
    def bypass(replica):
        admit = replica.gate.admit
        replica.gate.admit = lambda site, message: message if isinstance(message, kind) else admit(site, message)

    assert first_failure(range(40), bypass, kind=ConfinedStar, says=says)


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 100), marks=pytest.mark.soak)])
def test_a_site_cannot_displace_its_abort(seeds):
    counts = counts_of("aborts", seeds)
    assert counts["aborted"] and counts["committed"]


def in_one_queue(agreements, operation, commit, *site, record=Agreements._record):
    record(agreements, operation, commit, *site[:1])


@pytest.mark.parametrize(
    "bug", [(gate, "ABORT_BURST", 1000), (gate, "ABORT_MS", 10), (Agreements, "_record", in_one_queue)]
)
def test_a_displaced_abort_is_detected(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(SeedFailure, match="a later verdict"):
        counts_of("aborts", range(4))
