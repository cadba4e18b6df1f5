"""Rows leave the garbage collector, also those that it would keep."""

import gc

import pytest

from exdbsql.schema.memory.gc_untracking import untrack, untrack_rows


@pytest.mark.parametrize("middle_count", [0, 1000])
def test_many_rows_are_untracked(monkeypatch, middle_count):
    class Value:
        pass

    untrack(value := Value())
    rows = [(value, number) for number in range(250)]

    monkeypatch.setattr(gc, "get_count", lambda: (0, middle_count, 0))
    untrack_rows(rows)
    assert not any(map(gc.is_tracked, rows))
