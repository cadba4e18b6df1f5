"""Commits wait for the start of a checkpoint, so it avoids the times at which large work delays them too."""

from unittest.mock import Mock

import pytest

from exdbsql.engine.durability import disk_schedule
from exdbsql.replication.large import stages


@pytest.mark.parametrize(("size", "waits"), [(10, False), (stages.FEW_BYTES + 1, True)])
def test_a_checkpoint_does_not_begin_right_after_a_large_commit(monkeypatch, size, waits):
    now, disk = [100.0], Mock(large_commit_at=0.0, flush_ahead=lambda: False)
    for module in disk_schedule, stages:
        monkeypatch.setattr(module, "monotonic", lambda: now[0])
    schedule, open_stages = disk_schedule.DiskSchedule(disk, Mock(), float), stages.Stages(Mock(disk=disk))

    def commit():
        open_stages.by_id[b"id"] = stage = stages.Stage(0, None)
        stage.add(0, bytes(size))
        open_stages.take(b"id", 1)

    commit()
    assert schedule.has_flushed() is not waits
    now[0] += disk_schedule.LONGEST_FLUSH_S + 1
    commit()
    assert schedule.has_flushed()  # Further large commits do not put it off again.


@pytest.mark.parametrize(
    ("work_s", "prepared_at", "is_due"),
    [(5, 0, True), (5, 100, False), (disk_schedule.PREPARING_WORK_S + 1, 100, True)],
)
def test_a_preparation_puts_off_a_checkpoint_until_it_ends(monkeypatch, work_s, prepared_at, is_due):
    now = [100.0]
    monkeypatch.setattr(disk_schedule, "monotonic", lambda: now[0])
    schedule = disk_schedule.DiskSchedule(Mock(work_s=work_s, prepared_at=prepared_at), Mock(), float)
    assert schedule.is_due() is is_due
    now[0] += 2
    assert schedule.is_due()
