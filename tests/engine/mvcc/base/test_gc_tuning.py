"""Rows leave the garbage collector in calls of bounded size."""

import gc

import pytest

from exdbsql.engine.mvcc.base import gc_tuning


@pytest.mark.parametrize("middle_count", [0, 1000])
def test_many_rows_are_untracked_in_steps(monkeypatch, middle_count):
    class Value:
        pass

    value, sizes, untrack_each = Value(), [], gc_tuning.untrack_each
    gc_tuning.untrack(value)
    rows = [(value, number) for number in range(250)]

    def counting(some):
        sizes.append(len(some := list(some)))
        untrack_each(some)

    monkeypatch.setattr(gc, "get_count", lambda: (0, middle_count, 0))
    monkeypatch.setattr(gc_tuning, "_ROWS_PER_CALL", 100)
    monkeypatch.setattr(gc_tuning, "untrack_each", counting)
    gc_tuning.untrack_rows(rows)
    assert sizes == [100, 100, 50]
    assert not any(map(gc.is_tracked, rows))
