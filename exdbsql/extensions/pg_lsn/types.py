"""The values of pg_lsn, and their text and binary formats."""

import re
from dataclasses import dataclass
from struct import Struct
from typing import Any, Final

from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable
from exdbsql.schema.values.typed_value import TypedValue

NAME: Final = "pg_lsn"

_UINT64: Final = Struct("!Q")
_TEXT: Final = re.compile("([0-9a-fA-F]{1,8})/([0-9a-fA-F]{1,8})")


@dataclass(frozen=True, slots=True, order=True)
class Lsn(TypedValue):
    """An unsigned 64-bit position. Its text has the two halves in hexadecimal."""

    position: int

    type_name = NAME

    def sort_key(self) -> tuple[int, int]:
        return divmod(self.position, 2**32)

    def __str__(self) -> str:
        return "{:X}/{:X}".format(*self.sort_key())


def _coerce(value: Any) -> Lsn | None:
    if value is None or isinstance(value, Lsn):
        return value
    if not isinstance(value, str):
        raise mismatch(NAME, value)
    if (found := _TEXT.fullmatch(value)) is None:
        raise unreadable(NAME, value)
    return Lsn(int(found[1], 16) << 32 | int(found[2], 16))


TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 3220, 3221, 8, "Udp", 72, lambda _: Conversions(None, None, _coerce, _coerce, str), (NAME,),
        binary=BinaryForm(lambda value: _UINT64.pack(value.position), lambda data: Lsn(*_UINT64.unpack(data))),
        io_prefix="pg_lsn_",
    ),
)  # fmt: skip
