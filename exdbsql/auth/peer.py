"""The network origin of a client."""

import ipaddress
from dataclasses import dataclass, replace
from typing import Any, Self

from exdbsql.schema.credentials.accounts import is_own, peer_account


@dataclass(frozen=True, slots=True)
class Peer:
    """Where a client connects from.

    Attributes:
        host: its address, for the log.
        source: what limits are counted by: the IPv4 address, the /64 network of an IPv6 address, or a local account.
        is_local: whether it uses loopback or a Unix socket.
        is_own: whether it is known to be local, and to run under the server's account or as root.
    """

    host: str
    source: str
    is_local: bool
    is_own: bool = False

    @classmethod
    def of(cls, peername: object) -> Self:
        """The peer for a result of ``getpeername()``. A peer without an address is not local."""
        if isinstance(peername, str | bytes):
            return cls("[local]", "[local]", True)
        if not isinstance(peername, tuple):
            return cls("[unknown]", "[unknown]", False)
        address = ipaddress.ip_address(peername[0])
        if isinstance(address, ipaddress.IPv6Address):
            address = address.ipv4_mapped or address
        source = address if address.version == 4 else ipaddress.IPv6Network((int(address), 64), strict=False)
        return cls(str(address), str(source), address.is_loopback)

    @classmethod
    def at(cls, transport: Any) -> Self:
        """The peer of a connection, with its account. `transport` has asyncio's ``get_extra_info``."""
        peer = cls.of(transport.get_extra_info("peername"))
        account = peer_account(transport.get_extra_info("socket")) if peer.is_local else None
        return peer if account is None else replace(peer, source=f"account {account}", is_own=is_own(account))
