"""Patches of the job scheduler that leave alone the background jobs of the process, also those of earlier tests."""

from threading import get_ident

from exdbsql.engine.builds.builder import BULK_CHANGE
from exdbsql.schema.threads import jobs


def replace_bulk_pause(monkeypatch, replacement):
    """Replace `Job.pause` for the jobs of DDL and large commits."""
    pause = jobs.Job.pause
    monkeypatch.setattr(
        jobs.Job, "pause", lambda job, *cost: (replacement if job.kind == BULK_CHANGE else pause)(job, *cost)
    )


def replace_clock(monkeypatch, name, replacement):
    """Replace one of the scheduler's functions of the module `time`, for the calling thread."""
    thread, real = get_ident(), getattr(jobs, name)
    monkeypatch.setattr(jobs, name, lambda *given: (replacement if get_ident() == thread else real)(*given))
