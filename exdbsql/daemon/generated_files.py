"""Writes the files of ``exdbsql init``, ``add-node`` and ``certs``. A secret has mode 0600 from its creation on."""

import os
import secrets
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import atomic_write, sync_file

_SECRET_SUFFIXES: Final = (".key", ".secret", ".password")


def create_files(folder: Path, files: Mapping[str, str], mode: int = 0o666) -> list[Path]:
    """Create all files or none, and return their paths. The names are relative to `folder`.

    `mode` applies to the files that are not secrets.

    Raises:
        InterfaceError: a file exists or cannot be written, or the folder holds a database.
    """
    if any(strict_paths.glob(folder, "*.wal")):  # `exdbsql serve DIR` would no longer accept it
        raise InterfaceError(
            f"{folder} holds a standalone database", sqlstate=sqlstate.DUPLICATE_OBJECT, hint="choose another folder"
        )
    present = [name for name in files if os.path.lexists(folder / name)]
    if present:
        raise InterfaceError(
            f"{folder / present[0]} already exists, and init does not overwrite files",
            sqlstate=sqlstate.DUPLICATE_OBJECT,
            detail=f"existing files: {', '.join(present)}",
            hint="choose another folder, or remove these files",
        )
    try:
        with ExitStack() as undo:
            for name, text in files.items():
                _create(folder / name, text, undo, mode)
            undo.pop_all()
    except OSError as error:
        raise InterfaceError(f"cannot write to {folder}: {error}", sqlstate=sqlstate.IO_ERROR) from None
    return [folder / name for name in files]


def replace_file(path: Path, text: str) -> None:
    """Write a file atomically and keep its mode, because a running node may read it. Raises OSError."""
    temporary = path.with_name(f".{secrets.token_hex(4)}.{path.name}")
    _make_parent(path)
    with atomic_write(path, temporary, mode=_mode(path), exclusive=True) as file:
        with suppress(FileNotFoundError):
            temporary.chmod(path.stat().st_mode)
        file.write(text.encode())


def _make_parent(path: Path) -> None:
    path.parent.mkdir(0o700, parents=True, exist_ok=True)  # the folder will also hold the data


def _mode(path: Path, usual: int = 0o666) -> int:
    return 0o600 if path.suffix in _SECRET_SUFFIXES else usual


def _create(path: Path, text: str, undo: ExitStack, mode: int) -> None:
    _make_parent(path)
    with open(path, "x", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, _mode(path, mode))) as file:
        undo.callback(path.unlink, missing_ok=True)
        file.write(text)
        file.flush()
        sync_file(file.fileno())


def invalid(message: str, hint: str | None = None) -> InterfaceError:
    """The error for a wrong argument or file."""
    return InterfaceError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE, hint=hint)
