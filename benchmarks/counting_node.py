"""Runs exdbsql's command line for calls.py, and counts its Python calls or bytecodes.

The process connects to a Unix socket, and answers each byte with its counts since the last one. The first byte starts
the counting. It also slows the node's clocks, or else a slower run would count more heartbeats and timeouts.
"""

import marshal
import runpy
import select
import socket
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any

SLOWDOWN = 1000


class SlowTime:
    """Replaces the monotonic clocks, and the waits of event loops and conditions. Create it before importing exdbsql."""

    def __init__(self) -> None:
        self._since: dict[Callable[[], float], float] = {}
        self._clocks: list[Callable[[], float]] = []
        for name in ("monotonic", "perf_counter"):
            setattr(time, name, self._slowed(getattr(time, name)))
        get_time, wait, epoll, stretched = time.clock_gettime, threading.Condition.wait, select.epoll, self._stretched
        boot_time = self._slowed(lambda: get_time(time.CLOCK_BOOTTIME))
        time.clock_gettime = lambda clock: boot_time() if clock == time.CLOCK_BOOTTIME else get_time(clock)
        threading.Condition.wait = lambda condition, timeout=None: wait(condition, stretched(timeout))
        ready = select.select
        select.select = lambda reads, writes, errors, timeout=None: ready(reads, writes, errors, stretched(timeout))

        class Epoll:
            def __init__(self, real: Any = None) -> None:
                self._real = real or epoll()

            @staticmethod
            def fromfd(descriptor: int) -> Epoll:
                return Epoll(epoll.fromfd(descriptor))

            def poll(self, timeout: float | None = None, limit: int = -1) -> list[tuple[int, int]]:
                return self._real.poll(stretched(timeout), limit)

            def __getattr__(self, name: str) -> Any:
                return getattr(self._real, name)

        select.epoll = Epoll

    def _slowed(self, clock: Callable[[], float]) -> Callable[[], float]:
        def read() -> float:
            now, since = clock(), self._since.get(clock)
            return now if since is None else since + (now - since) / SLOWDOWN

        self._clocks.append(clock)
        return read

    def _stretched(self, timeout: float | None) -> float | None:
        return min(timeout * SLOWDOWN, 3600) if self._since and timeout and timeout > 0 else timeout

    def begin(self) -> None:
        self._since = self._since or {clock: clock() for clock in self._clocks}


class Tracer:
    def __init__(self, unit: str) -> None:
        self._event = "call" if unit == "calls" else "opcode"
        self._counts: defaultdict[CodeType, int] = defaultdict(int)
        self._is_on = False

    def trace(self, frame: FrameType, event: str, _: object) -> object:
        if not self._is_on or frame.f_code.co_filename == __file__:
            return None
        if event == self._event:
            self._counts[frame.f_code] += 1
        if self._event == "call":
            return None
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return self.trace

    def serve(self, path: str, clocks: SlowTime) -> None:
        with socket.socket(socket.AF_UNIX) as reader:
            reader.connect(path)
            while reader.recv(1):
                clocks.begin()
                counts, self._counts, self._is_on = self._counts, defaultdict(int), True
                reader.sendall(marshal.dumps([(f.co_filename, f.co_qualname, n) for f, n in counts.copy().items()]))


def run(path: str, unit: str) -> None:
    """Another `unit` than "calls" or "bytecodes" only slows the clocks."""
    tracer = Tracer(unit)
    threading.Thread(target=tracer.serve, args=[path, SlowTime()], daemon=True).start()
    if unit in ("calls", "bytecodes"):
        threading.settrace(tracer.trace)
        sys.settrace(tracer.trace)
    runpy.run_module("exdbsql", run_name="__main__")
