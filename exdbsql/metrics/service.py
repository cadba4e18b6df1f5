"""Runs the HTTP port in its own thread and event loop, so that it answers while the SQL service is busy or stopping."""

import asyncio
import errno
import logging
from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import closing, suppress
from typing import Final, Self

from aiohttp import web
from aiohttp.http import HttpProcessingError

from exdbsql.auth.authenticator import Authenticator
from exdbsql.auth.limits import PendingConnections
from exdbsql.auth.peer import Peer
from exdbsql.auth.tls import ServerCertificate
from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.cluster.threads.accept_failures import AcceptFailures
from exdbsql.cluster.threads.descriptors import descriptors_of
from exdbsql.cluster.transport.listening import ALL_ADDRESSES, listen_at
from exdbsql.common.address import Address
from exdbsql.common.forking import close_in_children, let_go
from exdbsql.database.database import Database
from exdbsql.metrics.access import AccessRules
from exdbsql.metrics.history import History
from exdbsql.metrics.routes import Routes
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.threads.workers import Workers

log = logging.getLogger("exdbsql.http")
# aiohttp logs a malformed request with a traceback and the faulty header, which may contain a password.
log.addFilter(lambda record: not (record.exc_info and isinstance(record.exc_info[1], HttpProcessingError)))

MAX_CONNECTIONS: Final = 64
WORKERS: Final = 2
GATHERERS: Final = 8
CLOSING_TIMEOUT_S: Final = 1.0

LIFETIME_S: Final = 30.0
BYTE_LIMIT: Final = 128 * 1024
_TLS_HANDSHAKE: Final = b"\x16"


class HttpService:
    """Serves a database's HTTP port from its creation until `close`. It is a context manager.

    Attributes:
        address: where it listens. Port 0 is replaced by the port that the system chose.

    Raises:
        OperationalError: the address cannot be bound (58030).
    """

    _loop: asyncio.AbstractEventLoop

    def __init__(
        self,
        database: Database,
        address: Address,
        authenticator: Authenticator,
        *,
        allowed_hosts: Iterable[str] = (),
        allow_cleartext_passwords: bool = False,
    ) -> None:
        hosts = {address.host, *allowed_hosts} - {ALL_ADDRESSES}
        rules = AccessRules(database, authenticator, hosts, allow_cleartext_passwords)
        self._workers = Workers(WORKERS, "http-worker", database.engine.supervisor)
        self._gatherers = Workers(GATHERERS, "http-gatherer", database.engine.supervisor)
        self._history = History(database)
        self._routes = Routes(database, rules, self._history, self._workers, self._gatherers)
        self._certificate = authenticator.policy.certificate
        self._closing = asyncio.Event()
        port: Future[int] = Future()
        self._thread = database.engine.supervisor.start("http", self._run, address, port)
        try:
            self.address = Address(address.host, port.result())
        except (OSError, UnicodeError) as error:
            self._thread.join()
            self._history.close()
            is_in_use = isinstance(error, OSError) and error.errno == errno.EADDRINUSE
            raise OperationalError(
                f"cannot serve HTTP at {address}: {'the port is in use' if is_in_use else error}",
                sqlstate=states.IO_ERROR,
                hint="Stop the process that uses the address, or change http.listen.",
            ) from error
        close_in_children(self)
        if not address.is_loopback and (authenticator.policy.method == "trust" or authenticator.policy.is_open):
            log.warning("every host that can reach %s can read table names and statements without a password", self.url)

    @property
    def url(self) -> str:
        """The address of the status page."""
        return f"{'https' if self._certificate else 'http'}://{self.address}/"

    def close(self) -> None:
        """Close the port and its connections. Repeated calls have no effect."""
        if self._thread.is_alive():
            self._history.close()
            with suppress(RuntimeError):  # another call has just closed the loop
                self._loop.call_soon_threadsafe(self._closing.set)
            self._thread.join()
            for workers in (self._workers, self._gatherers):
                workers.end(wait=True, timeout_s=CLOSING_TIMEOUT_S)

    def after_fork(self) -> None:
        """Release the port and the connections in a forked child."""
        let_go(descriptors_of(self._loop))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _run(self, address: Address, port: Future[int]) -> None:
        try:
            asyncio.run(self._serve(address, port))
        except Exception as error:
            if port.done():
                raise
            port.set_exception(error)

    async def _serve(self, address: Address, port: Future[int]) -> None:
        self._loop = asyncio.get_running_loop()
        handlers = web.Server(
            self._routes.handle, handler_cancellation=True, logger=log, access_log=None, auto_decompress=False
        )
        connections = PendingConnections(MAX_CONNECTIONS)
        self._loop.set_exception_handler(AcceptFailures())
        server = await listen_at(
            lambda: _HttpConnection(handlers(), self._certificate, connections), address.host, address.port
        )
        with closing(server):
            port.set_result(server.sockets[0].getsockname()[1])
            await self._closing.wait()
        handlers.pre_shutdown()
        await handlers.shutdown(CLOSING_TIMEOUT_S)
        connections.refuse_all(OperationalError("the node is shutting down", sqlstate=states.ADMIN_SHUTDOWN))


class _HttpConnection(asyncio.Protocol):
    """A connection to the HTTP port, with its limits and optional TLS. aiohttp handles the decrypted bytes.

    It carries one request. The first byte tells whether the client uses TLS.
    """

    _transport: asyncio.Transport
    _timer: asyncio.TimerHandle

    def __init__(
        self, handler: asyncio.Protocol, certificate: ServerCertificate | None, connections: PendingConnections
    ) -> None:
        self._handler = handler
        self._certificate = certificate
        self._connections = connections
        self._received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._timer = asyncio.get_running_loop().call_later(LIFETIME_S, transport.abort)
        self._connections.add(self, Peer.of(transport.get_extra_info("peername")).source)

    def data_received(self, data: bytes) -> None:
        if not self._received:
            certificate, self._certificate = self._certificate, None
            if certificate is not None and data.startswith(_TLS_HANDSHAKE):
                self._transport = TlsTransport(self._transport, self, certificate.context(), BYTE_LIMIT)
                self._transport.data_received(data)
                return
            self._handler.connection_made(self._transport)
        self._received += len(data)
        if self._received > BYTE_LIMIT:
            self._transport.abort()
        else:
            self._handler.data_received(data)

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        self._connections.discard(self)
        if self._received:
            self._handler.connection_lost(error)

    def refuse(self, error: Error) -> None:
        """Close the connection without a response."""
        self._transport.abort()
