"""`Inet`, the Python class of inet and cidr values (PostgreSQL's manual, section 8.9)."""

from dataclasses import dataclass, field
from functools import total_ordering
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Interface, IPv6Network
from typing import Final

from exdbsql.schema.errors import DataError

ADDRESS_CLASSES: Final = (IPv4Address, IPv6Address, IPv4Network, IPv6Network)
"""The classes of the standard library that convert to `Inet`. Interfaces are subclasses of addresses."""

_WIDTH_BY_FAMILY: Final = {2: 32, 3: 128}


@total_ordering
@dataclass(frozen=True, slots=True, repr=False)
class Inet:
    """An IP address with a netmask. ``str`` gives PostgreSQL's output, which ``ipaddress.ip_interface`` accepts.

    Attributes:
        width: 32 for IPv4, 128 for IPv6.
        address: the address as a number.
        prefix: the length of the netmask.
        is_cidr: whether the output includes a netmask of full length. Comparisons ignore it.
    """

    width: int
    address: int
    prefix: int
    is_cidr: bool = field(default=False, compare=False)

    @classmethod
    def of(cls, value: IPv4Address | IPv6Address | IPv4Network | IPv6Network) -> Inet:
        """Convert an address, interface or network of the standard library."""
        width = value.max_prefixlen
        if isinstance(value, (IPv4Network, IPv6Network)):
            return cls(width, int(value.network_address), value.prefixlen)
        prefix = value.network.prefixlen if isinstance(value, (IPv4Interface, IPv6Interface)) else width
        return cls(width, int(value), prefix)

    @classmethod
    def from_bytes(cls, data: bytes) -> Inet:
        """Decode PostgreSQL's binary format. Malformed data raises DataError 22P03."""
        width = _WIDTH_BY_FAMILY.get(data[0]) if data else None
        if width is None or len(data) != 4 + width // 8 or data[3] != width // 8 or data[1] > width:
            raise DataError("invalid binary representation of a network address", sqlstate="22P03")
        return cls(width, int.from_bytes(data[4:]), data[1], bool(data[2]))

    def to_bytes(self) -> bytes:
        """Encode in PostgreSQL's binary format: family, prefix, cidr flag, length and address."""
        size = self.width // 8
        return bytes((2 if size == 4 else 3, self.prefix, self.is_cidr, size)) + self.address.to_bytes(size)

    @property
    def hostmask(self) -> int:
        """The bits outside the netmask."""
        return (1 << self.width - self.prefix) - 1

    @property
    def network(self) -> int:
        """The address without its host bits."""
        return self.address & ~self.hostmask

    @property
    def host(self) -> str:
        """The address as text, without the netmask."""
        if self.width == 32:
            return str(IPv4Address(self.address))
        high, low = divmod(self.address, 2**32)
        if high == 0xFFFF or (high == 0 and low > 0xFFFF):
            return f"::{'ffff:' if high else ''}{IPv4Address(low)}"
        return str(IPv6Address(self.address))

    def span(self) -> tuple[tuple[object, ...], tuple[object, ...]]:
        """The addresses of its network (:class:`~exdbsql.schema.values.spans.Spanning`)."""
        return (1, (self.width, self.network), 0), (1, (self.width, self.address | self.hostmask), 1)

    def __lt__(self, other: Inet) -> bool:
        return self.sort_key() < other.sort_key() if isinstance(other, Inet) else NotImplemented

    def sort_key(self) -> tuple[int, int, int, int]:
        """Plain values that compare as this value does."""
        return self.width, self.network, self.prefix, self.address

    def __str__(self) -> str:
        return self.host if self.prefix == self.width and not self.is_cidr else f"{self.host}/{self.prefix}"

    def __repr__(self) -> str:
        return f"<Inet {self}>"
