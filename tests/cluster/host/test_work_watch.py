"""What counts as progress while the strand waits."""

import asyncio
from itertools import count
from types import SimpleNamespace

from exdbsql.cluster.host import work_watch
from exdbsql.cluster.host.shortage_wait import ShortageWait
from exdbsql.cluster.threads.strand import Strand
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DISK_FULL


def test_repeating_a_refused_write_is_no_progress(monkeypatch):
    """The attempts use the processor, and a nearly full disk still takes the small probe."""
    monkeypatch.setattr(work_watch, "time", SimpleNamespace(process_time=count(1).__next__, thread_time=float))
    wait, seen = ShortageWait(0), []

    async def main():
        watch = work_watch.WorkWatch(SimpleNamespace(strand=Strand(), shortage_wait=wait), None)
        watch._ticks = work_watch.TICKS_PER_TEST

        def write():
            watch._has_progressed()  # The next call has the answer of the disk.
            seen.append(watch._has_progressed())
            if len(seen) == 1:
                raise OperationalError("no space", sqlstate=DISK_FULL)

        wait.persist(write)
        write()
        watch.close()

    asyncio.run(main())
    assert seen == [True, False, True]
