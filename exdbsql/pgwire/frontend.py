"""Decodes the messages of a client, without I/O. Malformed input raises ProtocolError.

Texts stay bytes, because an earlier message of a pipeline may change the client's encoding.
"""

import struct
from collections.abc import Callable, Iterator
from typing import Any, Final

from exdbsql.common.binary_values import INT32, read_fields
from exdbsql.schema.errors import ProtocolError

Message = tuple[Any, ...]
"""The type byte, followed by the fields."""

QUERY, PARSE, BIND, DESCRIBE, EXECUTE, CLOSE, FLUSH, SYNC, FUNCTION_CALL, TERMINATE = b"QPBDECHSFX"
COPY_DATA, COPY_DONE, COPY_FAIL, PASSWORD = b"dcfp"
CANCEL_REQUEST, SSL_REQUEST, GSS_REQUEST = (1234 << 16 | code for code in (5678, 5679, 5680))
STARTUP_LIMIT: Final = 10_000
DETECTION_BYTES: Final = 5

_HEADER: Final = struct.Struct("!BI")


def is_startup(start: bytes | bytearray) -> bool:
    """Whether a connection begins with a length and a protocol version. A native frame has a msgpack array there."""
    return len(start) >= DETECTION_BYTES and start[0] == start[1] == 0 and start[4] in (0, SSL_REQUEST >> 24)


def take_login_message(buffer: bytearray, *, is_password: bool) -> bytes | None:
    """Remove a startup packet or a password message, and return its body. Return None if it is incomplete."""
    start = int(is_password)
    if len(buffer) < start + 4:
        return None
    if is_password and buffer[0] != PASSWORD:
        raise ProtocolError(f"expected SASL response, got message type {buffer[0]}")
    (length,) = INT32.unpack_from(buffer, start)
    if not 8 <= length <= STARTUP_LIMIT:
        raise ProtocolError(f"invalid length of {'SASL response' if is_password else 'startup packet'}: {length}")
    if len(buffer) < start + length:
        return None
    body = bytes(buffer[start + 4 : start + length])
    del buffer[: start + length]
    return body


def startup_parameters(data: bytes) -> dict[str, str]:
    """The names and values that follow the protocol version."""
    parts = data.decode(errors="replace").split("\0")
    if len(parts) % 2 or parts[-2:] != ["", ""]:
        raise ProtocolError("invalid startup packet layout: expected terminator as last byte")
    return dict(zip(parts[:-2:2], parts[1:-2:2], strict=True))


def sasl_initial_response(body: bytes) -> tuple[str, str]:
    """The mechanism and the client's first message."""
    mechanism, _, rest = body.partition(b"\0")
    if rest[:4] != INT32.pack(len(rest) - 4):
        raise ProtocolError("invalid length of SASL initial response")
    return mechanism.decode(errors="replace"), rest[4:].decode(errors="replace")


class MessageReader:
    """Splits the bytes that follow the login into messages of at most `limit` bytes."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._buffer = bytearray()
        self._needed = 0

    def feed(self, data: bytes) -> Iterator[Message]:
        """Yield the messages that `data` completes."""
        buffer = self._buffer
        if buffer:
            buffer += data
            if len(buffer) < self._needed:
                return
            data, self._needed = bytes(buffer), 0
            buffer.clear()
        at, size = 0, len(data)
        while size - at >= 5:
            kind, length = _HEADER.unpack_from(data, at)
            decode = _DECODERS.get(kind)
            if decode is None:
                raise ProtocolError(f"invalid frontend message type {kind}")
            if not 4 <= length <= self._limit:
                raise ProtocolError(f"invalid message length {length}: the limit (max_frame_size) is {self._limit}")
            end = at + 1 + length
            if end > size:
                self._needed = 1 + length
                break
            try:
                message = decode(kind, data[at + 5 : end])
            except (ValueError, IndexError, struct.error):
                raise ProtocolError(f'invalid format of message "{chr(kind)}"') from None
            yield message
            at = end
        if at < size:
            buffer += data[at:]


def _empty(kind: int, body: bytes) -> Message:
    if body:
        raise ValueError
    return (kind,)


def _opaque(kind: int, body: bytes) -> Message:
    return kind, body


def _text(kind: int, body: bytes) -> Message:
    if body.index(0) != len(body) - 1:
        raise ValueError
    return kind, body[:-1]


def _parse(kind: int, body: bytes) -> Message:
    """Statement name, text and type OIDs."""
    name, sql, rest = body.split(b"\0", 2)
    return kind, name, sql, struct.unpack(f"!2x{rest[0] << 8 | rest[1]}I", rest)


def _bind(kind: int, body: bytes) -> Message:
    """Portal name, statement name, parameter formats, values and result formats. The format lists stay packed."""
    portal, statement, rest = body.split(b"\0", 2)
    start = 2 + 2 * (rest[0] << 8 | rest[1])
    values, end = read_fields(rest, start + 2, rest[start] << 8 | rest[start + 1])
    if end + 2 + 2 * (rest[end] << 8 | rest[end + 1]) != len(rest):
        raise ValueError
    return kind, portal, statement, rest[2:start], values, rest[end + 2 :]


def _target(kind: int, body: bytes) -> Message:
    """Whether a portal is meant, and the name."""
    if body[0] not in b"SP" or body.index(0) != len(body) - 1:
        raise ValueError
    return kind, body[:1] == b"P", body[1:-1]


def _execute(kind: int, body: bytes) -> Message:
    """Portal name and row limit."""
    name, rest = body.split(b"\0", 1)
    return kind, name, INT32.unpack(rest)[0]


_DECODERS: Final[dict[int, Callable[[int, bytes], Message]]] = {
    PARSE: _parse,
    BIND: _bind,
    EXECUTE: _execute,
    **dict.fromkeys((QUERY, COPY_FAIL), _text),
    **dict.fromkeys((DESCRIBE, CLOSE), _target),
    **dict.fromkeys((COPY_DATA, FUNCTION_CALL), _opaque),
    **dict.fromkeys((FLUSH, SYNC, TERMINATE, COPY_DONE), _empty),
}


def binary_flags(packed: bytes, count: int, what: str) -> list[bool]:
    """For each of `count` values, whether a format list of Bind selects the binary format."""
    codes = struct.unpack(f"!{len(packed) // 2}H", packed) or (0,)
    if max(codes) > 1:
        raise ProtocolError(f"unsupported format code: {max(codes)}", sqlstate="22023")
    if len(codes) not in (1, count):
        raise ProtocolError(f"bind message has {len(codes)} formats for {count} {what}")
    return [code == 1 for code in codes] * (count // len(codes))
