"""Dot sets agree with Python's sets, and knowledge never overstates."""

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import MAX_FILTERS, Knowledge

ALL = [(origin, counter) for origin in (1, 2) for counter in range(1, 9)]
DOTS = st.sets(st.sampled_from(ALL))


@given(DOTS, DOTS)
def test_a_dot_set_is_a_set(left, right):
    a, b = DotSet.of(left), DotSet.of(right)
    assert {dot for dot in ALL if dot in a} == left
    assert [a | b, a & b, a - b] == list(map(DotSet.of, (left | right, left & right, left - right)))
    assert (a <= b) == b.includes_all(left) == (left <= right)
    assert a.limited(2) <= a <= a.widened(2)
    assert all(len(edges) <= 4 for edges in a.widened(2).edges.values())
    assert a.limited(2).bound == a.bound


def test_evicted_changes_leave_a_gap_that_another_node_fills():
    known = Knowledge({1: 2}) | Knowledge({1: 9}, evicted={1: 5}).passed_on(None)
    assert (dict(known), known.gaps) == ({1: 2}, DotSet({1: (2, 5)}))
    assert known | Knowledge({1: 5}) == {1: 9}


def test_filters_are_bounded_and_end_with_a_full_copy():
    known = Knowledge(evicted={2: 1})
    for number in range(MAX_FILTERS + 1):
        known |= Knowledge({1: 5}).passed_on(str(number))
    assert (known.under("0"), known.under("1"), known.held) == (DotSet(), DotSet.up_to({1: 5}), DotSet())
    assert Knowledge.from_wire(known.to_wire()) == known
    assert not (known | Knowledge({1: 5})).filtered


@pytest.mark.parametrize("edges", [[], [1], [2, 1], [1, 1]])
def test_malformed_ranges_are_refused(edges):
    with pytest.raises(ValueError, match="ascending pairs"):
        Knowledge.from_wire(msgpack.packb([[], [[1, edges]], [], [], []]))
