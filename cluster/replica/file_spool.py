"""A spool in a temporary file. The file has no name, so a crash leaves nothing behind."""

import logging
import tempfile
import weakref
from array import array
from collections.abc import Callable, Iterator
from pathlib import Path
from zlib import crc32

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.file_offsets import read_at, write_at

log = logging.getLogger("exdbsql.cluster")


class FileSpool:
    """An :class:`~exdbsql.cluster.core.spool.IndexedSpool` in `folder`. A failure raises OperationalError (58030)."""

    def __init__(self, folder: Path, on_error: Callable[[OSError], object] = bool) -> None:
        self._folder, self._on_error = folder, on_error
        self._offsets, self._checksums = array("Q", [0]), array("I")
        try:
            self._file = tempfile.TemporaryFile(buffering=0, dir=folder)  # noqa: SIM115  the finalizer closes it
        except OSError as problem:
            raise self._failure(problem) from problem
        weakref.finalize(self, self._file.close)

    def append(self, piece: bytes, /) -> None:
        """Add the next piece."""
        start, written = self._offsets[-1], 0
        try:
            while written < len(piece):
                written += write_at(self._file.fileno(), piece[written:], start + written)
        except OSError as problem:
            raise self._failure(problem) from problem
        self._offsets.append(start + written)
        self._checksums.append(crc32(piece))

    def __len__(self) -> int:
        return len(self._checksums)

    def __getitem__(self, number: int, /) -> bytes:
        start, end = self._offsets[number : number + 2]
        try:
            piece = read_at(self._file.fileno(), end - start, start)
        except OSError as problem:
            raise self._failure(problem) from problem
        if crc32(piece) != self._checksums[number]:
            raise self._failure(OSError("its checksum does not match"))
        return piece

    def __iter__(self) -> Iterator[bytes]:
        return map(self.__getitem__, range(len(self)))

    def _failure(self, cause: OSError) -> OperationalError:
        """The error is also logged, because a leader continues without its backlog."""
        message = f"cannot use a temporary file in {self._folder}: {cause}"
        log.warning("%s", message)
        self._on_error(cause)
        return OperationalError(message, sqlstate=sqlstate.IO_ERROR)
