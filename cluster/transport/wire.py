"""Encodes and decodes frames as length-prefixed msgpack. It performs no I/O; frames.py defines the kinds.

1. A frame is a four-byte big-endian header and a body. The top bit marks a zlib-compressed body. The other 31 bits are
   the body's length in bytes.
2. The length is checked before the body is buffered. The limit is small during the handshake (:data:`HANDSHAKE_LIMIT`),
   so an unknown client cannot force a large allocation.
3. The same limit applies to a decompressed body.
4. A body is one msgpack array that starts with the frame's kind, a small integer. Timestamps, extension types and
   nesting beyond msgpack's limit are invalid.
5. Invalid data raises :class:`ProtocolError`. The reader is then unusable, and its owner closes the connection.
"""

import zlib
from collections.abc import Callable, Sized
from typing import Any, Final

import msgpack

from exdbsql.cluster.transport.frames import PART
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.memory.packers import Packers

HANDSHAKE_LIMIT: Final = 4 * 1024 * 1024
"""Bytes of the largest frame before the peer is known; a hello carries the dictionary's text."""

FRAME_LIMIT: Final = 256 * 1024 * 1024
"""Bytes of the largest frame between nodes that know each other."""

SITE_FRAME_LIMIT: Final = 16 * 1024 * 1024
"""The same from a confined site, on its connection for exchanges."""

SITE_MESSAGE_LIMIT: Final = 256 * 1024
"""The same on its other connections."""

SITE_VALUES: Final = 2_000_000
"""The most values in the frames that one slice of its data completes. A list or a map counts as 8 more."""

SITE_DECODED_BYTES: Final = 4 * SITE_FRAME_LIMIT
"""The most work of decoding that the parts in such a slice may cause."""

PART_COST: Final = 8 * 1024
"""The bytes that each PART frame adds to the work of decoding."""

COMPRESS_FROM: Final = 512
"""Bodies below so many bytes are never compressed: it would cost more than it saves."""

_COMPRESSED: Final = 0x8000_0000
_TLS: Final = (0x16_03_01, 0x16_03_03, 0x15_03_01, 0x15_03_03)
"""What a handshake or an alert of TLS begins with: as the length of a frame, above every limit."""
_packers: Final = Packers()
_unpack: Final = msgpack.unpackb

Frame = list[Any]


def encode_frame(frame: Frame, compression_level: int = 0) -> bytes:
    """The bytes of one frame.

    Raises:
        ProtocolError: the frame is larger than :data:`FRAME_LIMIT`.
    """
    body = _packers.pack(frame)
    if len(body) > FRAME_LIMIT:
        raise ProtocolError(f"a frame of {len(body)} bytes is larger than the limit of {FRAME_LIMIT}")
    if compression_level and len(body) >= COMPRESS_FROM:
        small = zlib.compress(body, compression_level)
        if len(small) < len(body):
            return (len(small) | _COMPRESSED).to_bytes(4, "big") + small
    return len(body).to_bytes(4, "big") + body


def body_of(data: bytes) -> bytes:
    """The uncompressed body of an encoded frame."""
    return zlib.decompress(data[4:]) if data[0] << 24 & _COMPRESSED else data[4:]


class FrameReader:
    """Cuts a stream of bytes into frames; feed it whatever arrives.

    Attributes:
        assemble: `Assembler.add` of resumption.py, if the connection accepts PART frames.
    """

    __slots__ = ("_buffer", "_needed", "assemble", "limit")

    def __init__(self, limit: int = HANDSHAKE_LIMIT) -> None:
        self.limit = limit
        self.assemble: Callable[[Frame, int], bytes | Frame | None] | None = None
        self._buffer = bytearray()
        self._needed = 4  # bytes in the buffer before it is worth looking at again

    def feed(self, data: bytes) -> list[Frame]:
        """The frames that `data` completes, in order.

        Raises:
            ProtocolError: the stream is garbage; nothing more may be fed.
        """
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._needed:
                return []
            data = bytes(self._buffer)
            self._buffer.clear()
        frames: list[Frame] = []
        start, end, self._needed = 0, len(data), 4
        while end - start >= 4:
            word = data[start] << 24 | data[start + 1] << 16 | data[start + 2] << 8 | data[start + 3]
            length = word & ~_COMPRESSED
            if length > self.limit:
                if word >> 8 in _TLS:
                    raise ProtocolError(
                        "the peer uses TLS, but this node does not: set ssl_params on all nodes or on none"
                    )
                raise ProtocolError(f"a frame of {length} bytes is larger than the limit of {self.limit}")
            stop = start + 4 + length
            if stop > end:
                self._needed = stop - start
                break
            frame = self._decode(data[start + 4 : stop], bool(word & _COMPRESSED))
            if frame[0] != PART or self.assemble is None:
                frames.append(frame)
            elif (body := self._take_part(frame)) is not None:
                frames.append(self._decode(body, False) if isinstance(body, bytes) else body)
            start = stop
        if start < end:
            self._buffer += data[start:]
        return frames

    def decode(self, body: bytes) -> Frame:
        """Return the frame of a body that was read from a history (resumption.py)."""
        return self._decode(body, False)

    @property
    def pending(self) -> int:
        """Bytes of a frame that has begun and not ended."""
        return len(self._buffer)

    def _take_part(self, part: Frame) -> bytes | Frame | None:
        assert self.assemble is not None
        return self.assemble(part, self.limit)

    def _decode(self, body: bytes, compressed: bool) -> Frame:
        if compressed:
            body = _inflate(body, self.limit)
        try:
            frame = self._unpack(body)
        except (ValueError, TypeError, RecursionError, msgpack.UnpackException) as error:
            raise ProtocolError(f"a frame is not msgpack: {error}") from None
        if type(frame) is not list or not frame or type(frame[0]) is not int:
            raise ProtocolError("a frame must be an array that begins with its kind")
        return frame

    def _unpack(self, body: bytes) -> Any:
        return _unpack(body, strict_map_key=False, ext_hook=_refuse_extension)


class SiteReader(FrameReader):
    """Also bounds the work of decoding, because a few compressed bytes can hold millions of lists.

    Attributes:
        cost: the bytes that the last `feed` has decoded, 8 for each value, and `PART_COST` for each part.
    """

    __slots__ = ("_values", "cost")

    def feed(self, data: bytes) -> list[Frame]:
        self.cost = self._values = 0
        return super().feed(data)

    def decode(self, body: bytes) -> Frame:
        self.cost = self._values = 0
        return super().decode(body)

    def _take_part(self, part: Frame) -> bytes | Frame | None:
        self.cost += PART_COST
        if self.cost > SITE_DECODED_BYTES:
            raise ProtocolError(f"a confined site has sent more than {SITE_DECODED_BYTES >> 20} MB at once")
        return super()._take_part(part)

    def _unpack(self, body: bytes) -> Any:
        self.cost += len(body)
        hooks = {"list_hook": self._count, "object_hook": self._count, "ext_hook": _refuse_extension}
        return _unpack(body, strict_map_key=False, max_array_len=SITE_VALUES, max_map_len=SITE_VALUES // 2, **hooks)

    def _count(self, container: Sized) -> Sized:
        values = 8 + len(container)
        self._values += values
        self.cost += 8 * values
        if self._values > SITE_VALUES:
            raise ProtocolError(f"a confined site has sent more than {SITE_VALUES} values at once")
        return container


def _inflate(body: bytes, limit: int) -> bytes:
    stream = zlib.decompressobj()
    try:
        plain = stream.decompress(body, limit)
    except zlib.error as error:
        raise ProtocolError(f"a compressed frame is corrupt: {error}") from None
    if not stream.eof or stream.unused_data:
        raise ProtocolError(f"a compressed frame is truncated or larger than the limit of {limit} bytes")
    return plain


def _refuse_extension(code: int, data: bytes) -> object:
    raise ProtocolError(f"a frame contains unsupported extension type {code}")
