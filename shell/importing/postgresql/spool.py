"""Keeps the data of a dump in a temporary file until the loader asks for it."""

import os
from collections.abc import Iterator
from typing import IO, Any

import msgpack


class Records:
    """Consecutive records at the end of a shared file. Only the newest instance may append."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._start = file.seek(0, os.SEEK_END)
        self._count = 0

    def append(self, *values: object) -> None:
        """Writes one record."""
        self._file.write(msgpack.packb(values))
        self._count += 1

    def __iter__(self) -> Iterator[Any]:
        self._file.seek(self._start)
        unpacker = msgpack.Unpacker(self._file, max_buffer_size=0)
        return (unpacker.unpack() for _ in range(self._count))
