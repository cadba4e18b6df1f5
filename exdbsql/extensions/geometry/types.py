"""The values of point and box, their text and binary formats, and their subscripts."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from math import isnan, nan
from struct import Struct
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, subscript_error
from exdbsql.schema.types.registry import BinaryForm, Subscripts, TypeDefinition
from exdbsql.schema.types.sql_types import DOUBLE
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable
from exdbsql.schema.values.typed_value import Unordered

EPSILON: Final = 1e-6
"""Most operators treat coordinates as equal if they differ by no more."""

_PAIR: Final = r"([^\s(),]++)\s*+,\s*+([^\s(),]++)"
_POINT: Final = rf"\s*+(?:\(\s*+{_PAIR}\s*+\)|{_PAIR})\s*+"
_BOX: Final = rf"\s*+\({_POINT},?{_POINT}\)\s*+|{_POINT},?{_POINT}"


class _Shape(Unordered):
    """Python's ``==`` compares the coordinates exactly. SQL has no such operator."""

    __slots__ = ()

    @property
    def type_name(self) -> str:
        return type(self).__name__.lower()


@dataclass(frozen=True, slots=True)
class Point(_Shape):
    """A point. `point` makes one."""

    x: float
    y: float

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.x, self.y

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Point) and self.coordinates == other.coordinates

    def __hash__(self) -> int:
        return hash(self.coordinates)

    def __reduce__(self) -> tuple[Any, ...]:
        return point, self.coordinates  # In a tuple, NaN equals only the same object.

    def __str__(self) -> str:
        return f"({DOUBLE.format(self.x)},{DOUBLE.format(self.y)})"


@dataclass(frozen=True, slots=True)
class Box(_Shape):
    """The upper right and the lower left corner. `box` makes one."""

    high: Point
    low: Point

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.high.coordinates + self.low.coordinates

    def __str__(self) -> str:
        return f"{self.high},{self.low}"


def point(x: float, y: float) -> Point:
    """A point with IEEE's NaN, which has no order, in place of SQL's."""
    return Point(nan if isnan(x) else x, nan if isnan(y) else y)


def ordered(a: float, b: float) -> tuple[float, float]:
    """The greater and the lesser number. NaN is the greatest."""
    return (b, a) if a < b or isnan(b) else (a, b)


def box(a: Point, b: Point) -> Box:
    """The box with these opposite corners."""
    return Box(*map(Point, ordered(a.x, b.x), ordered(a.y, b.y)))


def _subscripts(element: str, parts: Callable[[Any], list[Any]], make: Callable[..., Any]) -> Subscripts:
    def assign(old: Any, index: int | None, new: Any) -> Any:
        if index is None:
            raise DataError("array subscript in assignment must not be null", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
        if old is None or new is None:
            return old
        if index not in (0, 1):
            raise subscript_error("array subscript out of range")
        return make(*(new if at == index else one for at, one in enumerate(parts(old))))

    return Subscripts(lambda value, index: parts(value)[index] if index in (0, 1) else None, assign, "integer", element)


def _definition(name: str, length: int, syntax: str, make: Callable[..., _Shape], **more: Any) -> TypeDefinition:
    layout, pattern = Struct(f"!{length // 8}d"), re.compile(syntax, re.ASCII)

    def coerce(value: Any) -> Any:
        if value is None or (isinstance(value, _Shape) and value.type_name == name):
            return value
        if not isinstance(value, str):
            raise mismatch(name, value)
        if (found := pattern.fullmatch(value)) is None:
            raise unreadable(name, value)
        return make(*map(DOUBLE.parse, filter(None, found.groups())))

    return TypeDefinition(
        name, name, length=length, layout="Gdp", spellings=(name,), io_prefix=f"{name}_", has_order=False,
        conversions=lambda _: Conversions(None, None, coerce, coerce, str),
        binary=BinaryForm(lambda value: layout.pack(*value.coordinates), lambda data: make(*layout.unpack(data))),
        **more,
    )  # fmt: skip


TYPES: Final = (
    _definition(
        "point", 16, _POINT, point, oid=600, array_oid=1017, element_oid=701, size=96,
        subscripts=_subscripts(DOUBLE.name, lambda value: list(map(DOUBLE.coerce, value.coordinates)), point),
    ),
    _definition(
        "box", 32, _BOX, lambda *xy: box(point(*xy[:2]), point(*xy[2:])), oid=603, array_oid=1020, element_oid=600,
        size=240, delimiter=";", subscripts=_subscripts("point", lambda value: [value.high, value.low], box),
    ),
)  # fmt: skip
