"""Finds damaged records in checkpoints and log segments, and reads the records behind them."""

import zlib
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import IO, Final, NamedTuple

from exdbsql.engine.log.padding import unpadded_size
from exdbsql.engine.log.records import (
    FRAME,
    HEADER,
    MARK,
    PREFIX_BYTES,
    bytes_at,
    end_of_damage,
    read_records,
    record_at,
)
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.bad_sectors import BadSectors
from exdbsql.schema.files.uncached_reads import open_uncached
from exdbsql.schema.sqlstate import DATA_CORRUPTED

_CANDIDATES: Final = 1 << 22
"""A correction considers at most so many changes. One in 1,024 larger damages then resembles one of them."""
_CRC_OF: Final = [zlib.crc32(bytes([byte])) ^ zlib.crc32(b"\0") for byte in range(256)]
_BYTE_BY_TOP: Final = {crc >> 24: byte for byte, crc in enumerate(_CRC_OF)}


class Stretch(NamedTuple):
    """Bytes of a file with their record, which is None if it is lost."""

    start: int
    end: int
    record: bytes | None
    is_corrected: bool = False


def verify_file(path: Path, format_version: int, size: int, step_bytes: int) -> Generator[int]:
    """Check the first `size` bytes of a file in steps, each of which yields its bytes. Damage raises XX001."""
    done, end = 0, HEADER.size
    for record, end in read_records(path, format_version, open_uncached):
        if record is None or end >= size:
            break
        if end - done >= step_bytes:
            yield end - done
            done = end
    if end < size:
        raise OperationalError(f"{path} is damaged at byte {end}", sqlstate=DATA_CORRUPTED)


def stretches(path: Path, *, is_last_segment: bool = False) -> Iterator[Stretch]:
    """Yield all that follows the header of a file, except the padding of the last segment."""
    size = unpadded_size(path) if is_last_segment else path.stat().st_size
    if size <= (start := HEADER.size):
        return
    with (sectors := BadSectors()).open(path) as data:
        while start < size:
            if (record := record_at(data, start)) is not None:
                found = Stretch(start, start + PREFIX_BYTES + len(record), record)
            else:
                end = end_of_damage(data, start, size)
                record = _corrected(data, start, end)
                if record is None and end > size:
                    record = _corrected(data, start, end := size)
                if sectors.cause(path, start, end):  # a correction would be a coincidence
                    record = None
                found = Stretch(start, end, record, record is not None)
            yield found
            start = found.end


def _corrected(file: IO[bytes], start: int, end: int) -> bytes | None:
    """Undo one changed bit, or one changed byte of a short record.

    The CRC is linear, so its difference is the CRC of the change alone. Running it backwards finds the place.
    """
    if not PREFIX_BYTES < end - start <= _CANDIDATES // 8:
        return None
    framed = bytearray(bytes_at(file, start, end - start))
    data = framed[: FRAME.size] + framed[PREFIX_BYTES:]
    difference = zlib.crc32(data) ^ int.from_bytes(framed[FRAME.size : PREFIX_BYTES])
    if difference.to_bytes(4).count(0) < 3:  # otherwise the checksum itself has changed
        for at in reversed(range(len(data))):
            byte = _BYTE_BY_TOP[difference >> 24]
            difference = (difference ^ _CRC_OF[byte]) << 8 | byte
            if difference < 256 and (difference.bit_count() == 1 or len(data) * 255 <= _CANDIDATES):
                data[at] ^= difference
                break
        else:
            return None
    return bytes(data[FRAME.size :]) if FRAME.unpack_from(data)[:2] == (MARK, len(data) - FRAME.size) else None
