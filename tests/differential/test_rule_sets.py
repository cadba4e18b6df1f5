"""No planner rule changes an answer."""

import pytest
from long_runs import soak_after

from sqlgen.rule_sets import run_planned


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize("seed", soak_after(1, range(1, 7)))
def test_rule_sets_agree(seed):
    run_planned(seed, 60)
