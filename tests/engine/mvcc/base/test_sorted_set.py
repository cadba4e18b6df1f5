"""The sorted set that readers use without locks."""

import random
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from exdbsql.engine.mvcc.base.sorted_set import BLOCK_ENTRIES, Bound, SortedBlocks


def between(blocks: SortedBlocks, start: Bound = None, stop: Bound = None) -> list[int]:
    found = blocks.batch(start, stop, False, 10**6)
    assert blocks.batch(stop, start, True, 10**6) == found[::-1]
    assert blocks.batch(stop, start, True, 3, copy=True) == found[::-1][:3]
    assert blocks.count(start, stop) == len(found)
    return found


def filled(entries) -> SortedBlocks:
    blocks = SortedBlocks()
    blocks.add_sorted(sorted(entries))
    return blocks


@given(
    st.sets(st.integers(0, 60)),
    st.lists(st.tuples(st.booleans(), st.integers(0, 60))),
    st.none() | st.tuples(st.integers(0, 60), st.booleans()),
    st.none() | st.tuples(st.integers(0, 60), st.booleans()),
)
def test_holds_what_a_set_holds_in_order(
    begin: set[int], steps: list[tuple[bool, int]], start: Bound, stop: Bound
) -> None:
    blocks, model = filled(begin), set(begin)
    for add, entry in steps:
        if add and entry not in model:
            blocks.add(entry)
            model.add(entry)
        elif not add:
            blocks.remove(entry)
            model.discard(entry)
    low = -1 if start is None else start[0] + (0.5 if start[1] else -0.5)
    high = 61 if stop is None else stop[0] + (0.5 if stop[1] else -0.5)
    assert between(blocks, start, stop) == sorted(entry for entry in model if low < entry < high)
    assert list(blocks) == sorted(model)


def test_splits_and_empties_blocks() -> None:
    entries = list(range(5 * BLOCK_ENTRIES))
    random.Random(7).shuffle(entries)
    blocks = filled([])
    for entry in entries:
        blocks.add(entry)
    assert between(blocks) == sorted(entries)
    assert len(blocks.top[0]) > 2
    for entry in entries:
        blocks.remove(entry)
    assert between(blocks) == []
    blocks.add(3)
    assert between(blocks) == [3]


def test_a_captured_reader_keeps_its_entries_through_splits() -> None:
    blocks = filled(range(0, 4 * BLOCK_ENTRIES, 2))
    captured = blocks.top[0]
    for entry in range(1, 4 * BLOCK_ENTRIES, 2):
        blocks.add(entry)
    seen = [entry for block in captured for entry in block]
    assert seen == sorted(seen)
    assert set(seen) >= set(range(0, 4 * BLOCK_ENTRIES, 2))


@pytest.mark.parametrize("entry", [-1, 10, 5])
def test_removing_what_is_not_there_changes_nothing(entry: int) -> None:
    blocks = filled([1, 3, 7])
    blocks.remove(entry)
    assert between(blocks) == [1, 3, 7]


@pytest.mark.parametrize("step", [1, 7, 3 * BLOCK_ENTRIES])
def test_ascending_inserts_do_not_copy_the_list_of_blocks(step: int) -> None:
    blocks, end = filled([0]), 6 * BLOCK_ENTRIES + 1
    top = blocks.top
    for first in range(1, end, step):
        blocks.add(first) if step == 1 else blocks.add_sorted(list(range(first, min(first + step, end))))
    assert blocks.top is top and [len(block) for block in top[0]] == [*[BLOCK_ENTRIES] * 6, 1]
    assert top[1] == [block[-1] for block in top[0]] and between(blocks) == list(range(end))


def test_a_reader_finds_the_earlier_entries_at_each_line_of_an_append() -> None:
    blocks, seen = filled(range(BLOCK_ENTRIES - 1)), set()

    def read(frame, event, argument):
        for near, reverse in (None, False), (None, True), ((5 * BLOCK_ENTRIES, True), True):
            found = sorted(blocks.batch(near, None, reverse, 10**6, copy=True))
            assert found == list(range(len(found)))
            seen.add(len(found))
        return read

    former = sys.gettrace()
    sys.settrace(read)
    try:
        blocks.add_sorted(list(range(BLOCK_ENTRIES - 1, 3 * BLOCK_ENTRIES)))
    finally:
        sys.settrace(former)
    assert seen == {BLOCK_ENTRIES - 1, BLOCK_ENTRIES, 2 * BLOCK_ENTRIES, 3 * BLOCK_ENTRIES}
