"""The values of point and box, their text and binary formats, and their subscripts."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from math import inf, isnan, nan
from struct import Struct
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError, subscript_error
from exdbsql.schema.types.registry import BinaryForm, Subscripts, TypeDefinition
from exdbsql.schema.types.sql_types import DOUBLE
from exdbsql.schema.values.conversion import text_input, unreadable
from exdbsql.schema.values.typed_value import Unordered

EPSILON: Final = 1e-6
"""Most operators treat coordinates as equal if they differ by no more."""

_PAIR: Final = r"([^\s(),]++)\s*+,\s*+([^\s(),]++)"
POINT_TEXT: Final = rf"\s*+(?:\(\s*+{_PAIR}\s*+\)|{_PAIR})\s*+"
_BOX: Final = rf"\s*+\({POINT_TEXT},?{POINT_TEXT}\)\s*+|{POINT_TEXT},?{POINT_TEXT}"


class Shape(Unordered):
    """Python's ``==`` compares the coordinates exactly. SQL has no such operator."""

    __slots__ = ()

    @property
    def type_name(self) -> str:
        """The name of its class."""
        return type(self).__name__.lower()

    @property
    def extent(self) -> tuple[float, ...]:
        """The coordinates of a box or a point that covers it in an index search."""
        return inf, inf, -inf, -inf


@dataclass(frozen=True, slots=True)
class Point(Shape):
    """A point. `point` makes one."""

    x: float
    y: float

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.x, self.y

    extent = coordinates

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Point) and self.coordinates == other.coordinates

    def __hash__(self) -> int:
        return hash(self.coordinates)

    def __reduce__(self) -> tuple[Any, ...]:
        return point, self.coordinates  # In a tuple, NaN equals only the same object.

    def __str__(self) -> str:
        return f"({DOUBLE.format(self.x)},{DOUBLE.format(self.y)})"


@dataclass(frozen=True, slots=True)
class Box(Shape):
    """The upper right and the lower left corner. `box` makes one."""

    high: Point
    low: Point

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.high.coordinates + self.low.coordinates

    extent = coordinates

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


def _box_in_order(high: Point, low: Point) -> Box:
    """PostgreSQL keeps assigned corners as they are, but a stored box always has its upper right corner first."""
    if high.x < low.x or high.y < low.y:
        raise NotSupportedError("an assignment cannot swap the corners of a box", hint="Assign box(point, point).")
    return box(high, low)


def subscripts(element: str, parts: Callable[[Any], list[Any]], make: Callable[..., Any]) -> Subscripts:
    """The subscripts of a type whose values have a fixed number of `parts`, of which `make` builds one."""

    def assign(old: Any, index: int | None, new: Any) -> Any:
        if index is None:
            raise DataError("array subscript in assignment must not be null", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
        if old is None or new is None:
            return old
        if not 0 <= index < len(parts(old)):
            raise subscript_error("array subscript out of range")
        return make(*(new if at == index else one for at, one in enumerate(parts(old))))

    return Subscripts(lambda value, index: dict(enumerate(parts(value))).get(index), assign, "integer", element)


def numbers(name: str, syntax: str, text: str) -> list[float]:
    """The numbers in the groups of a pattern. Raises 22P02 if it does not match."""
    if (found := re.fullmatch(syntax, text, re.ASCII)) is None:
        raise unreadable(name, text)
    return list(map(DOUBLE.parse, filter(None, found.groups())))


def definition(
    name: str, length: int, parse: Callable[[str], Shape], binary: BinaryForm, **more: Any
) -> TypeDefinition:
    """The definition of a geometric type."""
    conversions = text_input(name, parse)
    more = {"layout": "Gdp", "io_prefix": f"{name}_", **more}
    return TypeDefinition(
        name, name, length=length, spellings=(name,), has_order=False, conversions=lambda _: conversions, binary=binary,
        **more,
    )  # fmt: skip


def fixed(
    name: str, length: int, syntax: str | Callable[[str], Shape], make: Callable[..., Shape], **more: Any
) -> TypeDefinition:
    """The definition of a type with a fixed number of coordinates. `syntax` is a pattern for them, or a parser."""
    layout = Struct(f"!{length // 8}d")
    binary = BinaryForm(lambda value: layout.pack(*value.coordinates), lambda data: make(*layout.unpack(data)))
    parse = (lambda text: make(*numbers(name, syntax, text))) if isinstance(syntax, str) else syntax
    return definition(name, length, parse, binary, **more)


TYPES: Final = (
    fixed(
        "point", 16, POINT_TEXT, point, oid=600, array_oid=1017, element_oid=701, size=96,
        subscripts=subscripts(DOUBLE.name, lambda value: list(map(DOUBLE.coerce, value.coordinates)), point),
    ),
    fixed(
        "box", 32, _BOX, lambda *xy: box(point(*xy[:2]), point(*xy[2:])), oid=603, array_oid=1020, element_oid=600,
        size=240, delimiter=";", subscripts=subscripts("point", lambda value: [value.high, value.low], _box_in_order),
    ),
)  # fmt: skip
