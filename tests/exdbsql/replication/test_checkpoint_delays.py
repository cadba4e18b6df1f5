"""Commits wait for the start of a checkpoint, so it avoids the times at which large work delays them too."""

from unittest.mock import Mock

import pytest

from exdbsql.engine.durability import checkpoint_schedules


@pytest.mark.parametrize(
    ("work_s", "is_contended", "is_due"),
    [(5, False, True), (5, True, False), (checkpoint_schedules.PREPARING_WORK_S + 1, True, True)],
)
def test_a_job_beside_commits_puts_off_a_checkpoint_until_it_ends(work_s, is_contended, is_due):
    jobs = Mock(is_contended=is_contended)
    schedule = checkpoint_schedules.DiskSchedule(Mock(work_s=work_s), Mock(), float, jobs)
    assert schedule.is_due() is is_due
    jobs.is_contended = False
    assert schedule.is_due()
