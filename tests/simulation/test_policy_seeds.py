"""Tables with a conflict policy converge to the expected rows."""

import pytest

from exdbsim.checks import Violation
from exdbsim.policy_world import BUGS, PolicyWorld
from exdbsim.runs import counts_of


@pytest.mark.parametrize(
    "seeds",
    [
        range(4),
        pytest.param(range(4, 30), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 47), marks=pytest.mark.soak) for first in range(30, 500, 47)),
    ],
)
def test_the_nodes_converge(seeds):
    resolved = counts_of("policies", seeds)
    assert resolved["newest"] and resolved["greatest(n)"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ("winners-keep-their-dots", "diverge"),
        ("newest-gets-a-new-dot", "wrong winner"),
        ("equal-rows-get-no-timestamps", "do not come to rest"),
        ("clock-is-trusted", "precedes a known one"),
        ("reset-forgets-the-order", "precedes a known one"),
        ("time-ties-are-not-broken", "diverge"),
        ("value-ties-are-not-broken", "wrong winner"),
        ("losers-are-not-logged", "a restart changed"),
    ],
)
def test_a_bug_is_found(bug, says):
    with BUGS[bug](), pytest.raises(Violation, match=says):
        [PolicyWorld(seed).run() for seed in range(10)]
