"""Decodes the messages of a client, without I/O. Malformed input raises ProtocolError.

Texts stay bytes, because an earlier message of a pipeline may change the client's encoding.
"""

import struct
from typing import Final

from exdbsql.common.binary_values import INT32, read_fields
from exdbsql.common.large_input import COPIES, LARGE_BYTES, STREAM_COPIES, LargeMessage
from exdbsql.schema.errors import Error, ProtocolError

QUERY, PARSE, BIND, DESCRIBE, EXECUTE, CLOSE, FLUSH, SYNC, FUNCTION_CALL, TERMINATE = b"QPBDECHSFX"
COPY_DATA, COPY_DONE, COPY_FAIL, PASSWORD = b"dcfp"
KINDS: Final = frozenset(b"QPBDECHSFXdcf")
RUN: Final = 256
"""The type that stands for the messages with which drivers end a request: Describe of the unnamed portal, which is
optional, its Execute without a row limit, and Sync. The body is that Describe message, or empty."""
INVALID: Final = 257
"""The type that stands for an invalid header. The body is that header, and no message follows."""
DISCARDED: Final = 258
"""The type that stands for a message for which the node had no memory. The body is its real type."""
_EXECUTE_AND_SYNC: Final = b"E\0\0\0\x09\0\0\0\0\0S\0\0\0\4"
CANCEL_REQUEST, SSL_REQUEST, GSS_REQUEST = (1234 << 16 | code for code in (5678, 5679, 5680))
STARTUP_LIMIT: Final = 10_000
DETECTION_BYTES: Final = 5

_read_header: Final = struct.Struct("!BI").unpack_from
_WITH_BODY: Final = KINDS - {FLUSH, SYNC, TERMINATE, COPY_DONE}
_RUNS: Final = {describe + _EXECUTE_AND_SYNC: (RUN, describe, 0) for describe in (b"", b"D\0\0\0\6P\0")}
_LONGEST_RUN: Final = max(map(len, _RUNS))
_PARSING_ERRORS: Final = (ValueError, IndexError, struct.error)


class MalformedMessage(ProtocolError):
    """A message that violates the framing or its own layout."""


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
    """Splits the bytes that follow the login into messages of at most `limit` bytes.

    Attributes:
        large: the large message that is arriving, or None.
        refusal: the error of the last `DISCARDED` message.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._buffer = bytearray()
        self._needed = self._large_kind = 0
        self.large: LargeMessage | None = None
        self.refusal: Error | None = None

    @property
    def is_within_message(self) -> bool:
        """Whether only a part of the last message has arrived."""
        return bool(self._buffer) or self.large is not None

    def feed(self, data: bytes) -> list[tuple[int, bytes, int]]:
        """For each message that `data` completes, return its type, its body, and the type of the next message.

        The last is 0 if nothing of that message has arrived. Only the end of `data` can become a `RUN`.
        """
        if self.large is not None:
            return self._feed_large(self.large, data)
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._needed:
                return []
            data, self._needed = bytes(self._buffer), 0
            self._buffer.clear()
        messages: list[tuple[int, bytes, int]] = []
        at, size = 0, len(data)
        while size - at >= 5:
            kind, length = _read_header(data, at)
            if not (4 <= length <= self._limit and kind in _WITH_BODY) and not (length == 4 and kind in KINDS):
                return [*messages, (INVALID, data[at : at + 5], 0)]
            end = at + 1 + length
            if end == size:
                return [*messages, (kind, data[at + 5 :], 0)]
            if end > size:
                if length > LARGE_BYTES:
                    self.large = LargeMessage(length - 4, STREAM_COPIES if kind == COPY_DATA else COPIES)
                    self._large_kind = kind
                    self.large.add(data[at + 5 :])
                    return messages
                self._needed = 1 + length
                break
            if size - end <= _LONGEST_RUN and (run := _RUNS.get(data[end:])):
                return [*messages, (kind, data[at + 5 : end], RUN), run]
            messages.append((kind, data[at + 5 : end], data[end]))
            at = end
        self._buffer += data[at:]
        return messages

    def _feed_large(self, large: LargeMessage, data: bytes) -> list[tuple[int, bytes, int]]:
        rest, kind = large.add(data), self._large_kind
        if large.missing:
            return []
        self.large, self.refusal = None, large.error
        body = (kind, large.take()) if large.error is None else (DISCARDED, bytes([kind]))
        return [(*body, rest[0] if rest else 0), *self.feed(rest)]

    def refuse(self, header: bytes, following: int) -> None:
        """Raise the error of an `INVALID` message."""
        kind, length = _read_header(header)
        if kind not in KINDS:
            raise MalformedMessage(f"invalid frontend message type {kind}")
        if 4 <= length <= self._limit:
            raise _invalid(kind)
        raise MalformedMessage(f"invalid message length {length}: the limit (max_frame_size) is {self._limit}")


def _invalid(kind: int) -> MalformedMessage:
    return MalformedMessage(f'invalid format of message "{chr(kind)}"')


def text(body: bytes, kind: int = QUERY) -> bytes:
    """The string of a Query or CopyFail."""
    string, terminator, rest = body.partition(b"\0")
    if rest or not terminator:
        raise _invalid(kind)
    return string


def parse(body: bytes) -> tuple[bytes, bytes, tuple[int, ...]]:
    """Statement name, text and type OIDs."""
    try:
        name, sql, rest = body.split(b"\0", 2)
        return name, sql, struct.unpack(f"!2x{rest[0] << 8 | rest[1]}I", rest)
    except _PARSING_ERRORS:
        raise _invalid(PARSE) from None


def bind_layout(rest: bytes, kind: int = BIND) -> tuple[bytes, int, bytes]:
    """Check what follows the two names of a Bind. Return the packed parameter formats, the number of values, and the
    packed result formats."""
    try:
        start = 2 + 2 * (rest[0] << 8 | rest[1])
        values, end = read_fields(rest, start + 2, rest[start] << 8 | rest[start + 1])
        if end + 2 + 2 * (rest[end] << 8 | rest[end + 1]) != len(rest):
            raise ValueError
    except _PARSING_ERRORS:
        raise _invalid(kind) from None
    return rest[2:start], len(values), rest[end + 2 :]


def function_call(body: bytes) -> tuple[int, bytes]:
    """The OID of a FunctionCall, and its arguments and result format in the form that `bind_layout` reads."""
    rest = body[4:-2] + b"\0\1" + body[-2:]
    bind_layout(rest, FUNCTION_CALL)
    return int.from_bytes(body[:4]), rest


def target(body: bytes, kind: int) -> tuple[bool, bytes]:
    """Whether Describe or Close means a portal, and the name."""
    name, terminator, rest = body[1:].partition(b"\0")
    if rest or not terminator or body[0] not in b"SP":
        raise _invalid(kind)
    return body[:1] == b"P", name


def execute(body: bytes) -> tuple[bytes, int]:
    """Portal name and row limit."""
    name, _, rest = body.partition(b"\0")
    if len(rest) != 4:
        raise _invalid(EXECUTE)
    return name, INT32.unpack(rest)[0]


def binary_flags(packed: bytes, count: int, what: str) -> list[bool]:
    """For each of `count` values, whether a format list of Bind selects the binary format."""
    codes = struct.unpack(f"!{len(packed) // 2}H", packed) or (0,)
    if max(codes) > 1:
        raise ProtocolError(f"unsupported format code: {max(codes)}", sqlstate="22023")
    if len(codes) not in (1, count):
        raise ProtocolError(f"bind message has {len(codes)} formats for {count} {what}")
    return [code == 1 for code in codes] * (count // len(codes))
