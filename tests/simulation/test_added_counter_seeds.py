"""A change that races with the ALTER TABLE that makes its column a counter counts once (R10 i)."""

import pytest

from exdbsim.chain_added_counters import ChainAddedCounters
from exdbsim.checks import Violation
from exdbsql.engine.distributed import counter_merge
from exdbsql.engine.mvcc.dots.pn_counters import Counters
from exdbsql.engine.mvcc.dots.row_states import RowStates


@pytest.mark.parametrize(
    "seeds",
    [
        [0],
        pytest.param(range(1, 12), marks=pytest.mark.slow),
        pytest.param(range(12, 200), marks=pytest.mark.soak),
    ],
)
def test_changes_count_once(seeds):
    for seed in seeds:
        assert ChainAddedCounters(seed).run().keys() >= {"sold", "raced"}


def stamps_of_the_whole_row(states, times):
    return [times.newest] * len(states.counters.positions)


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        (counter_merge, "_base_order", lambda pn_counter, base: ()),
        (RowStates, "counter_stamps", stamps_of_the_whole_row),
        (Counters, "amounts_of", lambda counters, row: counters.zeros),
    ],
)
def test_a_bug_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match=r"are lost|counts twice|keep travelling"):
        [ChainAddedCounters(seed).run() for seed in range(12)]
