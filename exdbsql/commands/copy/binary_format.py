"""The binary format of COPY: a header, rows of values with length prefixes, and a trailer."""

import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from exdbsql.common.binary_rows import encode_rows, field_encoder
from exdbsql.common.binary_values import INT16, INT32, binary_codec
from exdbsql.common.result import Row
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.sql_types import SqlType

_SIGNATURE: Final = b"PGCOPY\n\xff\r\n\0"
_HEADER: Final = struct.Struct("!11sHHI")
"""Signature, critical flags, other flags, and the length of the extension area."""


def binary_records(kinds: Sequence[SqlType], batches: Iterable[Sequence[Row]], encoding: str) -> Iterator[list[bytes]]:
    """The rows of each batch, and the trailer. The header is part of the first record, where clients expect it."""
    encoders = [field_encoder(kind, encoding, is_binary=True) for kind in kinds]
    header = _HEADER.pack(_SIGNATURE, 0, 0, 0)
    for rows in batches:
        records = encode_rows(encoders, rows)
        records[0], header = header + records[0], b""
        yield records
    yield [header + INT16.pack(-1)]


class BinaryReader:
    """Decodes rows from data that is split anywhere. Invalid data raises DataError."""

    def __init__(self, kinds: Sequence[SqlType], encoding: str) -> None:
        self._decoders = [binary_codec(kind, encoding).decode for kind in kinds]
        self._buffer = bytearray()
        self._row: list[Any] | None = None
        self._row_bytes = 0
        self._has_header = self._has_ended = False

    @property
    def unfinished_bytes(self) -> int:
        """The bytes that have arrived of the row whose end has not."""
        return len(self._buffer) + self._row_bytes

    def feed(self, data: bytes | str, *, last: bool) -> Iterator[Row]:
        """Yield the rows that `data` completes."""
        if isinstance(data, str):
            raise _invalid("binary COPY data must be bytes, not text")
        self._buffer += data
        if self._has_header or self._read_header():
            while not self._has_ended and (row := self._read_row()) is not None:
                if preempted:
                    give_way()
                yield row
        if self._has_ended and self._buffer:
            raise _invalid("received copy data after EOF marker")
        if last and (self._buffer or self._row is not None or not self._has_header):
            raise _invalid("unexpected EOF in COPY data")

    def _read_header(self) -> bool:
        buffer = self._buffer
        if not _SIGNATURE.startswith(buffer[: len(_SIGNATURE)]):
            raise _invalid("COPY file signature not recognized")
        if len(buffer) >= _HEADER.size:
            _, critical, _, extension = _HEADER.unpack_from(buffer)
            if critical:
                raise _invalid("unrecognized critical flags in COPY file header")
            if len(buffer) >= _HEADER.size + extension:
                del buffer[: _HEADER.size + extension]
                self._has_header = True
        return self._has_header

    def _read_row(self) -> Row | None:
        buffer, row = self._buffer, self._row
        if row is None:
            if len(buffer) < 2:
                return None
            (count,) = INT16.unpack_from(buffer)
            del buffer[:2]
            if count == -1:
                self._has_ended = True
                return None
            if count != len(self._decoders):
                raise _invalid(f"row field count is {count}, expected {len(self._decoders)}")
            row = self._row = []
        for decode in self._decoders[len(row) :]:
            if len(buffer) < 4 or len(buffer) < 4 + (length := INT32.unpack_from(buffer)[0]):
                return None
            if length < -1:
                raise _invalid("invalid field size")
            row.append(None if length == -1 else decode(bytes(buffer[4 : 4 + length])))
            del buffer[: 4 + max(length, 0)]
            self._row_bytes += length
        self._row, self._row_bytes = None, 0
        return tuple(row)


def _invalid(message: str) -> DataError:
    return DataError(message, sqlstate="22P04")
