"""Encodes and validates the messages of the client protocol. This module does no I/O.

A frame is a four-byte big-endian length followed by a msgpack list.

1. The client sends ``["hello", {...}]`` with the magic word and its versions. The server replies ``["welcome", {...}]``
   with the chosen version, or ``["refused", error]`` and closes.
2. A request is ``[request id, operation, argument...]``. Each gets one ``[request id, status, payload, state,
   notices]``, in request order. Status 0 is success and 1 is an error. `state` is "idle", "open" or "failed". If the
   session's state changed, a sixth element holds the non-default settings, or nil if the session cannot be recreated
   elsewhere.

   If the transaction can commit only through the log, "open" is followed by a space and the prefix of its bound commit
   ID (:mod:`exdbsql.replication.commit_ids`). The number of the committing request completes the ID. "idle" is followed
   by the prefix for autocommit statements when that is new. ``execute+`` is an ``execute`` with such an ID. If it would
   commit outside the log, it does nothing and returns status 2; the payload tells whether this holds for all similar
   statements.
3. Two messages bypass the queue and may arrive at any time. ``cancel`` has no reply and makes the named request fail
   with 57014. ``["ping"]`` is answered immediately with ``["alive"]``.
4. A length above the limit closes the connection before the memory is allocated. The limit is small during the
   handshake.
5. The client requests results page by page, so a slow reader does not block other clients. A page may be columnar
   (:mod:`exdbsql.common.pages`). A compact reply is ``[request id, packed shape, rows or count, state]``. It reports a
   successful ``execute`` with few rows, no notices and no change of settings. ``begin`` executes a plain BEGIN, and has
   a reply only if that fails.
6. An error is sent with its class and all fields, and the client raises the same class.

The node caches prepared statements by text, so there is no prepare operation.
:mod:`exdbsql.protocol.login_messages` has the hello, TLS and passwords.
"""

import struct
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from exdbsql.common.large_input import COPIES, LARGE_BYTES, STREAM_COPIES, LargeMessage
from exdbsql.common.result import ColumnInfo, Shape
from exdbsql.schema import errors
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError, ProtocolError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.types import codec

VERSION: Final = 3
LENGTH = struct.Struct(">I")
HANDSHAKE_LIMIT: Final = 64 * 1024
DEFAULT_FRAME_LIMIT: Final = 64 * 1024 * 1024
_HEAD_BYTES: Final = 64
"""So many bytes of a request include its ID and its operation."""
PAGE_ROWS: Final = 2000
"""The rows of a page. The client sends it negated, which asks a node of 0.5.0 for columnar pages and compact replies."""
COMPACT: Final = 0x94
"""The first byte of a compact reply: msgpack's header for four elements, which no other message of a node has."""

PING: Final = ["ping"]
ALIVE: Final = ["alive"]

OK: Final = 0
FAILED: Final = 1
NOT_LOGGED: Final = 2

NAMED: Final = "+"
"""Behind an operation: what it commits has a name that is bound, or is not committed."""

OPERATIONS: Final[dict[str, tuple[type, ...]]] = {
    "execute": (str, object, int),  # text, parameters, rows per page
    "executemany": (str, bytes),  # text, parameter rows as of codec.pack_rows
    "executenamed": (str, list),  # text, parameter mappings
    "next": (int, int),  # result id, rows
    "copyin": (str,),  # text of a COPY FROM STDIN
    "copydata": (object,),  # text, or bytes in the encoding of the statement
    "copyrows": (bytes,),  # rows as of codec.pack_rows
    "copydone": (),
    "copyfail": (str,),  # the reason
    "fail": (),  # a statement that the client has not sent, because of what is wrong with it
    "copyout": (str,),  # text of a COPY TO STDOUT
    "copynext": (),
    "close": (int,),  # result id
    "autocommit": (bool,),
    "begin": (),
    "commit": (),
    "rollback": (),
    "dictionary": (),
    "call": (str, list),  # a cluster operation of the connection, and its arguments
    "cancel": (int,),  # request id
    "bye": (),
}
"""The operations of rule 2, with the types of their arguments."""

COMMITTING: Final = frozenset({"execute", "executemany", "executenamed", "copydone"})
"""Those that commit where each statement is a transaction of its own."""
OPERATIONS.update({operation + NAMED: OPERATIONS[operation] for operation in COMMITTING})


class FrameReader:
    """Cuts a stream of bytes into frames (rules 1 and 4).

    Attributes:
        limit: bytes that one frame may have; raised by the owner when the handshake is over.
        buffer: received bytes that have not been decoded.
        length: the length of the frame that `feed` yielded last.
        large: the large request that is arriving, or None.

    Args:
        has_requests: whether a large frame is a request. It is then not decoded, and `feed` yields its ID, its operation
            and a `LargeMessage`.
    """

    def __init__(self, limit: int = HANDSHAKE_LIMIT, *, has_requests: bool = False) -> None:
        self.limit, self._largest_decoded = limit, LARGE_BYTES if has_requests else inf
        self.large: LargeMessage | None = None
        self._head: list[Any] = []
        self.buffer = bytearray()
        self.length = 0

    def feed(self, data: bytes) -> Iterable[list[Any]]:
        """Add what was received; yields the messages that are complete.

        Raises:
            ProtocolError: a frame that is too long, not msgpack, or not a list. The stream is lost then.
        """
        length = self.length = len(data) - 4
        if 0 < length <= self.limit and LENGTH.unpack_from(data)[0] == length and not (self.buffer or self.large):
            return (decode(data[4:]),)
        return self._split(data)

    def _split(self, data: bytes) -> Iterator[list[Any]]:
        buffer, large = self.buffer, self.large
        if large is not None:
            data = large.add(data)
            if large.missing:
                return
            self.large, self.length = None, large.length
            yield [*self._head, large]
        buffer += data
        while len(buffer) >= 4:
            (length,) = LENGTH.unpack_from(buffer)
            if length > self.limit:
                raise too_long(length, self.limit)
            end = 4 + length
            if len(buffer) < end:
                if length > self._largest_decoded and len(buffer) >= _HEAD_BYTES:
                    self._begin_large(length)
                return
            message, self.length = decode(buffer[4:end]), length
            del buffer[:end]
            yield message

    def _begin_large(self, length: int) -> None:
        start = bytes(self.buffer[4:])
        self._head = codec.first_elements(start[:_HEAD_BYTES], 2)
        self.large = LargeMessage(length, STREAM_COPIES if self._head[1] == "copydata" else COPIES)
        self.large.add(start)
        self.buffer.clear()


def too_long(length: int, limit: int) -> ProtocolError:
    """The error for a received length above the limit."""
    return ProtocolError(f"frame of {length} bytes exceeds the limit of {limit}")


def decode(body: bytes | bytearray, in_steps: bool = False) -> list[Any]:
    """The message in a frame's body. `in_steps` is that of `codec.unpack`.

    Raises:
        ProtocolError: not a msgpack list.
    """
    message = codec.unpack(body, None, True, in_steps)
    if type(message) is not list or not message:
        raise ProtocolError(f"a frame must contain a list, not {type(message).__name__}")
    return message


def encode(message: list[Any], limit: int = DEFAULT_FRAME_LIMIT) -> bytes:
    """A message as a frame.

    Raises:
        OperationalError: the message is longer than the other side takes (54000).
    """
    body = codec.pack_for_client(message)
    if len(body) > limit:
        raise OperationalError(
            f"message of {len(body)} bytes exceeds the limit of {limit}",
            sqlstate="54000",
            hint="send the rows in smaller parts",
        )
    return LENGTH.pack(len(body)) + body


# --- handshake -------------------------------------------------------------------------------------------------------


def welcome(values: dict[str, Any]) -> list[Any]:
    """The server's answer to a hello; `values` has node_id, database, server, limit, names and identity."""
    # A driver of 0.5.0 needs the first two, and a node of 0.5.0 lacks the third.
    abilities = {"columnar": True, "takes_settings": True, "has_postgresql_defaults": True}
    return ["welcome", {"version": VERSION, **abilities, **values}]


def refused(error: Error) -> list[Any]:
    """The server's answer to a hello that it does not take."""
    return ["refused", error_to_wire(error)]


def check_welcome(message: list[Any]) -> dict[str, Any]:
    """Validate the server's reply to the hello and return its fields.

    Raises:
        Error: the server's own, when it refused.
        ProtocolError: not an exdbsql server.
    """
    match message:
        case ["welcome", {"version": int(version), "limit": int()} as values] if version == VERSION:
            return dict(values)
        case ["refused", [*error]]:
            raise error_from_wire(error)
    raise ProtocolError("the reply is not an exdbsql welcome; check that this is the SQL port of a node")


def check_request(message: list[Any]) -> str:
    """Validate a request (rule 2) and return its operation.

    Raises:
        ProtocolError: unknown operation, wrong number or types of arguments.
    """
    if len(message) == 5:  # the most frequent request, without the table
        request_id, operation, sql, _, page_rows = message
        if (
            operation == "execute"
            and type(request_id) is type(page_rows) is int
            and type(sql) is str
            and request_id >= 0
        ):
            return "execute"
    request_id, operation, arguments = message[0], message[1] if len(message) > 1 else None, message[2:]
    if not isinstance(request_id, int) or request_id < 0 or not isinstance(operation, str):
        raise ProtocolError("invalid request")
    expected = OPERATIONS.get(operation)
    if expected is None:
        raise ProtocolError(f"unknown operation {operation!r}")
    if expected and arguments and type(arguments[0]) is LargeMessage:  # Its arguments are checked once it is decoded.
        return operation
    if len(arguments) != len(expected) or not all(map(isinstance, arguments, expected)):
        raise ProtocolError(f"wrong arguments for {operation}")
    return operation


@dataclass(slots=True)
class Reply:
    """A reply (rule 2). `own` holds the optional sixth element."""

    status: int
    payload: Any
    state: str
    notices: list[str]
    own: list[Mapping[str, str] | None]

    @property
    def is_farewell(self) -> bool:
        """Whether the node is shutting down and will close the connection.

        A stopped cluster runtime reports the same SQLSTATE with another class, and the node keeps serving.
        """
        match self.status, self.payload:
            case int(status), ["OperationalError", str(), {"sqlstate": states.ADMIN_SHUTDOWN} as fields]:
                return status == FAILED and not fields.get("is_raised")
        return False

    def value(self) -> Any:
        """The payload.

        Raises:
            Error: the one that the server answered with.
        """
        if self.status == OK:
            return self.payload
        raise error_from_wire(self.payload)


def check_reply(message: list[Any], request_id: int) -> Reply:
    """The reply to `request_id`.

    Raises:
        ProtocolError: not that.
    """
    if 5 <= len(message) <= 6:
        replied, status, payload, state, notices, *own = message
        is_valid = type(status) is int and type(state) is str and type(notices) is list
        if is_valid and replied == request_id and (not own or own[0] is None or type(own[0]) is dict):
            return Reply(status, payload, state, notices, own)
    raise ProtocolError(f"invalid reply to request {request_id}")


# --- errors ----------------------------------------------------------------------------------------------------------

_TEXT_FIELDS = (
    "sqlstate",
    "detail",
    "hint",
    "context",
    "statement",
    "file",
    "table",
    "constraint",
    "schema",
    "column",
    "datatype",
    "internal_query",
    "key",
    "transaction_id",
)
_FIELDS: dict[str, tuple[type, ...]] = {
    **dict.fromkeys(_TEXT_FIELDS, (str,)),
    "retryable": (bool,),
    "is_raised": (bool,),
    "position": (int,),
    "internal_position": (int,),
    "winner": (int,),
}


def _classes(base: type[Error]) -> Iterator[tuple[str, type[Error]]]:
    yield base.__name__, base
    for child in base.__subclasses__():
        if child.__module__ == errors.__name__:
            yield from _classes(child)


_CLASSES = dict(_classes(Error))


def error_to_wire(error: Error) -> list[Any]:
    """Class, message and fields of an error."""
    kind = next(base.__name__ for base in type(error).__mro__ if base.__name__ in _CLASSES)
    fields = {name: value for name in _FIELDS if (value := getattr(error, name, None)) is not None}
    if not error.is_raised:
        del fields["is_raised"]
    return [kind, error.message, fields]


def error_from_wire(value: Any) -> Error:
    """The error that :func:`error_to_wire` described; a class that this version does not know is OperationalError.

    Raises:
        ProtocolError: not an error.
    """
    match value:
        case [str(kind), str(message), dict() as fields]:
            pass
        case _:
            raise ProtocolError("the error in the reply cannot be read")
    cls = _CLASSES.get(kind, OperationalError)
    extra: dict[str, Any] = {"transaction_id": ""} if cls is errors.CommitOutcomeUnknownError else {}
    error = cls(message, **extra)
    for name, types in _FIELDS.items():
        if isinstance(fields.get(name), types):
            setattr(error, name, fields[name])
    return error


# --- results ---------------------------------------------------------------------------------------------------------


def _length_of(shape: Shape) -> int:
    return 16 * len(shape.columns or ())


@text_cache(1024, _length_of)
def shape_to_wire(shape: Shape) -> list[Any]:
    """Kind and columns of a result."""
    return [shape.kind, None if shape.columns is None else columns_to_wire(shape.columns)]


@text_cache(1024, _length_of)
def pack_shape(shape: Shape) -> bytes:
    """The shape of a compact reply."""
    return codec.pack(shape_to_wire(shape))


@text_cache(1024)
def unpack_shape(data: bytes) -> Shape:
    """Inverse of :func:`pack_shape`."""
    return shape_from_wire(codec.unpack(data))


def columns_to_wire(columns: tuple[ColumnInfo, ...]) -> list[Any]:
    """The columns of a result."""
    return [[c.name, c.type_name, c.size, c.precision, c.scale] for c in columns]


def columns_from_wire(value: Any) -> tuple[ColumnInfo, ...]:
    """Inverse of :func:`columns_to_wire`.

    Raises:
        ProtocolError: no columns.
    """
    if not isinstance(value, list):
        raise ProtocolError("the columns of the result cannot be read")
    return tuple(map(_column_from_wire, value))


def shape_from_wire(value: Any) -> Shape:
    """Inverse of :func:`shape_to_wire`.

    Raises:
        ProtocolError: not a shape.
    """
    match value:
        case [str(kind), None]:
            return Shape(kind)
        case [str(kind), [*columns]]:
            return Shape(kind, columns_from_wire(columns))
    raise ProtocolError("the shape of the result cannot be read")


def _column_from_wire(value: Any) -> ColumnInfo:
    match value:
        case [str(name), str(type_name), int() | None as size, int() | None as precision, int() | None as scale]:
            return ColumnInfo(name, type_name, size, precision, scale)
    raise ProtocolError("a column of the result cannot be read")
