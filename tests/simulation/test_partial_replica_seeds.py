"""Nodes converge and lose no row under row filters, eviction, policies, restores and DDL."""

from unittest.mock import patch

import pytest

from exdbsim.broken_knowledge import BUGS
from exdbsim.checks import Violation
from exdbsim.partial_replicas import PartialReplicas
from exdbsim.runs import counts_of


@pytest.mark.parametrize(
    "seeds",
    [
        [*range(7), 1000, 1002],
        pytest.param([*range(7, 50), 113, 149, 304, 421, 557, 670, 926], marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 100), marks=pytest.mark.soak) for first in (*range(50, 850, 100), 1000)),
    ],
)
def test_partial_replicas_converge(seeds):
    counts = counts_of("partial", seeds)
    assert counts.keys() >= {"conflicts", "evicted", "restores"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "first", "says"),
    [
        ("dots have no provenance", 2, "are lost"),
        ("updates drop the provenance", 2, "are lost"),
        ("updates begin a provenance", 1, "an update is reported"),
        ("received versions begin no branch", 0, "are lost"),
        ("a branch does not know its base", 152, "a current row conflicts"),
        ("merges are not recorded", 0, "merge unnoticed"),
        ("a filter counts for all rows", 1, "are lost"),
        ("evicted dots are passed on", 61, "differ"),
        ("excluded rows count as seen", 0, "are lost"),
        ("filtered rows count as unseen", 2, "a current row conflicts"),
        ("rows never leave a filter", 2, "instead of"),
        ("gaps are not filled", 47, "differ"),
        ("single dots are not recorded", 43, "travel for ever"),
    ],
)
def test_a_bug_is_found(bug, first, says):
    with patch.object(*BUGS[bug]):
        assert any(says in violation_of(seed) for seed in range(first, first + 100))


def violation_of(seed):
    try:
        PartialReplicas(seed).run()
    except Violation as violation:
        return str(violation)
    return ""
