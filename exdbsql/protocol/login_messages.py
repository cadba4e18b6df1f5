"""The hello, and the messages between it and the welcome. This module does no I/O.

1. If the hello has ``"tls": true``, a server with a certificate replies ``["starttls"]``. The TLS handshake follows, and
   the client sends another hello. A client that requires TLS omits the user, database and settings from the first.
2. The hello lists the client's ``"mechanisms"``, which a server of 0.5.0 requires. ``"has_password"`` tells whether the
   client can use them. A server that wants a password replies ``["authenticate", mechanism]``. The four SCRAM messages
   follow as ``["sasl", text]``.
3. The server applies the hello's ``"settings"``, a map of names to text, and ends with a welcome. It may refuse at any
   step.
4. Each side refuses a release before 0.5.0, although that has the same protocol version.
"""

import re
from typing import Any, Final

import msgpack

from exdbsql.auth.scram import MECHANISM
from exdbsql.protocol import messages
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError, ProtocolError

MAGIC: Final = "exdbsql"
START_TLS: Final = ["starttls"]
AUTHENTICATE: Final = ["authenticate", MECHANISM]
_MAX_ELEMENTS: Final = 64
_VALUE_FORMS: Final = 3
"""The hello's ``"records"``: the revision of the forms of values that the client reads. Release 0.5.0 introduced it."""


def hello(
    client: str,
    database: str | None,
    user: str | None,
    *,
    tls: bool = False,
    has_password: bool = False,
    settings: dict[str, str] | None = None,
) -> list[Any]:
    """The client's first message."""
    protocol = {"magic": MAGIC, "versions": [messages.VERSION], "records": _VALUE_FORMS, "mechanisms": [MECHANISM]}
    login = {"client": client, "database": database, "user": user, "tls": tls, "has_password": has_password}
    return ["hello", {**protocol, **login, "settings": settings or {}}]


def check_hello(message: list[Any]) -> dict[str, Any]:
    """Validate a hello, including the types of its optional fields, and return the fields.

    Raises:
        ProtocolError: the message is no valid hello, or the client lacks this version of the protocol.
        OperationalError: the client is older than 0.5.0 (08001).
    """
    match message:
        case ["hello", {"magic": str(magic), "versions": [*versions]} as fields] if magic == MAGIC:
            pass
        case _:
            raise ProtocolError("the first message is not an exdbsql hello; the client may be using another protocol")
    if not all(isinstance(version, int) for version in versions):
        raise ProtocolError('invalid field "versions" in the hello')
    if messages.VERSION not in versions:
        raise ProtocolError(
            f"this node supports version {messages.VERSION} of the SQL protocol, but the client supports {versions}"
        )
    for name, kind in (("user", str), ("database", str), ("tls", bool), ("records", int), ("has_password", bool)):
        if fields.get(name) is not None and not isinstance(fields[name], kind):
            raise ProtocolError(f'invalid field "{name}" in the hello')
    settings = fields.get("settings", {})
    if not isinstance(settings, dict) or not all(isinstance(text, str) for item in settings.items() for text in item):
        raise ProtocolError('invalid field "settings" in the hello')
    if (fields.get("records") or 0) < _VALUE_FORMS:
        raise OperationalError(
            "this node needs a driver or shell of exdbsql 0.5.0 or later",
            sqlstate=states.CANNOT_CONNECT,
            hint="Upgrade exdbsql on the client.",
        )
    return dict(fields)


def check_release(welcome: dict[str, Any], address: object) -> None:
    """Raise OperationalError (08001) if the node at `address` is older than 0.5.0."""
    # Before 0.3.0, which added "takes_settings", a node reports the installed version instead of the running one.
    if "takes_settings" not in welcome or re.match(r"0\.[34]\.", str(welcome.get("server"))):
        raise OperationalError(
            f"the node at {address} is older than exdbsql 0.5.0, which this client needs",
            sqlstate=states.CANNOT_CONNECT,
            hint="Upgrade the node. Until then, use the driver and the exdbsql command of its release.",
        )


def sasl(text: str) -> list[Any]:
    """A SCRAM message."""
    return ["sasl", text]


def check_sasl(message: list[Any]) -> str:
    """Return the text of a SCRAM message. Raises ProtocolError."""
    match message:
        case ["sasl", str(text)]:
            return text
    raise ProtocolError("expected a SCRAM message")


def take_message(buffer: bytearray) -> list[Any] | None:
    """Remove the first frame from `buffer` and return its message, or return None if the frame is incomplete.

    SQL values are not decoded, so a client cannot reach their parsers before it has logged in.

    Raises:
        ProtocolError: the frame is too long or invalid.
    """
    start = messages.LENGTH.size
    if len(buffer) < start:
        return None
    (length,) = messages.LENGTH.unpack_from(buffer)
    if length > messages.HANDSHAKE_LIMIT:
        raise messages.too_long(length, messages.HANDSHAKE_LIMIT)
    if len(buffer) < start + length:
        return None
    body = bytes(buffer[start : start + length])
    del buffer[: start + length]
    try:
        message = msgpack.unpackb(
            body, max_array_len=_MAX_ELEMENTS, max_map_len=_MAX_ELEMENTS, max_ext_len=0, unicode_errors="surrogatepass"
        )
    except (ValueError, RecursionError) as error:
        raise ProtocolError(f"cannot unpack {length} bytes: {str(error) or type(error).__name__}") from error
    if not isinstance(message, list):
        raise ProtocolError(f"a frame must contain a list, not {type(message).__name__}")
    return message
