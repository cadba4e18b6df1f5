"""Creates private files that appear complete or not at all."""

import errno
import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, BinaryIO, Final

from exdbsql.backup.information import PathName
from exdbsql.engine.log.io_errors import io_error
from exdbsql.schema.errors import InvalidParameterError, NotSupportedError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import atomic_write, sync_data
from exdbsql.schema.files.local_paths import local_path, refuse_url

Write = Callable[[bytes], object]

BLOCK_BYTES: Final = 1 << 20
UNFINISHED: Final = ".partial"
SYNC_BYTES: Final = 4 << 20
"""Data is synced in steps of this size, because one large sync would delay the log's syncs on the same disk."""


def as_path(name: PathName, option: str = "path") -> Path:
    """Check a path that the application gave."""
    if not isinstance(name, str | os.PathLike) or not os.fspath(name) or "\0" in os.fspath(name):
        raise InvalidParameterError(f"expected a path, got {name!r}")
    refuse_url(option, name)
    return local_path(option, os.path.expanduser(name))


def extra(module: str) -> Any:
    """Import the library of an optional feature."""
    try:
        return import_module(module)
    except ImportError:
        raise NotSupportedError(f"{module} is not installed", hint=f"Run: pip install {module}") from None


def blocks(file: BinaryIO) -> Iterator[bytes]:
    """The rest of a file."""
    return iter(partial(file.read, BLOCK_BYTES), b"")


def write_all(file: BinaryIO, data: bytes) -> None:
    """Write to a file that may be unbuffered."""
    rest = memoryview(data)
    while rest:
        rest = rest[file.write(rest) :]


@contextmanager
def file_errors(path: Path) -> Iterator[None]:
    """Convert an OSError to SQLSTATE 53100 or 58030."""
    try:
        yield
    except OSError as problem:
        raise io_error(path, problem) from problem


@contextmanager
def atomic_file(path: Path, *, replace: bool = True) -> Iterator[Callable[[bytes], None]]:
    """Yield a function that appends to a temporary file. The file becomes `path` if the block succeeds."""
    final = Path(os.path.realpath(path))
    temporary = final.with_name(f"{final.name}.{secrets.token_hex(4)}{UNFINISHED}")
    unsynced = 0

    def write(data: bytes) -> None:
        nonlocal unsynced
        write_all(file, data)
        unsynced += len(data)
        if unsynced >= SYNC_BYTES:
            sync_data(file.fileno())
            unsynced = 0

    with file_errors(path):
        if strict_paths.exists(path) and not strict_paths.is_file(path):
            raise OSError(errno.EINVAL, "not a regular file")
        with atomic_write(final, temporary, exclusive=True, replace=replace, buffering=0) as file:
            yield write
