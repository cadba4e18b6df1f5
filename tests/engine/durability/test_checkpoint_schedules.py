"""The flushes that precede a checkpoint, on a simulated clock."""

from unittest.mock import Mock

import pytest

from exdbsql.engine.disk.disk import LONGEST_FLUSH_S, Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.durability import checkpoint_schedules


def test_writers_that_refill_the_buffers_cause_flushes_for_a_limited_time(monkeypatch):
    disk = Mock()
    monkeypatch.setattr(checkpoint_schedules, "monotonic", lambda: disk.flush_ahead.call_count * 0.6 * LONGEST_FLUSH_S)
    schedule = checkpoint_schedules.DiskSchedule(disk, Mock(), float, Mock())
    for checkpoints in (1, 2):
        assert [schedule.has_flushed() for _ in range(6)] == [False] * 3 + [True] * 3
        assert disk.flush_ahead.call_count == 3 * checkpoints
        schedule.begin()


@pytest.mark.parametrize("buffers", [{"failure": OSError()}, {"waiting.side_effect": DiskError("failed")}])
def test_nobody_awaits_a_flush_that_fails(buffers):
    disk = Mock(unflushed_bytes=lambda: 1 << 30)
    disk.rocks.memtables.failure = None
    assert Disk.flush_ahead(disk)
    disk.rocks.memtables.configure_mock(**buffers)
    assert not Disk.flush_ahead(disk)
