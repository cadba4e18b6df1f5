"""R21: a hub stays safe and live whatever a confined site sends, and its honest sites follow the log."""

import pytest

from exdbsim.confined_star import ConfinedStar
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.core.entries import AppendReply, Propose
from exdbsql.cluster.core.messages import ReadRequest, VoteRequest, Watermarks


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
