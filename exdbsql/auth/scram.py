"""Both sides of SCRAM-SHA-256 (RFC 7677), as PostgreSQL uses it. scramp does the cryptography.

PostgreSQL differs from the RFC in two ways. The user name in the messages is ignored and may be empty. A password that
SASLprep rejects is used as it is.

scramp is imported on first use, because its import is slow and most processes never need it.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from exdbsql.schema.base.passwords import normalize_password
from exdbsql.schema.errors import ProtocolError

MECHANISM: Final = "SCRAM-SHA-256"
MAX_MESSAGE_LENGTH: Final = 1024

Verifier = tuple[bytes, bytes, bytes, int]
"""Salt, stored key, server key and iteration count."""

_ANY_USER: Final = "user"
_CLIENT_FIRST: Final = re.compile(r"(?P<header>[^,]*,[^,]*,)(?P<bare>n=[^,]*(?P<rest>,.*))", re.DOTALL)


@contextmanager
def _parsing(message: str) -> Iterator[None]:
    from scramp import ScramException

    if len(message) > MAX_MESSAGE_LENGTH:
        raise ProtocolError(f"SCRAM message exceeds the limit of {MAX_MESSAGE_LENGTH} characters")
    try:
        yield
    except (ScramException, UnicodeError) as error:
        raise ProtocolError(f"invalid SCRAM message: {error}") from None


class ServerExchange:
    """The server's side of one exchange."""

    def __init__(self, verifier: Verifier) -> None:
        from scramp import ScramMechanism

        self._server = ScramMechanism(MECHANISM).make_server(lambda user: verifier)

    def challenge(self, client_first: str) -> str:
        """Return the server's first message. Raises ProtocolError if the client's is malformed."""
        with _parsing(client_first):
            parts = _CLIENT_FIRST.fullmatch(client_first)
            if parts is None:
                raise ProtocolError("invalid SCRAM message: expected a header, a user name and a nonce")
            self._server.set_client_first(f"{parts['header']}n={_ANY_USER}{parts['rest']}")
            self._server.client_first_bare = parts["bare"]  # the proof covers the original text
            return str(self._server.get_server_first())

    def verify(self, client_final: str) -> str | None:
        """Return the server's final message, or None unless the client has proved the password."""
        try:
            with _parsing(client_final):
                self._server.set_client_final(client_final)
                return str(self._server.get_server_final())
        except ProtocolError:
            return None


class ClientExchange:
    """The client's side of one exchange. Its methods raise ProtocolError for an invalid message."""

    def __init__(self, password: str) -> None:
        from scramp import ScramClient

        self._client = ScramClient([MECHANISM], _ANY_USER, "")
        self._client.password = normalize_password(password)

    def first(self) -> str:
        """Return the client's first message."""
        return str(self._client.get_client_first())

    def prove(self, server_first: str) -> str:
        """Return the client's final message."""
        with _parsing(server_first):
            self._client.set_server_first(server_first)
            return str(self._client.get_client_final())

    def verify(self, server_final: str) -> None:
        """Check that the server has the verifier of the password."""
        with _parsing(server_final):
            self._client.set_server_final(server_final)
