"""The values of macaddr and macaddr8, and their text and binary formats."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.values.conversion import out_of_range, text_input, unreadable
from exdbsql.schema.values.typed_value import TypedValue

FILLER: Final = b"\xff\xfe"
"""The middle of a macaddr8 that stands for a macaddr."""

_NUMBER: Final = r"\s*+([+-]?(?:0x)?[0-9a-f]++)"
_OCTET: Final = r"\s*+((?>[0-9a-f+-]?[0-9a-f]))"
_SHORT_FORMS: Final = [
    re.compile(separator.join([group] * count) + r"\s*", re.ASCII | re.IGNORECASE)
    for group, count, separators in ((_NUMBER, 6, ":-"), (_OCTET * 3, 2, ":-"), (_OCTET * 2, 3, ("[.]", "-", "")))
    for separator in separators
]
_LONG_FORM: Final = re.compile(r"\s*+((?:[0-9a-f]{2}[:.-]?){6,8})(?:\s*|[\0-\x7f])", re.ASCII | re.IGNORECASE)
"""PostgreSQL ignores a single character at the end."""


@dataclass(frozen=True, slots=True, order=True)
class MacAddress(TypedValue):
    """An address of six or eight bytes."""

    octets: bytes

    @property
    def type_name(self) -> str:
        """The length gives the type."""
        return "macaddr" if len(self.octets) == 6 else "macaddr8"

    def sort_key(self) -> bytes:
        return self.octets

    def __str__(self) -> str:
        return self.octets.hex(":")


def _short(octets: bytes) -> MacAddress:
    if len(octets) != 6:
        raise ValueError(octets)
    return MacAddress(octets)


def widened(octets: bytes) -> MacAddress:
    """The macaddr8 for six or eight bytes."""
    return MacAddress(octets if len(octets) == 8 else _short(octets).octets[:3] + FILLER + octets[3:])


def _parse_short(text: str) -> MacAddress:
    if (found := next(filter(None, (form.fullmatch(text) for form in _SHORT_FORMS)), None)) is None:
        raise unreadable("macaddr", text)
    try:
        return MacAddress(bytes(int(one, 16) for one in found.groups()))
    except ValueError:
        raise out_of_range("macaddr", text) from None


def _parse_long(text: str) -> MacAddress:
    found = _LONG_FORM.fullmatch(text)
    digits = re.sub("[:.-]", "", found[1]) if found else ""
    if found is None or len(digits) == 14 or len(set(found[1]) - set(digits)) > 1:
        raise unreadable("macaddr8", text)
    return widened(bytes.fromhex(digits))


def _definition(
    name: str, parse: Callable[[str], Any], decode: Callable[[bytes], Any], *numbers: int
) -> TypeDefinition:
    oid, array_oid, length = numbers
    conversions = text_input(name, parse)
    return TypeDefinition(
        name, name, oid, array_oid, length, "Uip", 84, lambda _: conversions, (name,),
        binary=BinaryForm(MacAddress.sort_key, lambda data: decode(bytes(data))), io_prefix=f"{name}_",
    )  # fmt: skip


TYPES: Final = (
    _definition("macaddr", _parse_short, _short, 829, 1040, 6),
    _definition("macaddr8", _parse_long, widened, 774, 775, 8),
)
