"""No planner rule changes an answer."""

import pytest

from sqlgen.rule_sets import run_planned


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 7))])
def test_rule_sets_agree(seed):
    run_planned(seed, 60)
