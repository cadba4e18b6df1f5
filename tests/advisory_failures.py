"""Fails a test during which advisory work or a background task has failed, also in a process that `forked` started."""

import logging
import os
from pathlib import Path

from exdbsql.engine.mvcc.base import advisory_work
from exdbsql.schema.threads import supervisor

VARIABLE = "ADVISORY_FAILURES_FILE"


def record():
    """Append this process's failures to the file that the environment names."""
    if VARIABLE in os.environ:
        for log in (advisory_work.log, supervisor.log):
            log.addHandler(logging.FileHandler(os.environ[VARIABLE], encoding="utf-8", delay=True))


def take():
    """Return and forget the failures so far."""
    advisory_work._quiet_until.clear()
    supervisor.PROCESS.__init__()
    path = Path(os.environ[VARIABLE])
    if logged := path.read_text(encoding="utf-8"):
        os.truncate(path, 0)
    return logged
