"""Resolves the path of a database's folder, without loading the engine."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import database_folder

TARGETS: Final = "connect() opens a database in memory, connect('path/to/folder') a durable one, connect('exdb://host:port/') a node over the network"


@contextmanager
def opening_errors(target: str | Path) -> Iterator[None]:
    """Raise OperationalError (58030) if the block cannot examine the folder."""
    try:
        yield
    except (OSError, RuntimeError) as problem:  # RuntimeError: "~somebody" without a home
        raise OperationalError(f"cannot open {str(target)!r}: {problem}", sqlstate=sqlstate.IO_ERROR) from problem


def folder_path(target: str | Path, option: str = "target") -> Path:
    """The resolved path of a directory, which may be missing.

    Raises:
        InterfaceError: the target is no folder; says what was probably meant.
        OperationalError: 58030, it cannot be examined.
    """
    if not isinstance(target, str | Path):
        raise InterfaceError(f"{option}: expected text or a path, got {type(target).__name__} {target!r}", hint=TARGETS)
    text = str(target)
    if ":memory:" in text or "\0" in text:
        raise InterfaceError(f"{text!r} is not a directory", hint="connect() opens a database in memory")
    if not text.strip():
        raise InterfaceError("the target is empty", hint=TARGETS)
    with opening_errors(target):
        path = database_folder(option, target).expanduser().resolve()
        if not strict_paths.exists(path):
            if target == "memory":  # the shell's word for a database without storage
                hint = "connect() opens a database in memory. Write a folder as ./memory."
                raise InterfaceError("directory 'memory' does not exist", hint=hint)
        elif not strict_paths.is_dir(path):
            raise InterfaceError(f"{text!r} is a file, not a database directory", hint=TARGETS)
    return path
