"""The TLS handshake of incoming connections.

asyncio's own TLS server has a fixed context, no limit on concurrent handshakes, and does not report failed ones.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable
from typing import Final, cast

from exdbsql.cluster.transport.tls import TlsContexts

log = logging.getLogger("exdbsql.cluster")

MAX_HANDSHAKES: Final = 128
"""A further connection closes the oldest one, so idle connections cannot lock a peer out."""

_MAX_REPORTED: Final = 1000


class TlsAcceptor:
    """Completes handshakes, and passes each connection to a protocol from `make`."""

    def __init__(self, contexts: TlsContexts, make: Callable[[], asyncio.Protocol], timeout_s: float) -> None:
        self._contexts = contexts
        self._make = make
        self._timeout_s = timeout_s
        self._pending: dict[asyncio.Task[None], asyncio.Transport] = {}
        self._reported: set[str] = set()

    def protocol(self) -> asyncio.Protocol:
        """The protocol factory for a listening socket without TLS."""
        return _Pending(self._begin)

    async def close(self) -> None:
        """Close the connections whose handshake has not finished."""
        await asyncio.gather(*map(self._drop, list(self._pending)), return_exceptions=True)

    def _begin(self, pending: "_Pending", transport: asyncio.Transport) -> None:
        if len(self._pending) >= MAX_HANDSHAKES:
            self._drop(next(iter(self._pending)))
        transport.pause_reading()
        task = asyncio.create_task(self._handshake(pending, transport))
        self._pending[task] = transport
        task.add_done_callback(lambda done: self._pending.pop(done, None))

    def _drop(self, task: asyncio.Task[None]) -> asyncio.Task[None]:
        task.cancel()
        self._pending.pop(task).abort()
        return task

    async def _handshake(self, pending: "_Pending", transport: asyncio.Transport) -> None:
        peer, context = transport.get_extra_info("peername"), self._contexts.for_accepting()
        try:
            secured = await asyncio.get_running_loop().start_tls(
                transport, pending, context, server_side=True, ssl_handshake_timeout=self._timeout_s
            )
        except OSError as error:
            if isinstance(error, ssl.SSLError):
                self._report(f"refused {peer[0] if peer else 'a local peer'}: the TLS handshake failed: {error}")
            return
        if secured is None or transport.is_closing():
            return
        protocol = self._make()
        secured.set_protocol(protocol)
        protocol.connection_made(secured)
        if pending.received:
            protocol.data_received(pending.received)

    def _report(self, message: str) -> None:
        """Log a failure once, because the peer keeps trying."""
        if len(self._reported) >= _MAX_REPORTED:
            self._reported.clear()
        if message not in self._reported:
            self._reported.add(message)
            log.warning("%s", message)


class _Pending(asyncio.Protocol):
    """Keeps the data that arrives together with the end of the handshake."""

    def __init__(self, begin: Callable[["_Pending", asyncio.Transport], None]) -> None:
        self._begin = begin
        self.received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._begin(self, cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        self.received += data
