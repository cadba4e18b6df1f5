"""A hub with sites is safe, serves current reads, and comes to rest after faults."""

import pytest

from exdbsim.runs import first_failure, run_seed
from exdbsim.star import Star


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 300), marks=pytest.mark.soak)])
@pytest.mark.parametrize("disks", [False, True])
def test_a_star_converges(seeds, disks):
    assert sum(run_seed(seed, kind=Star, disks=disks).counts["after a wait"] for seed in seeds) > 50


def asks_for_leases(replica):
    replica.core.lease.request_ms = lambda: replica.core.clock_ms


def sends_no_batches(replica):
    replica.core.leading._site_batch_at = 10**9


@pytest.mark.parametrize(("breaker", "says"), [(asks_for_leases, "wait for a site"), (sends_no_batches, "not at rest")])
def test_a_broken_rule_is_detected(breaker, says):
    assert first_failure(range(40), breaker, kind=Star, says=says)
