"""A replaced row does not stay on a node that fetches from several partial replicas."""

import pytest

from exdbsim.chained_filters import ChainedFilters, ForgottenDelete
from exdbsim.checks import Violation
from exdbsql.engine.distributed import due_changes
from exdbsql.engine.distributed.row_merge import RowMerge

STEPS = 20


@pytest.mark.parametrize(
    "seeds", [pytest.param(range(40), marks=pytest.mark.slow), pytest.param(range(40, 800), marks=pytest.mark.soak)]
)
def test_each_node_ends_with_the_rows_of_its_filter(seeds):
    for seed in seeds:
        ChainedFilters(seed).run(STEPS)


@pytest.mark.parametrize("seed", [1, 20])
def test_a_dropped_successor_must_come_again(seed, monkeypatch):
    ChainedFilters(seed).run(STEPS)
    monkeypatch.setattr(due_changes, "note_relayed", lambda *arguments: None)
    with pytest.raises(Violation, match="instead of"):
        ChainedFilters(seed).run(STEPS)


def checking_only_held_dots(merge, brought, check_overlap=RowMerge._check_overlap):
    check_overlap(merge, merge._theirs.knowledge.held)


@pytest.mark.slow
def test_a_forgotten_delete_holds_while_exchanges_overlap(monkeypatch):
    for seed in range(20):
        ForgottenDelete(seed).run(0)
    monkeypatch.setattr(RowMerge, "_check_overlap", checking_only_held_dots)
    with pytest.raises(Violation, match="has returned"):
        [ForgottenDelete(seed).run(0) for seed in range(20)]
