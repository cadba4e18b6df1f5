"""Listens and connects over TCP or Unix sockets (``socketDomain``), with optional TLS (``ssl_params``).

With ``socketDomain="local"``, an address is a socket path. A stale socket file is removed; one in use is not.
Host names are resolved at each dial.
"""

import asyncio
import errno
import ipaddress
import os
import socket
from collections.abc import Callable
from typing import Any

from exdbsql.cluster.parameters import TcpParameters, split_address
from exdbsql.cluster.transport.tls import TlsContexts, refuse_chain
from exdbsql.cluster.transport.tls_acceptor import TlsAcceptor
from exdbsql.schema.errors import InvalidParameterError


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
        host, port = split_address(addr)
        return await loop.create_server(make, host, port, reuse_address=True)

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
    return host not in ("0.0.0.0", "::")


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
        except (FileNotFoundError, ConnectionRefusedError):
            return
        raise OSError(errno.EADDRINUSE, "the socket is in use")
