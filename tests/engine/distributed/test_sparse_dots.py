"""Dots whose counters are timestamps, in memory and on disk."""

import gc
import random
import tracemalloc
from contextlib import closing
from itertools import chain

import pytest

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.dots import dot_space, memory_dots, version_vectors
from exdbsql.engine.mvcc.dots.dot_moves import DotsMove, move_dots
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers


@pytest.mark.sampled
@pytest.mark.parametrize("order", [sorted, list, lambda counters: sorted(counters, reverse=True)])
@pytest.mark.parametrize("limit", [700, 2**60])
def test_counters_may_arrive_in_any_order(order, limit, monkeypatch):
    monkeypatch.setattr(memory_dots, "BLOCK_BITS", 2)
    monkeypatch.setattr(version_vectors, "BULK", 2)
    monkeypatch.setattr(dot_space, "SPAN_BITS", 2)
    rng, model, dots = random.Random(limit), {}, Dots()
    counters = iter(order(rng.sample(range(1, limit), 600)))
    with closing(Disk(memory_bytes=1 << 20)) as disk:
        move = DotsMove(dots, disk)
        events = {20: move.begin_pass, 35: move.begin_pass, 50: move.finish, 110: lambda: move_dots(dots, None)}
        for turn in range(120):
            events.get(turn, move.step)()
            vector = {origin: rng.randint(0, last) for origin, last in dots.vector.items()}
            expected = sorted((dot, key) for key, dot in model.items() if not covers(vector, dot))
            assert (dots.count_unknown_to(vector), len(dots.items())) == (len(expected), len(model))
            captured, origin = dots.batches_unknown_to(vector), rng.randrange(2)
            made = [(key, (origin, next(counters))) for key in rng.sample(range(90), rng.randint(1, 5))]
            dots.record(made)
            model.update(made)
            assert [(dot, key) for key, dot in chain(*captured)] == expected
            if not 50 <= turn < 110:
                assert all(0 < len(block) <= 4 for log in dots.storage._logs.values() for block in log.values())


@pytest.mark.sampled
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_timestamps_need_no_more_memory_than_consecutive_counters(is_on_disk):
    def memory(step):
        with closing(Disk(memory_bytes=1 << 20)) as disk:
            move_dots(dots := Dots(), disk if is_on_disk else None)
            disk.require_writable()  # It opens the disk, whose threads are no part of the measurement.
            tracemalloc.start()
            for first in range(0, 3000, 50):
                dots.record([(key, (0, 2**50 + key * step)) for key in range(first, first + 50)])
            gc.collect()  # It also empties the free lists.
            used = tracemalloc.get_traced_memory()[0]
            tracemalloc.stop()
            return used

    # tracemalloc also counts other threads, which can only add to a measurement.
    sparse = min(memory(10**6) for _ in range(3))
    # On disk, neither kind keeps memory for a dot, and their few kilobytes vary by more than 5 %.
    assert sparse < (3 * 3000 if is_on_disk else 1.05 * memory(1))
