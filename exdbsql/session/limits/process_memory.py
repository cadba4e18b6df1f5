"""Measures the size of the process and the page faults of its threads, from Linux's /proc.

A thread causes a page fault when it first touches new memory. Its share of the faults thus estimates its share of the
process's growth.

The files are read without releasing the interpreter lock. Beside many busy threads, each release would delay the
watchdog by a turn of all of them.
"""

import ctypes
import os
from functools import cache
from pathlib import Path
from typing import Final

from exdbsql.schema.files import strict_paths

IS_MEASURABLE: Final = hasattr(os, "sysconf") and strict_paths.exists(Path("/proc/self/statm"))

_LINE_BYTES: Final = 512
_MINOR_FAULTS: Final = 7
"""The position of `minflt` after the command name; see proc_pid_stat(5)."""


def resident_bytes() -> int:
    """The resident size of the process, or 0 if it cannot be read."""
    fields = _read("/proc/self/statm").split()
    return int(fields[1]) * os.sysconf("SC_PAGE_SIZE") if fields else 0


def page_faults(native_thread_id: int | None = None) -> int:
    """The minor page faults of a thread or of the whole process, or 0 if they cannot be read."""
    path = "/proc/self/stat" if native_thread_id is None else f"/proc/self/task/{native_thread_id}/stat"
    fields = _read(path).rpartition(b")")[2].split()
    return int(fields[_MINOR_FAULTS]) if fields else 0


@cache
def _libc() -> ctypes.PyDLL:
    return ctypes.PyDLL(None)


def _read(path: str) -> bytes:
    if not IS_MEASURABLE:
        return b""
    libc, line = _libc(), ctypes.create_string_buffer(_LINE_BYTES)
    descriptor = libc.open(path.encode(), os.O_RDONLY | getattr(os, "O_CLOEXEC", 0))
    if descriptor < 0:
        return b""
    try:
        libc.read(descriptor, line, ctypes.c_size_t(_LINE_BYTES - 1))
    finally:
        libc.close(descriptor)
    return line.value
