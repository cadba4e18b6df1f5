"""Confined sites converge, and a forger harms only itself (R10 j)."""

import pytest

from exdbsim.chain import Chain
from exdbsim.chain_deletes import ChainDeletes
from exdbsim.checks import Violation
from exdbsim.runs import counts_of
from exdbsql.engine.distributed import counter_merge, dependents
from exdbsql.engine.distributed.rejections import Rejections
from exdbsql.engine.distributed.sites import submissions
from exdbsql.engine.distributed.sites.deliveries import Delivery
from exdbsql.engine.distributed.sites.rights import Right
from exdbsql.engine.distributed.sites.submissions import Submission


@pytest.mark.parametrize(
    "seeds",
    [
        range(3),
        pytest.param(range(3, 14), marks=pytest.mark.slow),
        pytest.param(range(14, 300), marks=pytest.mark.soak),
    ],
)
@pytest.mark.parametrize("mode", ["chain", "chain-deletes"])
def test_confined_sites_converge(mode, seeds):
    assert counts_of(mode, seeds).keys() >= {"sold", "commits"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        (Submission, "limited", lambda self, gain: gain),
        (Submission, "permitted", lambda self, changes, target, preview: (changes, ())),
        (Delivery, "_withdraws", lambda self, dot, mine: False),
        (Delivery, "_withdraws", lambda self, dot, mine: True),
        (Rejections, "is_by_site", lambda *arguments: False),
        (Rejections, "is_by_site", lambda *arguments: True),
        (Right, "allows", lambda self, view, rows: [True] * len(rows)),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation):
        [Chain(seed).run() for seed in range(30)]


def trusting_relays(self, winning_deletes=Submission._winning_deletes):
    return (lambda dot: True) if self._site.relays else winning_deletes(self)


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        (dependents, "reject_cascades", lambda pending, links: ()),
        (submissions, "covers_all", lambda known, foreign: True),
        (Submission, "_winning_deletes", trusting_relays),
        (counter_merge, "_cleared", lambda sent, known: known.deleted()),
    ],
)
def test_a_broken_rule_for_deletes_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation):
        [ChainDeletes(seed).run() for seed in range(14)]
