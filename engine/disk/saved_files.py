"""The files of a saved copy of the disk, and their inventory.

RocksDB checks each block of a table file when it reads it. It would accept a shortened manifest, however, and open an
earlier state. The inventory therefore has the size of every file, and the checksum of all but the table files.
"""

import os
import re
import shutil
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.engine.disk.errors import damaged
from exdbsql.engine.disk.manifest import SEQUENCES
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import sync_file, sync_folder
from exdbsql.schema.files.faults import DAMAGE, classify
from exdbsql.schema.files.uncached_reads import open_uncached

Files = Sequence[tuple[str, int, int]]
"""The name, size and checksum of each file."""

TABLE_FILE: Final = ".sst"


class Inventory(NamedTuple):
    """Describes a saved copy.

    Attributes:
        next_space: a number above those of its key spaces.
        usage: the number, keys, size and deletions of each key space (:class:`.garbage.Usage`).
    """

    next_space: int
    usage: Sequence[tuple[int, int, int, int]]
    files: Files


def copy_files(working: Path, names: Collection[str], target: Path) -> None:
    """Give a folder exactly these table files, and the manifest. It keeps the table files of an earlier attempt."""
    for name in set(os.listdir(target)).difference(names):
        (target / name).unlink()
    with reading(working / "CURRENT"):
        current = (working / "CURRENT").read_bytes()
    if not re.fullmatch(rb"MANIFEST-\d+\n", current):
        raise damaged(f"{working / 'CURRENT'} names no manifest")
    with reading(manifest := working / current.decode().strip()):
        edits = manifest.read_bytes()
    (target / manifest.name).write_bytes(edits)
    (target / "CURRENT").write_bytes(current)
    for name in names:
        if not (strict_paths.exists(target / name) or link_file(working / name, target / name, False)):
            shutil.copyfile(working / name, target / name)
            _sync(target / name)


def sync_copy(folder: Path) -> None:
    """Make a result of `copy_files` durable. Its table files are synced already."""
    for file in [*strict_paths.glob(folder, "MANIFEST-*"), folder / "CURRENT", *strict_paths.glob(folder, SEQUENCES)]:
        _sync(file)
    sync_folder(folder)


def _sync(file: Path) -> None:
    with file.open("r+b") as opened:
        sync_file(opened.fileno())


def list_files(folder: Path) -> Files:
    """List the files that a restore needs."""
    files = [*strict_paths.glob(folder, f"*{TABLE_FILE}"), *strict_paths.glob(folder, "MANIFEST-*"), folder / "CURRENT"]
    return [(file.name, file.stat().st_size, _checksum(file)) for file in sorted(files)]


def restore_files(saved: Path, files: Files, target: Path, is_reader: bool) -> None:
    """Check a saved copy, and give its files to a working folder. RocksDB never changes a table file, so both share it."""
    for name, size, checksum in files:
        file = saved / name
        check_file(file, size, checksum)
        if file.suffix != TABLE_FILE or not link_file(file, target / file.name, is_reader):
            shutil.copyfile(file, target / file.name)


def check_file(file: Path, size: int, checksum: int = 0) -> None:
    """Raise DiskError unless a file matches its entry in the inventory."""
    if not strict_paths.exists(file):
        raise damaged(f"{file} is missing")
    if (found := file.stat().st_size) != size:
        raise damaged(f"{file} has {found} bytes instead of {size}")
    if file.suffix != TABLE_FILE:
        with reading(file), open_uncached(file) as opened:
            if zlib.crc32(opened.read()) != checksum:
                raise damaged(f"{file} has a wrong checksum")


@contextmanager
def reading(file: Path) -> Iterator[None]:
    """Raise DiskError if the block meets a bad sector of a file."""
    try:
        yield
    except OSError as problem:
        if classify(problem, is_read=True) in DAMAGE:
            raise damaged(f"{file} cannot be read: {problem.strerror}") from None
        raise


def link_file(source: Path, target: Path, is_reader: bool) -> bool:
    """Return False if the file system has no links. The folder of a reader may be on another file system."""
    for link in (os.link, os.symlink) if is_reader else (os.link,):
        try:
            link(source.absolute(), target)
        except OSError:
            continue
        return True
    return False


def _checksum(file: Path) -> int:
    return 0 if file.suffix == TABLE_FILE else zlib.crc32(file.read_bytes())
