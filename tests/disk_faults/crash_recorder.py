"""Records what a program does to a directory tree, in the model of crash_states.py, and injects faults.

The tree is scanned around each intercepted call, so writes through file objects are recorded too.
RocksDB's calls cannot be intercepted. Its working folder is left out, and the contents of its table files count as synced.
"""

import errno
import os
import stat
import sys
import threading
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from typing import NamedTuple
from unittest.mock import patch

from crash_states import ROOT, Directory, File, after_kill, after_power_cut, cached, walk, write_state

from exdbsql.engine.log import padding
from exdbsql.engine.log.wal import BALLAST, WORKING_TABLES

SYNCS = ("fsync", "fdatasync")
CHANGES = ("pwrite", "ftruncate", "truncate", "rename", "replace", "unlink", "mkdir", "rmdir")


class Point(NamedTuple):
    """A moment at which the machine can crash. `promised` is what the program had acknowledged by then."""

    call: str
    inodes: dict
    promised: dict


class Recorder:
    """A context manager that records `points`. The initial contents of `root` are durable.

    Args:
        killed_at: start from the files and the cache of a point of another recording.
        omit: the sync site whose calls have no effect.
        fail: the index in `calls` of the call that fails with EIO, or a site whose calls all fail.
    """

    def __init__(self, root, *, killed_at=None, omit=None, fail=None):
        self.root, self.omit, self.fail = root, omit, fail
        self.points, self.calls, self.promised = [], [], {}
        self._inodes, self._numbers, self._descriptors = {ROOT: Directory({})}, {}, {}
        self._lock, self._stack = threading.RLock(), ExitStack()
        self._has_ended = False
        if killed_at is None:
            root.mkdir(exist_ok=True)
            self._hold(root, ROOT)
            self._scan()
            self._inodes = {number: inode.synced() for number, inode in self._inodes.items()}
        else:
            self._inodes = dict(killed_at.inodes)
            write_state(after_kill(self._inodes), root)
            for path, number in [("", ROOT), *walk(cached(self._inodes))]:
                self._hold(root / path, number)

    def __enter__(self):
        self._stack.enter_context(without_syncs())
        self._stack.enter_context(patch("exdbsql.engine.log.wal.padding_after", _early_padding))
        for name in (*SYNCS, *CHANGES):
            self._stack.enter_context(patch.object(os, name, partial(self._call, name, getattr(os, name))))
        return self

    def __exit__(self, *_):
        with self._lock, self._stack:
            self._has_ended = True
            self._record("end")

    def promise(self, **facts):
        """State what must survive from now on."""
        with self._lock:
            self.promised = self.promised | facts
            if not self._has_ended:
                self._record("promise")

    def _call(self, name, real, target, *arguments, **options):
        if WORKING_TABLES in str(target) or str(target).endswith(BALLAST):
            return real(target, *arguments, **options)
        with self._lock:
            if self._has_ended:  # another thread waited for the lock while the descriptors were closed
                return real(target, *arguments, **options)
            if "dir_fd" in options and isinstance(target, str) and not target.endswith(".sst"):  # within `rmtree`
                return real(target, *arguments, **options)
            self._record(f"before {name}")
            number = self._numbers.get(_identity(target)) if isinstance(target, int) else None
            if number is None and not str(target).startswith(str(self.root)):
                return real(target, *arguments, **options)
            site = f"{_caller()}: " + (f"sync {type(self._inodes[number]).__name__.lower()}" if name in SYNCS else name)
            fails = self.fail in (len(self.calls), site)
            self.calls.append(site)
            if name in SYNCS and site != self.omit:
                self._inodes[number] = self._inodes[number].failed() if fails else self._inodes[number].synced()
            if fails:
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            result = real(target, *arguments, **options)
            self._record(site)
            return result

    def _record(self, call):
        self._scan()
        if not self.points or self.points[-1][1:] != (self._inodes, self.promised):
            self.points.append(Point(call, dict(self._inodes), self.promised))

    def _hold(self, path, number, parent=None):
        """An open descriptor prevents the reuse of the real inode number."""
        descriptor = self._descriptors[number] = os.open(path, os.O_RDONLY, dir_fd=parent)
        self._stack.callback(os.close, descriptor)
        self._numbers[_identity(descriptor)] = number
        self._inodes.setdefault(number, Directory({}) if stat.S_ISDIR(os.fstat(descriptor).st_mode) else File())

    def _scan(self, number=ROOT, is_synced=False):
        inode, descriptor = self._inodes[number], self._descriptors[number]
        if isinstance(inode, File):
            if (data := os.pread(descriptor, os.fstat(descriptor).st_size, 0)) != inode.current:
                self._inodes[number] = File((data,)) if is_synced else inode.written(data)
            return
        before, now, changes = inode.current, {}, {}
        for name in sorted(os.listdir(descriptor)):
            if name.endswith((BALLAST, WORKING_TABLES, ".tables.tmp")):
                continue
            if (identity := _identity(name, descriptor)) not in self._numbers:
                self._hold(name, len(self._inodes), descriptor)
            now[name] = self._numbers[identity]
            self._scan(now[name], name.endswith(".sst"))
        for name, child in (before | now).items():
            if before.get(name) != now.get(name):
                changes.setdefault(child, {})[name] = now.get(name)
        self._inodes[number] = Directory(inode.durable, (*inode.changes, *changes.values()))


def _early_padding(end, _):
    """A few commits both extend a segment and overwrite its padding."""
    return padding.BYTE * (-end % 2048) if end > 60 else b""


def _identity(target, parent=None):
    status = os.stat(target, dir_fd=parent)
    return status.st_dev, status.st_ino


def _caller():
    """The innermost function that does not just pass the call on."""
    frame = sys._getframe(2)
    wrappers = ("sync_file", "sync_data", "sync_folder", "write_at", "WriteAheadLog._sync", "WriteAheadLog.sync")
    while frame.f_code.co_qualname.startswith((*wrappers, "Path.")):
        frame = frame.f_back
    return frame.f_code.co_qualname


@contextmanager
def without_syncs():
    """Skip real syncs, which only cost time here."""
    with (
        patch.multiple(os, create=True, **dict.fromkeys(SYNCS, lambda _: None)),
        patch("exdbsql.schema.files.disk_sync.fcntl", None),
    ):
        yield


class Checker:
    """Calls `read(directory)` once for each distinct state, and `expect(result, **promised)` at each point."""

    def __init__(self, scratch, read, expect):
        self._read = cache(lambda state: read(write_state(state, scratch)))
        self._expect = expect

    @property
    def states(self):
        """The number of states read."""
        return self._read.cache_info().currsize

    def check(self, points):
        with without_syncs():
            for index, point in enumerate(points):
                for state in after_power_cut(point.inodes):
                    try:
                        self._expect(self._read(state), **point.promised)
                    except Exception as error:
                        sizes = {path: len(data) for path, data in state if data is not None}
                        raise AssertionError(f"power cut at point {index} ({point.call}), {sizes}: {error}") from error
