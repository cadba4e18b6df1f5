"""The marks by which the commands of :mod:`.state_machine` are recognized without decoding their rows."""

from contextlib import suppress
from typing import Final

import msgpack

from exdbsql.replication.commit_ids import NAME_BYTES
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import codec

TRANSACTION: Final = b"T"
TRANSACTION_HEAD_BYTES: Final = 1 + NAME_BYTES
RESOLVED: Final = "resolved"
RESOLVED_HEAD: Final = b"\x94" + codec.pack(RESOLVED)
NOTIFY: Final = "notify"
NOTIFY_HEAD: Final = b"\x95" + codec.pack(NOTIFY)
RESULT: Final = "result"
RESULT_HEAD: Final = b"\x94" + codec.pack(RESULT)
_KIND_BYTES: Final = 32


def kind_of(command: bytes) -> object:
    """The first element of a command that is a list, or else None."""
    if command.startswith(TRANSACTION):  # nearly always
        return None
    stream = msgpack.Unpacker(max_buffer_size=_KIND_BYTES)
    stream.feed(command[:_KIND_BYTES])
    with suppress(ValueError, msgpack.UnpackException):
        return stream.read_array_header() and stream.unpack()
    return None


def split_write_set(write_set: bytes) -> tuple[slice, dict[int, slice]]:
    """Find the head in the result of `WriteSet.to_bytes`, and the changes of each table. Raises ProtocolError."""
    stream, tables = msgpack.Unpacker(max_buffer_size=len(write_set)), {}
    try:
        stream.feed(write_set)
        stream.read_array_header()
        start = stream.tell()
        stream.skip()
        head = slice(start, stream.tell())
        for _ in range(stream.read_array_header()):
            start, fields = stream.tell(), stream.read_array_header()
            table_id = int(stream.unpack())
            for _ in range(fields - 1):
                stream.skip()
            tables[table_id] = slice(start, stream.tell())
    except (TypeError, ValueError, OverflowError, msgpack.UnpackException) as problem:
        raise ProtocolError(f"invalid write set: {problem}") from problem
    return head, tables
