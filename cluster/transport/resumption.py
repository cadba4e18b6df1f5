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
6. One thread makes all calls on the files, in order. A frame with kept ranges waits for that thread, and so do the later
   frames of its connection. A slow disk delays no other frames. Frames that still wait at a close are lost.
"""

import secrets
import shutil
import tempfile
import weakref
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import IO, Final, NamedTuple
from zlib import crc32

from exdbsql.cluster.transport.chunks import MAX_BYTES, MIN_BYTES, chunks
from exdbsql.cluster.transport.frames import PART
from exdbsql.cluster.transport.wire import Frame, body_of, encode_frame
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.files.file_offsets import read_at, write_at
from exdbsql.schema.threads.workers import Work

HISTORY_BYTES: Final = 256 << 20
"""A history ends at this size. The next connection begins another."""

TOTAL_BYTES: Final = 1 << 30
DISK_SHARE: Final = 8
"""All histories of a node have at most that size, and this fraction of its free disk space. The oldest ones go first."""

UNWRITTEN_BYTES: Final = 16 << 20
"""If the disk lags by more, the histories that wait for it end."""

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


class _Disk:
    """The folder of the histories. `submit` hands work to the thread, which also measures the `free` bytes."""

    def __init__(self, folder: Path | None, submit: Callable[[Work], object]) -> None:
        self.folder, self.submit = folder, submit
        self.free: int | None = None


class History(_Stream):
    """The receiver's side. `writer` is the assembler of the latest connection, and the file has `written` bytes."""

    def __init__(self, disk: _Disk, now: float) -> None:
        super().__init__(secrets.randbits(62), now)
        self.writer: object = None
        self.disk, self.written = disk, 0
        self._unwritten: deque[bytes] = deque()
        self._file: IO[bytes] | None = None

    def clear(self) -> None:
        if self.size:
            self._unwritten.clear()
            self.disk.submit(self._close)
        super().clear()

    def append(self, data: bytes) -> None:
        """Add bytes, or end the history if they do not fit."""
        if self.size + len(data) > HISTORY_BYTES:
            self.is_open = False
        if self.is_open:
            self.size += len(data)
            self._unwritten.append(data)
            if len(self._unwritten) == 1:
                self.disk.submit(self._write)

    def _write(self) -> None:
        parts = []
        with suppress(IndexError):
            while True:
                parts.append(self._unwritten.popleft())
        try:
            if self._file is None:
                # No `with`: the file stays open as long as the history.
                self._file = tempfile.TemporaryFile(buffering=0, dir=self.disk.folder)  # noqa: SIM115
                weakref.finalize(self, self._file.close)
            count = write_at(self._file.fileno(), data := b"".join(parts), self.written)
            self.written += count
            if count < len(data):
                self.is_open = False
            self.disk.free = shutil.disk_usage(self.disk.folder or tempfile.gettempdir()).free
        except OSError:
            self.is_open = False

    def _close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()

    def read(self, kept: range) -> bytes:
        """In the disk's thread, return as much of a range as the file has."""
        if self._file is not None:
            with suppress(OSError):
                return read_at(self._file.fileno(), len(kept), kept.start)
        return b""


class PartedFrame(NamedTuple):
    """The parts of a whole frame. A range stands for bytes of the history."""

    history: History
    parts: list[bytes | range]
    checksum: int

    def read(self) -> bytes:
        """Join the parts. If there are ranges, call this in the disk's thread."""
        return b"".join(one if isinstance(one, bytes) else self.history.read(one) for one in self.parts)

    def checked(self, body: bytes) -> bytes:
        """Return the result of `read`, or drop the history and raise ProtocolError."""
        if not body or crc32(body) != self.checksum:
            raise _mismatch(self.history)
        return body


def _mismatch(history: History) -> ProtocolError:
    history.clear()
    return ProtocolError(
        "a part of a frame does not match the data of the interrupted transfers, or they are unreadable"
    )


class Assembler:
    """Collects the parts that arrive on one connection."""

    def __init__(self, history: History, resumption: Resumption) -> None:
        history.writer = self
        self.offer: Offer = history.id, history.size
        self._history, self._resumption = history, resumption
        self._parts: list[bytes | range] = []
        self._size = 0

    def add(self, part: Frame, limit: int) -> bytes | Frame | None:
        """Return the body that a part completes, or ``[PART, PartedFrame]`` if that needs the disk.

        Raises ProtocolError, also if the body exceeds `limit` bytes.
        """
        history = self._history
        match part[1:]:
            case [bytes(new)] if 0 < len(new) <= MAX_BYTES:
                self._parts.append(new)
                if history.writer is self and history.is_open:
                    self._resumption.make_room(len(new))
                    history.append(new)
            case [int(offset), int(length)] if 0 < length <= MAX_BYTES and 0 <= offset <= history.size - length:
                self._parts.append(range(offset, offset + length))
            case [int(checksum)]:
                whole, self._parts, self._size = PartedFrame(history, self._parts, checksum), [], 0
                return [PART, whole] if range in map(type, whole.parts) else whole.checked(whole.read())
            case _:
                raise _mismatch(history)
        self._size += len(self._parts[-1])
        if self._size > limit or len(self._parts) > limit // MIN_BYTES + 2:
            raise ProtocolError(f"a frame in parts is larger than the limit of {limit} bytes")
        return None


class Resumption:
    """The histories and indexes of one node. A `channel` names a peer's bulk connection, and `now` is in seconds.

    Args:
        folder: the place of the histories, or None for the system's temporary folder.
        submit: has the thread of rule 6 do some work. By default, the caller does it.
    """

    def __init__(self, folder: Path | None = None, submit: Callable[[Work], object] = lambda work: work()) -> None:
        self._disk = _Disk(folder, submit)
        self._histories: dict[Hashable, History] = {}  # the oldest first
        self._indexes: dict[Hashable, Index] = {}
        self._incarnations: dict[Hashable, int] = {}
        self._room = 0

    def assembler(self, channel: Hashable, now: float) -> Assembler:
        """Begin to receive on a new connection."""
        history = self._histories.get(channel)
        if history is None or not (history.is_open and history.size):
            _drop(self._histories, channel)
            history = self._histories[channel] = History(self._disk, now)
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
            histories, free = self._histories.values(), self._disk.free
            lagging = [one for one in histories if one.size > one.written]
            if sum(one.size - one.written for one in lagging) > UNWRITTEN_BYTES:
                for one in lagging:
                    one.is_open = False
            if free is None:  # The first write measures it.
                return
            limit = min(TOTAL_BYTES, (sum(one.written for one in histories) + free) // DISK_SHARE)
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
        self._disk.free = None  # A full disk gets no writes, which would measure it.

    def close(self) -> None:
        """Free the files."""
        _shrink(self._histories, -1)  # This also ends the empty ones.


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
