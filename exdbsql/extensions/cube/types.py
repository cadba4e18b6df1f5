"""The values of cube, and their text and binary formats."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from math import isnan
from struct import pack, unpack, unpack_from
from typing import Any, Final

from exdbsql.schema.errors import value_too_large
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.sql_types import DOUBLE
from exdbsql.schema.values.conversion import text_input, unreadable
from exdbsql.schema.values.typed_value import OrderedByKey

NAME: Final = "cube"
MAX_DIMENSIONS: Final = 100

_IS_POINT: Final = 2**31
_NUMBER: Final = r"\s*+[+-]?(?>(?>\d++\.?\d*+|\.\d++)(?>e[+-]?\d++)?+|inf(?>inity)?+)\s*+|\s*+nan\s*+"
_LIST: Final = rf"(?>{_NUMBER})(?>,(?>{_NUMBER}))*+"
_CORNER: Final = rf"\s*+\(({_LIST}|\s*+)\)\s*+"
_TEXT: Final = re.compile(
    rf"\s*+\[{_CORNER},{_CORNER}\]\s*+|{_CORNER}(?:,{_CORNER})?|({_LIST})", re.ASCII | re.IGNORECASE
)


@dataclass(frozen=True, slots=True, eq=False)
class Cube(OrderedByKey):
    """Two opposite corners, as they were given. `cube` makes one. Missing dimensions count as zero."""

    first: tuple[float, ...]
    second: tuple[float, ...]

    type_name = NAME

    @property
    def is_point(self) -> bool:
        """Whether it has no extent."""
        return self.first is self.second

    @property
    def intervals(self) -> list[tuple[float, float]]:
        """The lower and the upper end in each dimension."""
        return [(b, a) if b < a else (a, b) for a, b in zip(self.first, self.second, strict=True)]

    def sort_key(self) -> tuple[Any, ...]:
        intervals = self.intervals
        return _padded_key(low for low, _ in intervals), _padded_key(high for _, high in intervals), len(intervals)

    def distribution_key(self) -> str:
        return repr(self.sort_key())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Cube) and self.intervals == other.intervals

    def __hash__(self) -> int:
        return hash(tuple(self.intervals))

    def __reduce__(self) -> tuple[Any, ...]:
        return _decode, (_encode(self),)

    def __str__(self) -> str:
        corners = (self.first,) if self.is_point else (self.first, self.second)
        return ",".join(f"({', '.join(map(DOUBLE.format, corner))})" for corner in corners)


def _padded_key(corner: Iterable[float]) -> tuple[tuple[int, float], ...]:
    """A key that compares as the coordinates would with any number of zeros after them."""
    ranked = ((at - MAX_DIMENSIONS if one < 0 else MAX_DIMENSIONS - at, one) for at, one in enumerate(corner) if one)
    return *ranked, (0, 0.0)


def cube(first: Iterable[float], second: Iterable[float] | None = None) -> Cube:
    """The cube with these corners, or a point. Raises 54000 for too many dimensions."""
    own = tuple(map(DOUBLE.coerce, first))
    if len(own) > MAX_DIMENSIONS:
        raise value_too_large(f"a cube cannot have more than {MAX_DIMENSIONS} dimensions")
    other = own if second is None else tuple(map(DOUBLE.coerce, second))
    return Cube(own, own if second is None or (own == other and not any(map(isnan, own))) else other)


def parse(text: str) -> Cube:
    """Read the text form."""
    found = _TEXT.fullmatch(text)
    corners = (
        [one.split(",", MAX_DIMENSIONS) if one.strip() else [] for one in found.groups() if one is not None]
        if found
        else []
    )
    if not corners or not len(corners[0]) == len(corners[-1]) <= MAX_DIMENSIONS:
        raise unreadable(NAME, text)
    return cube(*(map(DOUBLE.parse, corner) for corner in corners))


def _encode(value: Cube) -> bytes:
    numbers = value.first if value.is_point else value.first + value.second
    return pack(f"!I{len(numbers)}d", len(value.first) + _IS_POINT * value.is_point, *numbers)


def _decode(data: bytes) -> Cube:
    is_point, count = divmod(unpack_from("!I", data)[0], _IS_POINT)
    numbers = unpack(f"!{count if is_point else 2 * count}d", data[4:])
    return cube(numbers[:count], None if is_point else numbers[count:])


def size(value: Cube) -> int:
    """The memory of a value."""
    return 48 + (40 + 32 * len(value.first)) * (1 if value.is_point else 2)


CONVERSIONS: Final = text_input(NAME, parse)
BINARY: Final = BinaryForm(_encode, _decode)
TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 15070, 15071, -1, "Udp", size, lambda _: CONVERSIONS, (NAME,), binary=BINARY, io_prefix="cube_"
    ),
)
