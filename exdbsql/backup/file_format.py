"""Encodes and reads backup files.

Integers are big-endian::

    header      "exdbsql backup", a newline, a zero byte, the format number (uint32)
    each frame  section (int32), length (uint64), that many bytes of zlib-compressed MessagePack
    trailer     -3 (int32), 32 (uint64), the SHA-256 of all preceding bytes

The first frame has section -2 and holds ``[description, start-up schema, dictionary, sequences]``. The description is
an encoded map of the fields of `BackupInfo`. Section -1 holds the replicated rows, and section N the rows of node N.
Their frames are the chunks "rows", "dots", "quarantine" and "vector" of :mod:`exdbsql.engine.durability.image`, with
the value encoding of :mod:`exdbsql.schema.types.codec`. A key with a dot and without a row is a tombstone.
"""

import hashlib
import os
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from datetime import datetime
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Final

import msgpack

from exdbsql.backup.encryption import Keys
from exdbsql.backup.files import BLOCK_BYTES, file_errors
from exdbsql.backup.information import BackupInfo, Place, Progress
from exdbsql.backup.places import name_of, opened
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import pack, unpack

MAGIC: Final = b"exdbsql backup\n\0"
VERSION: Final = 5
PREVIOUS_VERSION: Final = 4
"""That of 0.5.0. All versions have one layout, but a release would skip or misread the contents of a later one."""
DIGEST_BYTES: Final = hashlib.sha256().digest_size
REPLICATED: Final = -1
"""The section of the replicated rows. The section of a node's own rows is its ID."""
MANIFEST: Final = -2
_END: Final = -3
_HEADER: Final = Struct(">16sI")
_FRAME: Final = Struct(">iQ")
_COMPRESSION: Final = 1
_FIELDS_OF_VERSION_5: Final = ("missing_nodes", "database_id", "has_node_local_tables")
_INFO_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class Manifest:
    """Everything in a backup except the rows. `schema` is the start-up schema as SQL."""

    info: BackupInfo
    schema: str
    dictionary: Dictionary
    sequences: list[tuple[int, int]]

    def to_bytes(self, version: int = VERSION) -> bytes:
        """The content of the first frame."""
        info = info_to_bytes(self.info, version)
        return pack([info, self.schema, dictionary_to_wire(self.dictionary), self.sequences])


def info_to_bytes(info: BackupInfo, version: int = VERSION) -> bytes:
    """Encode the description of a backup, with the fields that a format has."""
    fields = {name: value for name, value in asdict(info).items() if version >= 5 or name not in _FIELDS_OF_VERSION_5}
    return bytes(msgpack.packb({**fields, "created_at": info.created_at.isoformat()}))


def info_from_bytes(data: bytes) -> BackupInfo:
    """Decode the description of a backup."""
    fields = msgpack.unpackb(data, use_list=False)
    return BackupInfo(**{**fields, "created_at": datetime.fromisoformat(fields["created_at"])})


def info_in(start: bytes) -> BackupInfo | None:
    """The description in the first block of a backup, or None if it cannot be read."""
    reader = msgpack.Unpacker()
    try:
        reader.feed(zlib.decompressobj().decompress(start[_HEADER.size + _FRAME.size :], _INFO_BYTES))
        reader.read_array_header()
        return info_from_bytes(reader.unpack())
    except zlib.error, msgpack.UnpackException, KeyError, TypeError, ValueError:
        return None


def encode(records: Iterable[tuple[int, bytes]], version: int = VERSION) -> Iterator[bytes]:
    """Turn (section, content) pairs into the bytes of a file."""
    data = _HEADER.pack(MAGIC, version)
    digest = hashlib.sha256(data)
    yield data
    for section, content in records:
        packed = zlib.compress(content, _COMPRESSION)
        data = _FRAME.pack(section, len(packed)) + packed
        digest.update(data)
        yield data
    data = _FRAME.pack(_END, DIGEST_BYTES)
    digest.update(data)
    yield data + digest.digest()


def chunk_summary(chunk: bytes) -> tuple[str, int]:
    """The kind of an image chunk and its number of rows, without decoding them."""
    reader = msgpack.Unpacker(max_buffer_size=0)
    reader.feed(chunk)
    reader.read_array_header()
    kind = reader.unpack()
    if kind != "rows":
        return kind, 0
    reader.skip()
    reader.skip()
    return kind, reader.read_array_header()


class BackupFile:
    """An open backup whose checksum is correct.

    Attributes:
        digest: the SHA-256 at its end, which identifies it.
    """

    def __init__(self, path: Path | str, file: BinaryIO, progress: Progress | None) -> None:
        self.path = path
        self._file = file
        self._size = os.fstat(file.fileno()).st_size
        self._progress = progress
        self._rows_read = 0
        self._check_header()
        self.digest = self._checked_digest()
        try:
            info, schema, dictionary, sequences = unpack(next(self._contents(MANIFEST)))
            self.manifest = Manifest(
                info_from_bytes(info), schema, dictionary_from_wire(new_dictionary, dictionary), sequences
            )
        except (StopIteration, KeyError, TypeError, ValueError) as problem:
            raise self.damaged("its manifest cannot be read") from problem

    def damaged(self, what: str) -> OperationalError:
        """The error for damage in this file."""
        return OperationalError(f"backup {self.path} is damaged: {what}", sqlstate=DATA_CORRUPTED)

    def chunks(self, section: int, *, reports_progress: bool = True) -> Iterator[tuple[bytes, int]]:
        """The image chunks of a section, each with its number of rows."""
        if section == REPLICATED:
            self._rows_read = 0
        for chunk in self._contents(section):
            try:
                _, rows = chunk_summary(chunk)
            except (ValueError, msgpack.UnpackException) as problem:
                raise self.damaged("a chunk cannot be read") from problem
            yield chunk, rows
            if reports_progress and self._progress is not None:
                self._rows_read += rows
                self._progress(self._rows_read, self.manifest.info.rows)

    def blocks(self) -> Iterator[bytes]:
        """All bytes of the file."""
        return self._blocks(self._size)

    def _blocks(self, end: int) -> Iterator[bytes]:
        for start in range(0, end, BLOCK_BYTES):
            yield self._read(start, min(BLOCK_BYTES, end - start))

    def _read(self, start: int, size: int) -> bytes:
        with file_errors(Path(self.path)):
            self._file.seek(start)
            return self._file.read(size)

    def _check_header(self) -> None:
        header = self._read(0, _HEADER.size)
        if not MAGIC.startswith(header[: len(MAGIC)]):
            hint = "To load a SQL script, use exdbsql shell -f."
            raise OperationalError(f"{self.path} is not an exdbsql backup", sqlstate=DATA_CORRUPTED, hint=hint)
        if len(header) == _HEADER.size and (version := _HEADER.unpack(header)[1]) not in range(1, VERSION + 1):
            raise NotSupportedError(
                f"backup {self.path} has format {version}, but this version of exdbsql reads formats 1 to {VERSION}"
            )

    def _checked_digest(self) -> bytes:
        end = self._size - DIGEST_BYTES
        trailer = _FRAME.pack(_END, DIGEST_BYTES)
        if end < _HEADER.size + _FRAME.size or self._read(end - _FRAME.size, _FRAME.size) != trailer:
            raise self.damaged(f"it has no end marker after {self._size} bytes and is probably truncated")
        digest = hashlib.sha256()
        for block in self._blocks(end):
            digest.update(block)
        if digest.digest() != self._read(end, DIGEST_BYTES):
            raise self.damaged("its checksum does not match")
        return digest.digest()

    def _contents(self, wanted: int) -> Iterator[bytes]:
        place = _HEADER.size
        while len(frame := self._read(place, _FRAME.size)) == _FRAME.size:
            section, length = _FRAME.unpack(frame)
            if section == _END:
                return
            if place + length > self._size:
                break
            if section == wanted:
                try:
                    yield zlib.decompress(self._read(place + _FRAME.size, length))
                except zlib.error:
                    break
            place += _FRAME.size + length
        raise self.damaged(f"the frame at byte {place} cannot be read")


@contextmanager
def open_backup(place: Place, progress: Progress | None = None, keys: Keys | None = None) -> Iterator[BackupFile]:
    """Open a backup and check its checksum.

    Raises:
        OperationalError: the file is damaged (XX001) or cannot be read (58030).
        NotSupportedError: it has another format version.
    """
    with opened(place, keys or Keys()) as file:
        yield BackupFile(name_of(place), file, progress)
