"""Lets a transfer resume on a new bulk connection, by not sending again the bytes that have already arrived.

No operation outlives a connection. An exchange begins again, with the rows, rights and definitions of that moment, and
a leader resends entries and snapshots. Most of the bytes are the same as before, and only the others cross the link.
The receiver gets exactly the frames that the sender has made now, so no other layer knows of this module.

1. The first connection of a channel between two processes sends plain frames, so a steady link costs nothing. Later
   ones send each frame as PART frames: new bytes, or ranges of the receiver's *history*. A checksum ends the frame.
2. The receiver appends the new bytes to the history, a temporary file. The sender's *index* has the position of each
   chunk (chunks.py) by its digest.
3. Each hello on a bulk connection has an *offer*: the history's ID and size. The sender forgets the chunks beyond that
   size, and refers only to those within it. The receiver may therefore stop appending at any time.
4. Either side may drop its state at any time. A range that the history lacks, or a wrong checksum, closes the
   connection and drops the history.
5. The limits below bound both sides. They hold for a confined site too, which can append any bytes.
"""

import secrets
import shutil
import tempfile
import weakref
from collections.abc import Hashable, Iterator
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import IO, Final
from zlib import crc32

from exdbsql.cluster.transport.chunks import MAX_BYTES, MIN_BYTES, chunks
from exdbsql.cluster.transport.frames import PART
from exdbsql.cluster.transport.wire import Frame, body_of, encode_frame
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.files.file_offsets import read_at, write_at

HISTORY_BYTES: Final = 256 << 20
"""A history ends at this size. The next connection begins another."""

TOTAL_BYTES: Final = 1 << 30
DISK_SHARE: Final = 8
"""All histories of a node have at most that size, and this fraction of its free disk space. The oldest ones go first."""

TOTAL_CHUNKS: Final = 1_000_000
"""The limit for the chunks in all indexes of a node. Each takes about 130 bytes of memory."""

KEPT_S: Final = 3600.0
"""A history or index is dropped when it has not grown for so long."""

LARGEST_FRAME: Final = 32 << 20
"""A larger frame is sent plain, because splitting it would hold up the node."""

Offer = tuple[int, int]


class _Stream:
    """What one side knows of a history. `is_open` is False if no later connection may continue it."""

    def __init__(self, stream_id: int, now: float) -> None:
        self.id, self.size, self.is_open = stream_id, 0, True
        self.seen = 0, now  # the size at the last review, and since when

    def weight(self) -> int:
        """What it counts towards the limit for all streams of its kind."""
        return self.size

    def clear(self) -> None:
        self.size, self.is_open = 0, False


class Index(_Stream):
    """The sender's side."""

    def __init__(self, stream_id: int, now: float) -> None:
        super().__init__(stream_id, now)
        self._offsets: dict[bytes, int] = {}
        self._offered = 0

    def weight(self) -> int:
        return len(self._offsets)

    def clear(self) -> None:
        super().clear()
        self._offsets = {}

    def rewind(self, size: int) -> None:
        """Begin a connection whose receiver has `size` bytes. Its history ends with a whole chunk."""
        while self._offsets and next(reversed(self._offsets.values())) >= size:
            self._offsets.popitem()
        self.size = self._offered = size

    def split(self, data: bytes, compression_level: int) -> bytes:
        """Return the PART frames for an encoded frame, or the frame itself."""
        if not (self.is_open and self.size <= HISTORY_BYTES and MIN_BYTES <= len(data) <= LARGEST_FRAME):
            return data
        if len(body := body_of(data)) > LARGEST_FRAME:
            return data
        return b"".join(encode_frame(part, compression_level) for part in self._parts(body))

    def _parts(self, body: bytes) -> Iterator[Frame]:
        """Adjacent chunks share a part of at most `MAX_BYTES`."""
        new, start, end = b"", 0, 0
        for chunk in chunks(body):
            offset = self._offsets.setdefault(blake2b(chunk, digest_size=15).digest(), self.size)
            is_kept = offset < self._offered
            if new and (is_kept or len(new) + len(chunk) > MAX_BYTES):
                yield [PART, new]
                new = b""
            if start < end and not (is_kept and offset == end and end - start + len(chunk) <= MAX_BYTES):
                yield [PART, start, end - start]
                start = end = 0
            if is_kept:
                start, end = start if end else offset, offset + len(chunk)
            else:
                new += chunk
                self.size += len(chunk)
        yield [PART, new] if new else [PART, start, end - start]
        yield [PART, crc32(body)]


class History(_Stream):
    """The receiver's side. `writer` is the assembler of the latest connection."""

    def __init__(self, folder: Path | None, now: float) -> None:
        super().__init__(secrets.randbits(62), now)
        self.writer: object = None
        self._folder = folder
        self._file: IO[bytes] | None = None

    def clear(self) -> None:
        super().clear()
        if self._file is not None:
            self._file.close()

    def append(self, data: bytes) -> None:
        """Add bytes, or end the history if they do not fit."""
        was_open, self.is_open = self.is_open, False
        if was_open and self.size + len(data) <= HISTORY_BYTES:
            with suppress(OSError):
                if self._file is None:
                    # No `with`: the file stays open as long as the history.
                    self._file = tempfile.TemporaryFile(buffering=0, dir=self._folder)  # noqa: SIM115
                    weakref.finalize(self, self._file.close)
                self.is_open = write_at(self._file.fileno(), data, self.size) == len(data)
        self.size += len(data) if self.is_open else 0

    def read(self, offset: int, length: int) -> bytes | None:
        """Return a range, or None if it is missing."""
        if self._file is not None and 0 <= offset < offset + length <= self.size:
            with suppress(OSError):
                return read_at(self._file.fileno(), length, offset)
        return None


class Assembler:
    """Joins the parts that arrive on one connection."""

    def __init__(self, history: History, resumption: "Resumption") -> None:
        history.writer = self
        self.offer: Offer = history.id, history.size
        self._history, self._resumption = history, resumption
        self._body = bytearray()

    def add(self, part: Frame, limit: int) -> bytes | None:
        """Return the body that a part completes. Raises ProtocolError, also if the body exceeds `limit` bytes."""
        match part[1:]:
            case [bytes(new)] if 0 < len(new) <= MAX_BYTES:
                self._body += new
                if self._history.writer is self and self._history.is_open:
                    self._resumption.make_room(len(new))
                    self._history.append(new)
            case [int(offset), int(length)] if length <= MAX_BYTES and (kept := self._history.read(offset, length)):
                self._body += kept
            case [int(checksum)] if checksum == crc32(self._body):
                body, self._body = bytes(self._body), bytearray()
                return body
            case _:
                self._history.clear()
                raise ProtocolError("a part of a frame does not match the data of the interrupted transfers")
        if len(self._body) > limit:
            raise ProtocolError(f"a frame in parts is larger than the limit of {limit} bytes")
        return None


class Resumption:
    """The histories and indexes of one node. A `channel` names a peer's bulk connection, and `now` is in seconds.

    Args:
        folder: the place of the histories, or None for the system's temporary folder.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self._folder = folder
        self._histories: dict[Hashable, History] = {}  # the oldest first
        self._indexes: dict[Hashable, Index] = {}
        self._incarnations: dict[Hashable, int] = {}
        self._room = 0

    def assembler(self, channel: Hashable, now: float) -> Assembler:
        """Begin to receive on a new connection."""
        history = self._histories.get(channel)
        if history is None or not (history.is_open and history.size):
            _drop(self._histories, channel)
            history = self._histories[channel] = History(self._folder, now)
        return Assembler(history, self)

    def index(self, channel: Hashable, incarnation: int, offer: Offer | None, now: float) -> Index | None:
        """Begin to send on a new connection. Return None if it sends plain frames."""
        is_repeated, self._incarnations[channel] = self._incarnations.get(channel) == incarnation, incarnation
        index = self._indexes.get(channel)
        if offer is None or not is_repeated or (index is not None and index.id != offer[0]):
            _drop(self._indexes, channel)
        if offer is None or not is_repeated:
            return None
        index = self._indexes.setdefault(channel, Index(offer[0], now))
        index.rewind(offer[1])
        return index

    def make_room(self, size: int) -> None:
        """Keep the histories within their limits when `size` bytes are appended."""
        if self._room < size:
            kept, free = sum(one.size for one in self._histories.values()), 0
            with suppress(OSError):
                free = shutil.disk_usage(self._folder or tempfile.gettempdir()).free
            limit = min(TOTAL_BYTES, (kept + free) // DISK_SHARE)
            self._room = min(limit - _shrink(self._histories, limit - size), 64 * MAX_BYTES)
        self._room -= size

    def review(self, now: float) -> None:
        """Apply the limits of time and size. Call this periodically."""
        for streams in (self._histories, self._indexes):
            for channel, stream in list(streams.items()):
                if stream.size != stream.seen[0] or not stream.size:
                    stream.seen = stream.size, now
                elif now > stream.seen[1] + KEPT_S:
                    _drop(streams, channel)
        _shrink(self._indexes, TOTAL_CHUNKS)

    def close(self) -> None:
        """Free the files."""
        _shrink(self._histories, 0)


def _drop(streams: dict[Hashable, History] | dict[Hashable, Index], channel: Hashable) -> None:
    if (stream := streams.pop(channel, None)) is not None:
        stream.clear()


def _shrink(streams: dict[Hashable, History] | dict[Hashable, Index], limit: int) -> int:
    """Drop the oldest streams until the rest weigh at most `limit`, and return their weight."""
    total = sum(one.weight() for one in streams.values())
    for channel, stream in list(streams.items()):
        if total > limit and (stream.weight() or limit < 0):
            total -= stream.weight()
            _drop(streams, channel)
    return total
