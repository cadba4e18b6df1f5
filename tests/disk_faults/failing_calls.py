"""Controls failing_calls.c, in a process that has preloaded it."""

import ctypes
import errno
import os
import sys
from contextlib import contextmanager

CALLS = ("open", "read", "write", "sync", "resize", "rename", "link", "remove", "mkdir", "stat", "list")
FILES = {
    "table": "*.sst?( *)",
    "staged": "*/staged-*",
    "manifest": "*/MANIFEST-*",
    "rocksdb": "*/@(CURRENT|OPTIONS|LOG|LOCK|IDENTITY|SEQUENCES|*.dbtmp|*.log|rocksdict)*",
    "log": "*.wal*",
    "checkpoint": "*.checkpoint*",
    "membership": "*.@(marker|levels).*",
    "history": "*/history/*",
    "spill": "*/#* (deleted)",
    "other": "*/@(lock|ballast|accepted-schemas*|sequence-ranges*|handled-drops*|restore-in-progress)",
    "directory": "*",
}
"""The first pattern that matches a path gives its kind."""

_library = ctypes.CDLL(None)
_Path, _KINDS = ctypes.c_char * 4096, 32
_counts = (ctypes.c_long * _KINDS * len(CALLS)).in_dll(_library, "counts")


def _set(**values):
    for name, value in values.items():
        ctypes.c_long.in_dll(_library, name).value = value


def watch(folder, files=FILES):
    """Count the calls below a folder from now on."""
    root = _Path.in_dll(_library, "root")
    root.value = b""
    for place, pattern in zip((_Path * _KINDS).in_dll(_library, "patterns"), files.values(), strict=False):
        place.value = pattern.encode()
    ctypes.memset(_counts, 0, ctypes.sizeof(_counts))
    root.value = os.fsencode(folder)


def counts():
    """The kind of call, the kind of file and the number of such calls."""
    return [(call, file, n) for i, call in enumerate(CALLS) for j, file in enumerate(FILES) if (n := _counts[i][j])]


def failures():
    return ctypes.c_long.in_dll(_library, "failures").value


@contextmanager
def failing(folder, call, file, only=None, error=errno.EIO, bad_byte=-1):
    """Fail the call with the number `only`, or all. `file` is a kind or a pattern.

    With `bad_byte`, only reads of that byte fail, and only in executable files. That mark follows hard links.
    """
    watch(folder, files := FILES if file in FILES else {file: file} | FILES)
    _set(first=only or 0, last=sys.maxsize if only is None else only, error_number=error, bad_byte=bad_byte, failures=0)
    _set(failing_kind=list(files).index(file), failing_call=CALLS.index(call))
    try:
        yield
    finally:
        _set(failing_call=-1)
