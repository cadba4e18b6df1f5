"""The messages between hello and welcome. This module does no I/O.

They extend protocol 3. A server sends them only to a client whose hello has the matching field, and a server that does
not know the fields ignores them.

1. If the hello has ``"tls": true``, a server with a certificate replies ``["starttls"]``. The TLS handshake follows, and
   the client sends another hello. A client that requires TLS omits the user, database and settings from the first.
2. The hello lists the client's ``"mechanisms"``, and ``"has_password"`` tells whether it can use them. A server that
   wants a password replies ``["authenticate", mechanism]``. The four SCRAM messages follow as ``["sasl", text]``.
3. The server ends with a welcome. It may refuse at any step. If the welcome has ``"takes_settings"``, the server has
   applied the hello's ``"settings"``, a map of names to text.
"""

from typing import Any, Final

import msgpack

from exdbsql.auth.scram import MECHANISM
from exdbsql.protocol import messages
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import ALL_FORMS

START_TLS: Final = ["starttls"]
AUTHENTICATE: Final = ["authenticate", MECHANISM]
_MAX_ELEMENTS: Final = 64


def hello(
    client: str,
    database: str | None,
    user: str | None,
    *,
    tls: bool,
    has_password: bool,
    settings: dict[str, str] | None = None,
) -> list[Any]:
    """The hello of a client that supports these messages. ``records`` tells which forms of values it reads."""
    kind, fields = messages.hello(client, database, user)
    if settings:
        fields["settings"] = settings
    return [kind, {**fields, "tls": tls, "mechanisms": [MECHANISM], "has_password": has_password, "records": ALL_FORMS}]


def check_hello(message: list[Any]) -> dict[str, Any]:
    """Validate a hello, including the types of its optional fields, and return the fields. Raises ProtocolError."""
    match message:
        case ["hello", {"versions": [*versions]}] if not all(isinstance(version, int) for version in versions):
            raise ProtocolError('invalid field "versions" in the hello')
    fields = messages.check_hello(message)
    for name, kind in (("user", str), ("database", str), ("tls", bool), ("mechanisms", list), ("has_password", bool)):
        if fields.get(name) is not None and not isinstance(fields[name], kind):
            raise ProtocolError(f'invalid field "{name}" in the hello')
    settings = fields.get("settings", {})
    if not isinstance(settings, dict) or not all(isinstance(text, str) for item in settings.items() for text in item):
        raise ProtocolError('invalid field "settings" in the hello')
    return fields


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
