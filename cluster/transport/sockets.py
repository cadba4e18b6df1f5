"""Listens and connects over TCP or Unix sockets (``socketDomain``), with optional TLS (``ssl_params``).

With ``socketDomain="local"``, an address is a socket path. A stale socket file is removed; one in use is not.
Host names are resolved at each dial.

`TlsAcceptor` runs the TLS handshake of incoming connections. asyncio's own TLS server has a fixed context, no limit on
concurrent handshakes, and does not report failed ones.
"""

import asyncio
import errno
import ipaddress
import logging
import os
import socket
import ssl
from collections.abc import Callable
from typing import Any, Final, cast

from exdbsql.cluster.parameters import SslParameters, TcpParameters, split_address
from exdbsql.cluster.transport.listening import ALL_ADDRESSES, listen_at
from exdbsql.cluster.transport.tls import TlsContexts, refuse_chain, verifies_peers
from exdbsql.schema.credentials.accounts import account_password, can_name_accounts
from exdbsql.schema.errors import InvalidParameterError

log = logging.getLogger("exdbsql.cluster")

MAX_HANDSHAKES: Final = 128
"""A further connection closes the oldest one, so idle connections cannot lock a peer out."""

OTHER_ACCOUNTS: Final = (
    "without a cluster secret, only the same account of the operating system and root are admitted. Set "
    "secret_required = false to admit all accounts, or give all nodes a secret"
)

_MAX_REPORTED: Final = 1000


def is_path(addr: str) -> bool:
    """Whether an address is the path of a Unix socket."""
    return addr.startswith("/")


def is_loopback(host: str) -> bool:
    """Whether a host is ``localhost`` or a loopback address."""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def is_local(addr: str) -> bool:
    """Whether only this machine can reach an address."""
    return is_path(addr) or is_loopback(addr.rpartition(":")[0].strip("[]"))


def secret_at(addr: str, secret: str | None) -> str | None:
    """The secret to use. Where the system cannot name a local peer's account, the account's password replaces none."""
    return account_password() if secret is None and is_local(addr) and not can_name_accounts() else secret


def is_identified_by_account(addr: str, secret: str | None, tls: SslParameters | None) -> bool:
    """Whether only its account of the operating system tells who is at the other end of a connection to `addr`."""
    return secret is None and is_local(addr) and not (tls is not None and verifies_peers(tls))


def server_name(addr: str) -> str:
    """The name that the certificate of the node at an address must contain."""
    return "localhost" if is_path(addr) else split_address(addr)[0]


class Sockets:
    """The ``network.Network`` implementation for TCP and Unix sockets.

    Raises:
        InvalidParameterError: TLS material that cannot be used; names the parameter.
    """

    def __init__(self, parameters: TcpParameters) -> None:
        self._timeout_s = parameters.connectTimeout / 1000
        self._are_local = parameters.socketDomain == "local"
        self._ssl = parameters.ssl_params
        self.tls = None if self._ssl is None else TlsContexts(self._ssl)
        self._acceptor: TlsAcceptor | None = None

    @property
    def supports_direct_polling(self) -> bool:
        """False with TLS, because asyncio holds the TLS state."""
        return self._ssl is None

    async def listen(self, make: Callable[[], asyncio.Protocol], addr: str) -> asyncio.Server:
        """Accept connections at an address. Raises OSError."""
        loop = asyncio.get_running_loop()
        if self.tls is not None:
            self._acceptor = TlsAcceptor(self.tls, make, self._timeout_s)
            make = self._acceptor.protocol
        if is_path(addr):
            _refuse_living(addr)
            return await loop.create_unix_server(make, addr)
        return await listen_at(make, *split_address(addr))

    async def dial(self, make: Callable[[], Any], addr: str) -> Any:
        """Connect to an address; the protocol. Raises OSError, TimeoutError."""
        loop = asyncio.get_running_loop()
        more: dict[str, Any] = {}
        if self._ssl is not None and self.tls is not None:
            more = {"ssl": self.tls.for_dialling(), "ssl_handshake_timeout": self._timeout_s}
            more["server_hostname"] = server_name(addr) if self._ssl.check_hostname else ""
        if is_path(addr):
            connecting = loop.create_unix_connection(make, addr, **more)
        else:
            host, port = split_address(addr)
            connecting = loop.create_connection(make, host, port, **more)
        _, protocol = await asyncio.wait_for(connecting, self._timeout_s)
        return protocol

    def leads_to(self, addr: str) -> bool:
        """Whether an address that another node told can be dialled."""
        if is_path(addr) or self._are_local:
            return is_path(addr) and self._are_local
        return _names_a_host(addr)

    async def finish(self) -> None:
        """Close the connections that the transport does not know yet."""
        if self._acceptor is not None:
            await self._acceptor.close()

    def refusal(self, transport: asyncio.BaseTransport) -> str:
        """What is wrong with the certificates of the other side, or ""."""
        if self._ssl is None:
            return ""
        return refuse_chain(transport.get_extra_info("ssl_object"), self._ssl)


def _names_a_host(addr: str) -> bool:
    """A node may listen on all its addresses at once, and tell that as its own."""
    try:
        host, _ = split_address(addr)
    except InvalidParameterError:
        return False
    return host not in ("0.0.0.0", "::", ALL_ADDRESSES)


def remove_socket(addr: str) -> None:
    """Remove the file of a closed Unix socket, so that the address can be reused."""
    if is_path(addr):
        try:
            os.unlink(addr)
        except OSError:
            return


def _refuse_living(path: str) -> None:
    """Raise OSError EADDRINUSE if somebody listens on this socket: asyncio would take its file away."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(1.0)
        try:
            probe.connect(path)
        except FileNotFoundError, ConnectionRefusedError:
            return
        raise OSError(errno.EADDRINUSE, "the socket is in use")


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

    def _begin(self, pending: _Pending, transport: asyncio.Transport) -> None:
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

    async def _handshake(self, pending: _Pending, transport: asyncio.Transport) -> None:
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

    def __init__(self, begin: Callable[[_Pending, asyncio.Transport], None]) -> None:
        self._begin = begin
        self.received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._begin(self, cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        self.received += data
