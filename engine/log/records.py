"""Frames and reads the records of log segments and checkpoints (:mod:`exdbsql.engine.log.wal`, rule 2)."""

import contextlib
import os
import re
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from struct import Struct
from typing import IO, Final

from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.padding import unpadded_size
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError

MAGIC: Final = b"exdbsql\n"
HEADER: Final = Struct(">8sI")
FRAME: Final = Struct(">4sIQ")
"""Precedes a record: a mark that finds it after damage, its length, and the synced length of its segment."""
_CHECKSUM: Final = Struct(">I")
"""Stands between the frame and the record, and covers both."""
MARK: Final = b"\xd7rec"
PREFIX_BYTES: Final = FRAME.size + _CHECKSUM.size
MAX_RECORD: Final = 2**32 - 1
_SEARCH_BYTES: Final = 64 << 10

Opener = Callable[[Path], IO[bytes]]


def framed(record: bytes, synced: int = 0) -> bytes:
    """Frame a record for a file whose first `synced` bytes are on disk.

    Raises:
        OperationalError: 54000, it has 4 GiB or more.
    """
    if len(record) > MAX_RECORD:
        raise OperationalError(
            f"a transaction of {len(record)} bytes is too large for the log, whose records must be smaller than 4 GiB",
            sqlstate=states.PROGRAM_LIMIT_EXCEEDED,
            hint="Commit more often.",
        )
    frame = FRAME.pack(MARK, len(record), synced)
    return frame + _CHECKSUM.pack(zlib.crc32(record, zlib.crc32(frame))) + record


def format_of(path: Path, open_file: Opener) -> int:
    """The format in a file's header, or 0."""
    with contextlib.suppress(FileNotFoundError), open_file(path) as file:
        return int.from_bytes(file.read(HEADER.size)[len(MAGIC) :])
    return 0


def read_records(path: Path, wanted: int, open_file: Opener) -> Iterator[tuple[bytes | None, int]]:
    """Yield the records of a file with their ends. Damage gives None and its start, twice if it may hide several.

    Damage to the header starts at 0.
    """
    try:
        with open_file(path) as file:
            head = file.read(HEADER.size)
            written = head.rstrip(b"\0")  # the length of a file can reach the disk before its data
            is_torn = HEADER.pack(MAGIC, wanted)[:-1].startswith(written) and not file.read(1)
            if is_torn or len(head) < HEADER.size:
                yield None, 0
                return
            magic, format_version = HEADER.unpack(head)
            if magic != MAGIC:
                yield None, 0
            elif format_version != wanted:
                raise OperationalError(
                    f"{path}: not an exdbsql file of format {wanted}; found format {format_version}",
                    sqlstate=states.DATA_CORRUPTED,
                    hint="Open it with the exdbsql version and in the mode (cluster node or standalone) that wrote it.",
                )
            place, size = HEADER.size, os.fstat(file.fileno()).st_size
            while frame := file.read(PREFIX_BYTES):
                length = _length_of(frame)
                record = file.read(length) if 0 <= length <= size - place - PREFIX_BYTES else b""
                if len(record) != length or not _is_whole(frame, record):
                    yield None, place
                    following = end_of_damage(file, place, unpadded_size(path))
                    if following != place + PREFIX_BYTES + length:
                        yield None, place
                    place = file.seek(following)
                    continue
                place += PREFIX_BYTES + length
                yield record, place
    except OSError as problem:
        raise io_error(path, problem, is_read=True) from problem


def bytes_at(file: IO[bytes], start: int, count: int) -> bytes:
    """Read at most `count` bytes."""
    file.seek(start)
    return file.read(count)


def record_at(file: IO[bytes], start: int) -> bytes | None:
    """The intact record whose frame begins at `start`, or None."""
    length = _length_of(frame := bytes_at(file, start, PREFIX_BYTES))
    fits = 0 <= length <= os.fstat(file.fileno()).st_size - start - PREFIX_BYTES
    return record if fits and _is_whole(frame, record := file.read(length)) else None


def end_of_damage(file: IO[bytes], start: int, unpadded: int) -> int:
    """The stated length counts if it is plausible, because a value in the record may look like another record."""
    size = file.seek(0, os.SEEK_END)
    end = start + PREFIX_BYTES + _length_of(MARK + bytes_at(file, start, PREFIX_BYTES)[len(MARK) :])
    if end == size or unpadded <= end < min(unpadded + PREFIX_BYTES, size) or bytes_at(file, end, len(MARK)) == MARK:
        return end
    for offset in range(start + 1, size, _SEARCH_BYTES):
        for mark in re.finditer(MARK, bytes_at(file, offset, _SEARCH_BYTES + len(MARK) - 1)):
            if record_at(file, offset + mark.start()) is not None:
                return offset + mark.start()
    return size


def _length_of(frame: bytes) -> int:
    """The length of the frame's record, or -1 if this is no frame."""
    return int.from_bytes(frame[4:8], "big") if len(frame) == PREFIX_BYTES and frame.startswith(MARK) else -1


def _is_whole(frame: bytes, record: bytes | memoryview) -> bool:
    return _CHECKSUM.pack(zlib.crc32(record, zlib.crc32(frame[: FRAME.size]))) == frame[FRAME.size :]


def was_completed(path: Path, place: int, open_file: Opener) -> bool:
    """Whether a running database has written a whole record at `place` since a reader found none there."""
    with open_file(path) as file:
        return record_at(file, place) is not None


def was_synced(path: Path, place: int, open_file: Opener) -> bool:
    """Whether what began at `place` of a segment had been synced, according to the intact records after it."""
    with open_file(path) as file:
        rest = bytes_at(file, place, -1)
    if was_completed(path, place, open_file):  # only now, because a writer can overtake a reader within the padding
        return False
    found = rest.find(MARK, 1)
    while found >= 0:
        frame, behind = rest[found : found + PREFIX_BYTES], found + PREFIX_BYTES
        length = _length_of(frame)
        if 0 <= length <= len(rest) - behind and _is_whole(frame, memoryview(rest)[behind : behind + length]):
            _, _, synced = FRAME.unpack_from(frame)
            if synced > place:
                return True
            found = behind + length - 1
        found = rest.find(MARK, found + 1)
    return False
