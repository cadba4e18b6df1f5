"""Encodes the messages of the server, without I/O. Rows are in :mod:`.results`."""

import struct
from collections.abc import Mapping, Sequence
from typing import Final

from exdbsql.common.binary_values import INT32
from exdbsql.common.notifications import Notification
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.notices import Notice

AUTHENTICATED, SASL, SASL_CONTINUE, SASL_FINAL = 0, 10, 11, 12


def message(kind: bytes, body: bytes = b"") -> bytes:
    """Add the type and the length to a body."""
    return kind + INT32.pack(len(body) + 4) + body


def messages(kind: bytes, bodies: list[bytes]) -> bytes:
    """Like `message`, for several bodies."""
    lengths, parts = list(map(len, bodies)), bodies * 2
    headers = {length: kind + INT32.pack(length + 4) for length in set(lengths)}
    parts[::2], parts[1::2] = map(headers.__getitem__, lengths), bodies
    return b"".join(parts)


PARSE_COMPLETE: Final = message(b"1")
BIND_COMPLETE: Final = message(b"2")
CLOSE_COMPLETE: Final = message(b"3")
NO_DATA: Final = message(b"n")
EMPTY_QUERY: Final = message(b"I")
PORTAL_SUSPENDED: Final = message(b"s")
COPY_DONE: Final = message(b"c")
READY_IDLE, READY_OPEN, READY_FAILED = (message(b"Z", code) for code in (b"I", b"T", b"E"))


class ResultTypeChanged(NotSupportedError):
    """DDL has changed the columns of a prepared statement. Drivers recognize the routine and prepare it again."""

    routine = "RevalidateCachedQuery"

    def __init__(self) -> None:
        super().__init__("cached plan must not change result type")


def string(text: str, encoding: str = "utf-8") -> bytes:
    """A zero-terminated string. Characters that cannot be sent are replaced."""
    return text.replace("\0", "?").encode(encoding, "replace") + b"\0"


def authentication(code: int, data: str = "") -> bytes:
    """One of the Authentication messages."""
    return message(b"R", INT32.pack(code) + data.encode())


def negotiate_version(unknown_options: Sequence[str]) -> bytes:
    """NegotiateProtocolVersion, for version 3.0."""
    return message(b"v", struct.pack("!ii", 3 << 16, len(unknown_options)) + b"".join(map(string, unknown_options)))


def parameter_status(name: str, value: str, encoding: str) -> bytes:
    """ParameterStatus."""
    return message(b"S", string(name) + string(value, encoding))


def parameter_description(oids: Sequence[int]) -> bytes:
    """ParameterDescription."""
    return message(b"t", struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def command_complete(tag: str) -> bytes:
    """CommandComplete."""
    return b"C%b%b\0" % (INT32.pack(len(tag) + 5), tag.encode("ascii", "replace"))


def notification(sent: Notification, encoding: str) -> bytes:
    """NotificationResponse."""
    return message(b"A", INT32.pack(sent.pid) + string(sent.channel, encoding) + string(sent.payload, encoding))


def copy_response(columns: int, *, is_from: bool, is_binary: bool) -> bytes:
    """CopyInResponse or CopyOutResponse."""
    return message(b"G" if is_from else b"H", struct.pack(f"!BH{columns}H", is_binary, columns, *[is_binary] * columns))


_NOTICE_FIELDS: Final = {
    "detail": "D",
    "hint": "H",
    "context": "W",
    "schema": "s",
    "table": "t",
    "column": "c",
    "datatype": "d",
    "constraint": "n",
}


def error_response(error: Error, severity: str = "ERROR", encoding: str = "utf-8") -> bytes:
    """ErrorResponse."""
    _, schema, table = split_name(error.table or "")
    fields = {
        "C": error.sqlstate,
        "M": error.message,
        "D": error.detail,
        "H": error.hint,
        "P": None if error.position is None else str(error.position + 1),
        "p": None if error.internal_position is None else str(error.internal_position + 1),
        "q": error.internal_query,
        "W": error.context,
        "s": error.schema or (None if error.is_raised else table and schema),
        "t": table,
        "c": error.column,
        "d": error.datatype,
        "n": bare_name(error.constraint or ""),
        "R": getattr(error, "routine", None),
    }
    return _report(b"E", severity, fields, encoding)


def notice_response(notice: Notice, encoding: str) -> bytes:
    """NoticeResponse for a session's notice, which may begin with its severity."""
    fields = {"C": notice.sqlstate, "M": notice.removeprefix(f"{notice.severity}: ")}
    fields |= {code: notice.fields[name] for name, code in _NOTICE_FIELDS.items() if name in notice.fields}
    return _report(b"N", notice.severity, fields, encoding)


def _report(kind: bytes, severity: str, fields: Mapping[str, str | None], encoding: str) -> bytes:
    fields = {"S": severity, "V": severity, **fields}
    parts = [string(code + (text or ""), encoding) for code, text in fields.items() if text or code == "M"]
    return message(kind, b"".join(parts) + b"\0")
