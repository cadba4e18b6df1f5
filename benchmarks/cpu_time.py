"""Measures the CPU time that a server on this machine spends on a statement. It needs Linux."""

import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psycopg

FLOOR_MS = 0.1
"""Shorter times count as this, because they show the protocol and not the plan."""
POSTGRESQL_SETTINGS = "SET jit = off; SET max_parallel_workers_per_gather = 0"
_RUNS = 5
_ENOUGH_MS = 300
_IDLE_MS = 40


class Measurement(NamedTuple):
    """The median time, and the sorted rows, the command tag or the SQLSTATE."""

    ms: float
    answer: object
    has_failed: bool = False
    first_ms: float = 0


def child_servers() -> list[int]:
    """The process IDs of the exdbsql servers that this thread has started."""
    children = Path("/proc/thread-self/children").read_text(encoding="ascii").split()
    return [int(pid) for pid in children if b"\0serve\0" in Path("/proc", pid, "cmdline").read_bytes()]


def child_server() -> int:
    (pid,) = child_servers()
    return pid


def used_ms(pid: int) -> float:
    time.sleep(0.002)  # The kernel accounts for a thread when it sleeps.
    return time.clock_gettime(~pid << 3 | 2) * 1000  # This is the clock of clock_getcpuclockid(3).


def wait_until_idle(pid: int) -> None:
    """Wait for the end of background work, such as the checkpoint after a load, but at most for two minutes."""
    for _ in range(60):
        start = used_ms(pid)
        time.sleep(2)
        if used_ms(pid) - start < _IDLE_MS:
            return


def measure(connection: psycopg.Connection, pid: int, sql: str, parameters: Sequence[object] = ()) -> Measurement:
    """Run a statement several times and roll it back. The median omits the first run."""
    times: list[float] = []
    while len(times) <= _RUNS and sum(times[1:]) < _ENOUGH_MS:
        with connection.transaction(force_rollback=True):
            start = used_ms(pid)
            try:
                cursor = psycopg.RawCursor(connection).execute(sql.encode(), parameters)
            except psycopg.Error as error:
                return Measurement(max(FLOOR_MS, used_ms(pid) - start), error.sqlstate, has_failed=True)
            times.append(used_ms(pid) - start)
    answer = sorted(map(repr, cursor)) if cursor.description else cursor.statusmessage
    return Measurement(max(FLOOR_MS, median(times[1:])), answer, first_ms=max(FLOOR_MS, times[0]))
