"""Confined sites converge, and a forger harms only itself (R10 j)."""

import pytest

from exdbsim.chain import Chain
from exdbsim.chain_counters import ChainCounters
from exdbsim.chain_deletes import ChainDeletes
from exdbsim.chain_hidden import ChainHidden
from exdbsim.chain_lagging import ChainLagging
from exdbsim.checks import Violation
from exdbsim.runs import counts_of
from exdbsql.engine.distributed import counter_merge, dependents, row_merge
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
@pytest.mark.parametrize("mode", ["chain", "chain-deletes", "chain-counters", "chain-lagging"])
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


def taking_unlisted(merge, key, ours, theirs, taken):
    taken.append((key, *theirs))


@pytest.mark.slow
def test_a_judge_that_ignores_its_lag_is_found(monkeypatch):
    monkeypatch.setattr(row_merge.RowMerge, "_take_or_refuse", taking_unlisted)
    with pytest.raises(Violation, match="lagged"):
        [ChainLagging(seed).run() for seed in range(60)]


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((2, 17, 23), marks=pytest.mark.slow), pytest.param(range(200), marks=pytest.mark.soak)],
)
def test_no_hidden_row_is_replaced_unlisted(seeds):
    assert counts_of("chain-hidden", seeds)["evicted"]


def trusting_equal_provenances(merge, dot, mine, original=row_merge.RowMerge._may_replace_hidden):
    return original(merge, dot, mine) and not (len(dot) == 3 and dot[2:] == mine[2:])


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        (row_merge.RowMerge, "_take_or_refuse", taking_unlisted),
        (row_merge.RowMerge, "_may_replace_hidden", trusting_equal_provenances),
        (row_merge, "may_see_reported_rows", lambda *arguments: True),
    ],
)
def test_a_broken_rule_for_hidden_rows_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match="are lost"):
        [ChainHidden(seed).run() for seed in (23, *range(60))]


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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "seed", "says"),
    [
        ((row_merge, "as_on_hub", lambda own, delivered, site: own), 0, "differ"),
        ((submissions, "with_joined_totals", lambda table, row, mine, sent: row), 7, "a site has changed"),
        ((row_merge, "has_seen_removal", lambda site, on_hub: False), 155, "has returned"),
    ],
)
def test_a_broken_rule_for_counters_is_found(monkeypatch, bug, seed, says):
    ChainCounters(seed).run()
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match=says):
        ChainCounters(seed).run()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [175, 200])
def test_a_row_that_wins_by_the_rights_of_a_site_has_the_sum_of_its_totals(seed):
    assert ChainCounters(seed).run()["sold"]
