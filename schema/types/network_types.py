"""The types inet and cidr."""

import re
from dataclasses import replace
from ipaddress import IPv6Address
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.value_size import FIXED_BYTES
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable
from exdbsql.schema.values.inet import ADDRESS_CLASSES, Inet

_TEXT: Final = re.compile(r"(?:(\d{1,3}(?:\.\d{1,3}){0,3})|([\da-fA-F:.]+))(?:/(\d{1,3}))?", re.ASCII)


def _read(text: str, is_cidr: bool) -> Inet:
    found = _TEXT.fullmatch(text)
    if found is None:
        raise ValueError(text)
    if found[2]:
        value = Inet(128, int(IPv6Address(found[2])), int(found[3] or 128), is_cidr)
    else:
        octets = bytes(map(int, found[1].split(".")))
        prefix = int(found[3] or (_classful_prefix(octets) if is_cidr else 32))
        if not is_cidr and prefix // 8 > len(octets):
            raise ValueError(text)
        value = Inet(32, int.from_bytes(octets.ljust(4, b"\0")), prefix, is_cidr)
    if value.prefix > value.width:
        raise ValueError(text)
    return value


def _classful_prefix(octets: bytes) -> int:
    """The netmask of the address class, extended to cover all written octets."""
    if octets == b"\xe0":
        return 4
    of_class = next(bits for first, bits in ((240, 32), (224, 8), (192, 24), (128, 16), (0, 8)) if octets[0] >= first)
    return max(of_class, 8 * len(octets))


def _conversions(t: Modifiers) -> Conversions:
    name = t.name
    is_cidr = name == "cidr"

    def parse(text: str) -> Inet:
        try:
            value = _read(text, is_cidr)
        except ValueError:
            raise unreadable(name, text) from None
        if is_cidr and value.address != value.network:
            raise DataError(
                f'invalid cidr value: "{text}"',
                sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION,
                detail="The address has bits outside the netmask.",
            )
        return value

    def coerce(value: Any) -> Inet | None:
        if value is None:
            return None
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, ADDRESS_CLASSES):
            value = Inet.of(value)
        if not isinstance(value, Inet):
            raise mismatch(name, value)
        return replace(value, address=value.network if is_cidr else value.address, is_cidr=is_cidr)

    return Conversions(None, None, coerce, parse, str)


TYPES: Final = tuple(
    TypeDefinition(
        name, name, oid, array_oid, -1, "Iim", FIXED_BYTES[Inet], _conversions, (name,), io_prefix=f"{name}_",
        binary=BinaryForm(Inet.to_bytes, Inet.from_bytes), is_preferred=name == "inet",
    )
    for name, oid, array_oid in (("inet", 869, 1041), ("cidr", 650, 651))
)  # fmt: skip
