"""Temporary files for data that a transaction only appends and reads back."""

import os
import tempfile
import weakref
from array import array
from collections.abc import Iterator
from zlib import crc32

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError, disk_error
from exdbsql.schema.files.file_offsets import read_at, write_at
from exdbsql.schema.sqlstate import DATA_CORRUPTED


class RecordFile:
    """A list of byte strings in a file without a name, which disappears with the object. Failures raise DiskError."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        try:
            with tempfile.TemporaryFile(dir=disk.temporary_folder()) as file:
                self._descriptor = os.dup(file.fileno())
        except OSError as problem:
            raise self._disk.noted(disk_error(problem)) from None
        weakref.finalize(self, os.close, self._descriptor)
        self._offsets, self._usage = array("q", [0]), disk.temporary_files.add()

    def __len__(self) -> int:
        return len(self._offsets) - 1

    def __iter__(self) -> Iterator[bytes]:
        return map(self.read, range(len(self)))

    def append(self, record: bytes) -> int:
        """Add a record, and return its number."""
        self._disk.keep_reserve(len(record))
        rest, offset = memoryview(crc32(record).to_bytes(4) + record), self._offsets[-1]
        try:
            while rest:
                written = write_at(self._descriptor, rest, offset)
                rest, offset = rest[written:], offset + written
        except OSError as problem:
            raise self._disk.noted(disk_error(problem)) from None
        self._usage.grow(offset - self._offsets[-1])
        self._offsets.append(offset)
        return len(self) - 1

    def read(self, number: int) -> bytes:
        """Return a record."""
        start, stop = self._offsets[number : number + 2]
        try:
            data = read_at(self._descriptor, stop - start, start)
        except OSError as problem:
            raise self._disk.noted(disk_error(problem)) from None
        if crc32(record := data[4:]).to_bytes(4) != data[:4]:
            raise self._disk.noted(DiskError("a temporary file is damaged", sqlstate=DATA_CORRUPTED))
        return record
