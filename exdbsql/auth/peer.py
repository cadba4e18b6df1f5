"""The network origin of a client."""

import ipaddress
from dataclasses import dataclass
from typing import Self


@dataclass(frozen=True, slots=True)
class Peer:
    """Where a client connects from.

    Attributes:
        host: its address, for the log.
        source: what limits are counted by: the IPv4 address, or the /64 network of an IPv6 address.
        is_local: whether it uses loopback or a Unix socket.
    """

    host: str
    source: str
    is_local: bool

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
