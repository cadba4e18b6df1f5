"""Mutual proof of the cluster secret with SCRAM-SHA-256 (RFC 7677). This module performs no I/O.

The four SCRAM messages travel in AUTH frames, before HELLO or DISCOVER. The dialling side is the SCRAM client. Its user
name is the id of the node that it wants to reach, so a proof for one node is not valid at another. A discovery client
uses `ANY_NODE`, and the transport accepts no HELLO after that.

The proof authenticates the start of a connection. Only verified TLS protects the frames that follow.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any, Final

from exdbsql.cluster.transport.frames import AUTH
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

ANY_NODE: Final = -1

UNAUTHENTICATED_LIMIT: Final = 64 * 1024
"""The largest frame before the proof, in bytes. A typical HELLO fits, so its sender gets a refusal with a reason."""

_MECHANISM: Final = "SCRAM-SHA-256"
_ITERATIONS: Final = 4096
_MESSAGE_LIMIT: Final = 512


class Proof:
    """One side of the exchange. `is_complete` becomes true when the other side has proved the secret."""

    is_complete = False
    target = ANY_NODE

    def answer(self, frame: Frame) -> Frame | None:
        """Process a frame and return the reply, if any. Raises ProtocolError if the proof fails."""
        raise NotImplementedError


class DiallerProof(Proof):
    """The side that opened the connection."""

    def __init__(self, secret: str, target: int) -> None:
        self.target = target
        self._client = _scramp().ScramClient([_MECHANISM], str(target), _password(secret))
        self._was_challenged = False

    def first_frame(self) -> Frame:
        """The frame that starts the exchange."""
        return [AUTH, self._client.get_client_first()]

    def answer(self, frame: Frame) -> Frame | None:
        with _scram_message(frame) as message:
            if self._was_challenged:
                self._client.set_server_final(message)
                self.is_complete = True
                return None
            # The acceptor chooses the iteration count, and a large one would block the listener thread.
            if message.split(",")[2:] != [f"i={_ITERATIONS}"]:
                raise ValueError("unexpected iteration count")
            self._client.set_server_first(message)
            self._was_challenged = True
            return [AUTH, self._client.get_client_final()]


class AcceptorProof(Proof):
    """The side that accepted the connection."""

    def __init__(self, secret: str) -> None:
        self._verifier = _verifier(secret)
        self._server = _scramp().ScramMechanism(_MECHANISM).make_server(self._look_up)
        self._has_challenged = False

    def _look_up(self, user: str) -> object:
        self.target = int(user)
        return self._verifier

    def answer(self, frame: Frame) -> Frame:
        with _scram_message(frame) as message:
            if not self._has_challenged:
                self._server.set_client_first(message)
                self._has_challenged = True
                return [AUTH, self._server.get_server_first()]
            self._server.set_client_final(message)
            self.is_complete = True
            return [AUTH, self._server.get_server_final()]


@contextmanager
def _scram_message(frame: Frame) -> Iterator[str]:
    if len(frame) != 2 or frame[0] != AUTH or type(frame[1]) is not str or len(frame[1]) > _MESSAGE_LIMIT:
        raise ProtocolError("the peer did not prove the cluster secret")
    try:
        yield frame[1]
    except _scramp().ScramException, ValueError, LookupError:
        raise ProtocolError("the peer's proof of the cluster secret is wrong") from None


@lru_cache(maxsize=8)
def _verifier(secret: str) -> object:
    return _scramp().ScramMechanism(_MECHANISM).make_auth_info(_password(secret), iteration_count=_ITERATIONS)


def _password(secret: str) -> str:
    """SASLprep changes or rejects some characters, but no hexadecimal digits."""
    return secret.encode(errors="surrogatepass").hex()


def _scramp() -> Any:
    """The import is deferred, because most programs use no secret."""
    import scramp

    return scramp
