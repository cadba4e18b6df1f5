"""Tells the replica whether the work that holds up its strand makes progress (cluster/core/long_work.py).

The work may itself wait for a thread that holds the commit lock. It therefore counts as progressing while any thread
computes and the disk answers. A deadlock fails the first test, and a hung disk the second. Repeating a refused write
can pass both, and is no progress.
"""

import asyncio
import logging
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

from exdbsql.cluster.host.current_reads import clock_s
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.threads.strand import WATCHDOG_TICK_S
from exdbsql.schema.files.disk_sync import sync_data
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.cluster")

TICKS_PER_PING: Final = 4

TICKS_PER_TEST: Final = 10
COMPUTING_S: Final = 0.015
"""The CPU time between two tests that counts as computing. Threads that only poll use less."""

PAUSE_MS: Final = 300
"""During a large commit, a watchdog tick that is so late counts as progress. A copy of a large row stops the tests too."""


class WorkWatch:
    """Watches one runtime from its event loop, outside the strand. `folder` is on the disk of a durable node."""

    def __init__(self, ready_loop: ReadyLoop, folder: Path | None) -> None:
        self._ready_loop, self._folder = ready_loop, folder
        self._seen_ms = self._ticked_ms = self._ticks = 0
        self._computed_s = 0.0
        self._probe = Task("disk-probe", self._write_probe, ready_loop.strand.supervisor)
        self._disk_has_answered = self._is_stalled = False
        self._timer = asyncio.get_running_loop().call_later(WATCHDOG_TICK_S, self._ring)
        ready_loop.strand.watchdog_tick = self.watchdog_tick

    def _ring(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(WATCHDOG_TICK_S, self._ring)
        self.watchdog_tick()

    def watchdog_tick(self) -> None:
        """Pass the time to the replica, if it has had no tick since the last call."""
        ready_loop, replica = self._ready_loop, self._ready_loop.replica
        core, transport, now_ms = replica.core, ready_loop.transport, int(clock_s() * 1000)
        if core.health.pause_ms and now_ms > self._ticked_ms + PAUSE_MS:
            ready_loop.strand.has_stepped = True
        self._ticked_ms = now_ms
        if core.clock_ms != self._seen_ms or transport is None or ready_loop.ended:
            self._seen_ms, self._ticks, self._is_stalled = core.clock_ms, 0, False
            return
        ready_loop.send(replica.while_working(now_ms, self._has_progressed()))
        was_stalled, self._is_stalled = self._is_stalled, core.health.is_stalled(now_ms)
        if self._is_stalled and not was_stalled:
            waited_s = (now_ms - core.health.progressed_ms) / 1000
            log.error(
                "node %d is stalled: saving or applying the log has made no progress for %.1f s", core.id, waited_s
            )
        if not self._is_stalled and self._ticks % TICKS_PER_PING == 0:
            transport.ping_all()
        transport.turn.flush()
        self._ticks += 1

    def _has_progressed(self) -> bool:
        strand = self._ready_loop.strand
        has_stepped, strand.has_stepped = strand.has_stepped, False
        has_answered, self._disk_has_answered = self._disk_has_answered, False
        if self._ticks % TICKS_PER_TEST == 0:
            before, self._computed_s = self._computed_s, time.process_time() - time.thread_time()
            if self._ticks and self._computed_s >= before + COMPUTING_S:
                self._ask_disk()
        return has_stepped or (has_answered and not self._ready_loop.shortage_wait.is_waiting)

    def _ask_disk(self) -> None:
        if self._folder is None:
            self._disk_has_answered = True
        elif not self._probe.is_running:
            self._probe.start()

    def _write_probe(self) -> None:
        """A disk that refuses the probe also refuses the save, which then waits."""
        with suppress(OSError), TemporaryFile(dir=self._folder, buffering=0) as file:
            file.write(b"\0")
            sync_data(file.fileno())
            self._disk_has_answered = True

    def close(self) -> None:
        """Stop watching."""
        self._timer.cancel()
        self._ready_loop.strand.watchdog_tick = lambda: None
