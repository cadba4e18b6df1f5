"""Forcing files and folders to stable storage, and writing a file so that it appears complete or not at all.

On macOS, ``fsync`` leaves data in the drive's volatile cache, and only ``F_FULLFSYNC`` flushes that cache.
"""

import errno
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

from exdbsql.schema.files import strict_paths

try:
    import fcntl
except ImportError:
    fcntl = None  # type: ignore[assignment]

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync_file(descriptor: int) -> None:
    """Make the contents and metadata of a file durable."""
    if not _full_sync(descriptor):
        os.fsync(descriptor)  # noqa: TID251


def sync_data(descriptor: int) -> None:
    """Make the contents and length of a file durable."""
    if not _full_sync(descriptor):
        getattr(os, "fdatasync", os.fsync)(descriptor)  # noqa: TID251


def sync_folder(folder: Path) -> None:
    """Make the names in a folder durable."""
    with open_folder(folder) as sync:
        sync()


@contextmanager
def open_folder(folder: Path) -> Iterator[Callable[[], object]]:
    """Yield a function that syncs a folder and needs no further descriptor. Windows has no such operation."""
    if sys.platform == "win32":
        yield lambda: None
        return
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        yield partial(sync_file, descriptor)
    finally:
        os.close(descriptor)


def make_folder(folder: Path) -> None:
    """Create a folder if necessary, and make its whole path durable. An existing path may not have been synced."""
    _create(folder)
    device = folder.stat().st_dev
    for parent in folder.resolve().parents:
        with suppress(PermissionError):
            if parent.stat().st_dev != device:
                break
            sync_folder(parent)


@contextmanager
def atomic_write(
    path: Path,
    temporary: Path,
    *,
    mode: int = 0o600,
    exclusive: bool = False,
    replace: bool = True,
    durable: bool = True,
    buffering: int = -1,
) -> Iterator[BinaryIO]:
    """Open the file `temporary`, which becomes `path` if the block succeeds, and is deleted otherwise. Raises OSError.

    Args:
        temporary: a name in the folder of `path`. A crash can leave this file behind.
        mode: the permissions of a new file, before the umask.
        exclusive: whether an existing `temporary` is an error. Set it where other accounts can write to the folder.
        replace: whether `path` may exist. If not, an existing one raises FileExistsError. On a file system without
            hard links, that check is not atomic.
        durable: whether the file is synced before it gets its name, and the folder afterwards.
        buffering: as for `open`.
    """
    # Opened outside the `try`, so that a failure to create the file does not remove that of another writer.
    file = open(temporary, "xb" if exclusive else "wb", buffering, opener=partial(os.open, mode=mode))  # noqa: SIM115
    try:
        with file:
            yield file
            if durable:
                file.flush()
                sync_file(file.fileno())
        if replace or not _linked(temporary, path):
            temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    if durable:
        sync_folder(path.parent)


def _linked(temporary: Path, path: Path) -> bool:
    """Rename a file unless the name exists. Return False on a file system without hard links."""
    try:
        os.link(temporary, path)
    except OSError:
        if strict_paths.exists(path):
            raise FileExistsError(errno.EEXIST, "File exists") from None
        return False
    temporary.unlink()
    return True


def _create(folder: Path) -> None:
    if not strict_paths.is_dir(folder):
        _create(folder.parent)
        try:
            folder.mkdir(exist_ok=True)
        except FileExistsError:
            raise NotADirectoryError(errno.ENOTDIR, "not a directory", str(folder)) from None


def _full_sync(descriptor: int) -> bool:
    """Use F_FULLFSYNC. Return False if the system or the file system lacks it; any other failure is raised."""
    command = getattr(fcntl, "F_FULLFSYNC", None)
    if command is None:
        return False
    try:
        fcntl.fcntl(descriptor, command)
    except OSError as error:
        if error.errno in _UNSUPPORTED:
            return False
        raise
    return True
