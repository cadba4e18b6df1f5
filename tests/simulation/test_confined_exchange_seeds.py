"""Confined sites converge, and a forger harms only itself (R10 j)."""

import pytest

from exdbsim.chain import Chain
from exdbsim.checks import Violation
from exdbsim.runs import counts_of
from exdbsql.engine.replication.rejections import Rejections
from exdbsql.engine.replication.sites.deliveries import Delivery
from exdbsql.engine.replication.sites.rights import Right
from exdbsql.engine.replication.sites.submissions import Submission


@pytest.mark.parametrize(
    "seeds",
    [
        range(3),
        pytest.param(range(3, 14), marks=pytest.mark.slow),
        pytest.param(range(14, 300), marks=pytest.mark.soak),
    ],
)
def test_confined_sites_converge(seeds):
    assert counts_of("chain", seeds)["sold"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        (Submission, "limited", lambda self, gain: gain),
        (Submission, "permitted", lambda self, changes, target: (changes, ())),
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
