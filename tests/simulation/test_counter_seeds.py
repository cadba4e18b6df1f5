"""Each change of a counter counts once, on all nodes (R10 i)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.counting import Counting
from exdbsim.runs import counts_of
from exdbsql.engine.distributed.counter_merge import CounterMerge
from exdbsql.engine.mvcc.dots.pn_counters import Counters, PnCounter, Total


@pytest.mark.parametrize(
    "seeds",
    [
        [5],
        pytest.param([*range(12), 63, 166], marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.soak) for first in range(12, 212, 50)),
    ],
)
def test_counters_add_up(seeds):
    assert counts_of("counters", seeds).keys() >= {"evicted", "restores"}


def continues_a_returned_run(counters, origin, counter, former, *change, next_dot=Counters.next_dot):
    pn_counter = PnCounter.of(former)
    run = next((run for run in pn_counter.totals if run[0] == origin), pn_counter.open_run)
    return next_dot(counters, origin, counter, (0, 0, pn_counter._replace(open_run=run).to_bytes()), *change)


def keeps_the_old_dot(merge, target, *others, merged=CounterMerge.merged):
    return (made := merged(merge, target, *others)) and made._replace(dot=target.dot[:2])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ((Counters, "next_dot", continues_a_returned_run), "are lost"),
        ((CounterMerge, "merged", keeps_the_old_dot), "differ|are lost"),
        ((Total, "joined", lambda ours, theirs: theirs), "differ|are lost"),
        ((Counters, "without_values", lambda counters, row: row), "counters conflict"),
    ],
)
def test_a_bug_is_found(monkeypatch, bug, says):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match=says):
        [Counting(seed).run() for seed in range(20)]
