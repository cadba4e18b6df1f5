"""Both sides of SCRAM-SHA-256 (RFC 7677), as PostgreSQL uses it.

PostgreSQL ignores the user name in the messages, and accepts any salt and iteration count. scramp does neither, so the
server replaces some of its attributes, and the client does without it. scramp is imported on first use, because its
import is slow.

A client cannot know which form of its password (:mod:`exdbsql.schema.credentials.saslprep`) the server has. It sends
the proof of a second form in the extension attribute ``x``, which other servers ignore.
"""

import copy
import hmac
import re
import secrets
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import product
from typing import Final

from exdbsql.schema.credentials.passwords import ITERATIONS, SALT_BYTES, Verifier, derive_keys
from exdbsql.schema.credentials.saslprep import password_forms
from exdbsql.schema.errors import ProtocolError

MECHANISM: Final = "SCRAM-SHA-256"
MAX_MESSAGE_LENGTH: Final = 1024
MAX_ITERATIONS: Final = 10_000_000
"""The most work that a server can demand of the client."""

_ANY_USER: Final = "user"
_CLIENT_FIRST: Final = re.compile(r"(?P<header>[^,]*,[^,]*,)(?P<bare>n=[^,]*(?P<rest>,.*))", re.DOTALL)
_SERVER_FIRST: Final = re.compile(
    r"r=(?P<nonce>[!-+\--~]+),s=(?P<salt>[\w+/=]+),i=(?P<iterations>[1-9]\d{0,8})(?:,[ -~]*)?", re.ASCII
)
_TWO_PROOFS: Final = re.compile(r"(?P<start>c=[^,]*,r=[^,]*),x=(?P<second>[^,]*),p=[^,]*")


def proofs_in(client_final: str) -> list[str]:
    """A client's final message for each proof that it carries."""
    found = _TWO_PROOFS.fullmatch(client_final)
    return [client_final] if found is None else [client_final, f"{found['start']},p={found['second']}"]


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

        self._verifier = verifier
        placeholder = bytes(SALT_BYTES), b"", b"", ITERATIONS
        self._server = ScramMechanism(MECHANISM).make_server(lambda user: placeholder)

    def challenge(self, client_first: str) -> str:
        """Return the server's first message. Raises ProtocolError if the client's is malformed."""
        with _parsing(client_first):
            parts = _CLIENT_FIRST.fullmatch(client_first)
            if parts is None:
                raise ProtocolError("invalid SCRAM message: expected a header, a user name and a nonce")
            self._server.set_client_first(f"{parts['header']}n={_ANY_USER}{parts['rest']}")
            self._server.client_first_bare = parts["bare"]  # the proof covers the original text
            self._server.salt, self._server.i = b64encode(self._verifier.salt).decode(), self._verifier.iterations
            return str(self._server.get_server_first())

    def verify(self, client_final: str) -> str | None:
        """Return the server's final message, or None unless the client has proved the password."""
        for message, keys in product(proofs_in(client_final), self._verifier.keys):
            server = copy.copy(self._server)
            server.stored_key, server.server_key = keys
            with suppress(ProtocolError), _parsing(message):
                server.set_client_final(message)
                return str(server.get_server_final())
        return None


class ClientExchange:
    """The client's side of one exchange. Its methods raise ProtocolError for an invalid message."""

    def __init__(self, password: str) -> None:
        self._forms = password_forms(password)
        self._nonce = secrets.token_hex(16)
        self._first_bare = f"n={_ANY_USER},r={self._nonce}"
        self._server_finals: list[bytes] = []

    def first(self) -> str:
        """Return the client's first message."""
        return f"n,,{self._first_bare}"

    def prove(self, server_first: str) -> str:
        """Return the client's final message."""
        nonce, salt, iterations = self._read_challenge(server_first)
        start, extension = f"c=biws,r={nonce}", ""  # "biws" is the header of the first message in Base64
        for form in reversed(self._forms):  # the proof of the first form covers the extension
            client_key, stored_key, server_key = derive_keys(form, salt, iterations)
            signed = f"{self._first_bare},{server_first},{start}{extension}".encode()
            signature = hmac.digest(stored_key, signed, "sha256")
            proof = b64encode(bytes(a ^ b for a, b in zip(client_key, signature, strict=True))).decode()
            self._server_finals.append(b"v=" + b64encode(hmac.digest(server_key, signed, "sha256")))
            final, extension = f"{start}{extension},p={proof}", f",x={proof}"
        return final

    def _read_challenge(self, server_first: str) -> tuple[str, bytes, int]:
        found = _SERVER_FIRST.fullmatch(server_first)
        if found is None:
            raise ProtocolError("invalid SCRAM message: expected a nonce, a salt and an iteration count")
        if found["nonce"] == self._nonce or not found["nonce"].startswith(self._nonce):
            raise ProtocolError("invalid SCRAM message: the nonce does not extend the client's")
        if int(found["iterations"]) > MAX_ITERATIONS:
            raise ProtocolError(f"invalid SCRAM message: the iteration count exceeds {MAX_ITERATIONS}")
        try:
            return found["nonce"], b64decode(found["salt"], validate=True), int(found["iterations"])
        except ValueError:
            raise ProtocolError("invalid SCRAM message: the salt is not Base64") from None

    def verify(self, server_final: str) -> None:
        """Check that the server has the verifier of the password."""
        signature = server_final.partition(",")[0].encode(errors="replace")
        if not any(hmac.compare_digest(signature, expected) for expected in self._server_finals):
            raise ProtocolError("invalid SCRAM message: the server signature doesn't match")
