"""Snapshots that store rows by column, under crashes, partitions and changes of leader."""

import pytest
from column_workload import BUGS, decoded_forms

from exdbsim.runs import SeedFailure, run_kind


@pytest.mark.parametrize(
    ("seeds", "least_forms"),
    [(range(2), 6), pytest.param(range(2, 40), 11, marks=pytest.mark.soak)],
    ids=["few", "many"],
)
def test_a_snapshot_gives_identical_rows(seeds, least_forms):
    with decoded_forms() as forms:
        for seed in seeds:
            run_kind(seed, "columns")
    assert len(forms) >= least_forms


@pytest.mark.soak
@pytest.mark.parametrize("bug", BUGS)
def test_a_broken_rule_is_found(bug):
    with BUGS[bug](), pytest.raises(SeedFailure, match="differ at"):
        [run_kind(seed, "columns") for seed in range(20)]
