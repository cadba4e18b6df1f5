"""Runs a slow search of `regex` in a child process, which a cancellation kills.

A search in this process can be neither interrupted nor resumed. Its timeout also counts the processor time of all
threads, so it is exact only in a process that does nothing else.
"""

import os
import pickle
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from threading import get_ident
from time import sleep
from typing import Any, Final

import regex

from exdbsql.engine.query.runtime import search_worker
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import blocking, give_way, is_scheduled

MAX_PROCESSES: Final = min(4, os.cpu_count() or 1)
"""The limit for the clients of a server. Other threads do not wait, because one of them applies the cluster's log."""
_POLL_S: Final = 0.05
_queue: Final[dict[int, None]] = {}
"""The threads that have or want a child, in order."""


@lazy_dataclass(frozen=True)
class SpanMatch:
    """A match that a child has found, with the methods of `re.Match` that SQL functions use."""

    re: regex.Pattern[str]
    string: str
    regs: tuple[tuple[int, int], ...]

    def span(self, group: int = 0) -> tuple[int, int]:
        """The start and end of a group; both are -1 if it did not match."""
        return self.regs[group]

    def start(self, group: int = 0) -> int:
        """The start of a group."""
        return self.regs[group][0]

    def end(self, group: int = 0) -> int:
        """The end of a group."""
        return self.regs[group][1]

    def group(self, group: int = 0) -> Any:
        """The text of a group, or None."""
        start, end = self.regs[group]
        return None if start < 0 else self.string[start:end]

    def groups(self) -> tuple[Any, ...]:
        """The texts of all capturing groups."""
        return tuple(map(self.group, range(1, len(self.regs))))


def search_in_child(
    pattern: regex.Pattern[str], method: str, text: str, start: int, end: int, limit: int | None, seconds: float
) -> tuple[list[SpanMatch], float]:
    """Call a method of the pattern. Return up to `limit` matches, and the processor time of the child.

    Raises:
        TimeoutError: the search needs more than `seconds` of processor time.
        OSError: no child can be started, or it has failed.
    """
    if not sys.executable or getattr(sys, "frozen", False):
        raise ChildProcessError("this program has no Python interpreter to start")
    request = pickle.dumps((pattern.pattern, pattern.flags, method, text, start, end, limit, seconds))
    with blocking():
        try:
            _queue[get_ident()] = None
            while is_scheduled() and get_ident() not in list(_queue)[:MAX_PROCESSES]:
                sleep(_POLL_S)
                give_way()
            spans, used_s = pickle.loads(_run_worker(request))
        finally:
            _queue.pop(get_ident(), None)
    if spans is None:
        raise TimeoutError
    return [SpanMatch(pattern, text, regs) for regs in spans], used_s


def _run_worker(request: bytes) -> bytes:
    command = [sys.executable, "-I", "-S", search_worker.__file__, str(Path(regex.__file__).parents[1])]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as child:
        try:
            assert child.stdin is not None
            child.stdin.write(request)
            output = None
            while output is None:
                give_way()
                with suppress(subprocess.TimeoutExpired):
                    output, _ = child.communicate(timeout=_POLL_S)
        finally:
            child.kill()
    if child.returncode or not output:
        raise ChildProcessError(f"the search process ended with status {child.returncode}")
    return output
