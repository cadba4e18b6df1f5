"""Range and multirange values, and their set operations.

A bound is held as a *cut*, which is a position between the values of the subtype. Cuts are tuples that Python orders:

================ ===========================================
``(0,)``         before all values: no lower bound
``(1, v, 0)``    just before v: the bounds ``[v`` and ``v)``
``(1, v, 1)``    just after v: the bounds ``(v`` and ``v]``
``(2,)``         after all values: no upper bound
================ ===========================================

A range is what lies between two cuts. An empty value starts after all cuts and ends before them, so overlap and
containment need no test for it.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from datetime import date, timedelta
from operator import attrgetter
from typing import Any, ClassVar, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import BIGINT, DATE, INTEGER, NUMERIC, TIMESTAMP, TIMESTAMPTZ, SqlType
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.typed_value import TypedValue

type Cut = tuple[Any, ...]

FIRST: Final[Cut] = (0,)
LAST: Final[Cut] = (2,)
_EMPTY_START: Final[Cut] = (3,)
_EMPTY_END: Final[Cut] = (-1,)
_DAY: Final = timedelta(days=1)
_NEEDS_QUOTES: Final = re.compile(r'[ \t\n\r\v\f,"\\()\[\]]|\A\Z')
_START: Final = attrgetter("start")
_END: Final = attrgetter("end")


class Extent(TypedValue):
    """What ranges and multiranges share: the first and the last cut, and the order."""

    __slots__ = ("end", "start")
    name: ClassVar[str]
    start: Cut
    end: Cut

    @property
    def type_name(self) -> str:
        return self.name

    @property
    def parts(self) -> tuple[Range, ...]:
        """The ranges that are not empty, in order. No two of them touch."""
        raise NotImplementedError  # abstract: each subclass defines it

    @property
    def empty(self) -> bool:
        """Whether it contains no value."""
        return self.start is _EMPTY_START

    @property
    def lower(self) -> Any:
        """The lower bound, or None if there is none."""
        return self.start[1] if self.start[0] == 1 else None

    @property
    def upper(self) -> Any:
        """The upper bound, or None if there is none."""
        return self.end[1] if self.end[0] == 1 else None

    @property
    def bounds(self) -> str:
        """``[)``, ``[]``, ``()`` or ``(]``."""
        return ("[" if self.start[2:] == (0,) else "(") + ("]" if self.end[2:] == (1,) else ")")

    def to_python(self) -> Extent:
        return self

    def distribution_key(self) -> Any:
        return tuple(one for part in self.parts for one in (part.lower, part.upper, part.bounds))

    def byte_size(self) -> int:
        return 32 * len(self.parts)

    def __repr__(self) -> str:
        return f"<{self.name} {self}>"

    def __lt__(self, other: Any) -> bool:
        raise NotImplementedError  # abstract: each subclass defines it

    def __gt__(self, other: Extent) -> bool:
        return other.__lt__(self)

    def __le__(self, other: Extent) -> bool:
        return not other < self

    def __ge__(self, other: Extent) -> bool:
        return not self < other


class Range(Extent):
    """A range. Each range type has a subclass."""

    __slots__ = ()
    subtype: ClassVar[SqlType]
    multirange: ClassVar[type[Multirange]]

    def __init__(self, start: Cut = _EMPTY_START, end: Cut = _EMPTY_END) -> None:
        """The range between two canonical cuts. It is empty unless `start` lies before `end`."""
        if start < end:
            self.start, self.end = start, end
        else:
            self.start, self.end = _EMPTY_START, _EMPTY_END

    @classmethod
    def of(cls, lower: Any, upper: Any, excludes_lower: bool = False, includes_upper: bool = False) -> Range:
        """The range with these stored values as its bounds. None stands for no bound. Raises DataError."""
        start = FIRST if lower is None else (1, lower, 1 if excludes_lower else 0)
        end = LAST if upper is None else (1, upper, 1 if includes_upper else 0)
        if start < end:
            if excludes_lower and lower is not None:
                start = cls._after(lower)
            if includes_upper and upper is not None:
                end = cls._after(upper)
        elif lower > upper:
            raise DataError("range lower bound must be less than or equal to range upper bound")
        return cls(start, end)

    @classmethod
    def _after(cls, value: Any) -> Cut:
        """The canonical cut after a value. In a discrete type, it is the cut before the next value."""
        if cls.subtype.is_integer:
            return 1, cls.subtype.coerce(value + 1), 0
        if cls.subtype is not DATE or isinstance(value, Infinite):
            return 1, value, 1
        if value == date.max:
            raise DataError("date out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)
        return 1, value + _DAY, 0

    @property
    def parts(self) -> tuple[Range, ...]:
        return () if self.start is _EMPTY_START else (self,)

    def span(self) -> tuple[Cut, Cut] | None:
        """The two cuts, or None if the range is empty."""
        return None if self.start is _EMPTY_START else (self.start, self.end)

    def sort_key(self) -> tuple[Any, ...]:
        return () if self.empty else self.start + self.end

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.start == other.start and self.end == other.end

    def __hash__(self) -> int:
        return hash((self.start, self.end))

    def __lt__(self, other: Any) -> bool:
        if not isinstance(other, Range):
            return NotImplemented
        if self.start == other.start:
            return self.end < other.end
        return self.start is _EMPTY_START or (self.start < other.start and other.start is not _EMPTY_START)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.start, self.end)

    def __str__(self) -> str:
        if self.empty:
            return "empty"
        texts = ("" if value is None else _quoted(self.subtype.format(value)) for value in (self.lower, self.upper))
        return ",".join(texts).join(self.bounds)


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text


class Multirange(Extent):
    """A set of ranges. Each multirange type has a subclass."""

    __slots__ = ("_parts",)
    range: ClassVar[type[Range]]

    def __init__(self, ranges: Iterable[Range] = ()) -> None:
        """The union of some ranges."""
        parts: list[Range] = []
        for one in yielding(sorted(ranges, key=_START)):
            if parts and one.start <= parts[-1].end:
                parts[-1] = merged(parts[-1], one)
            elif not one.empty:
                parts.append(one)
        self._parts = tuple(parts)
        self.start, self.end = (parts[0].start, parts[-1].end) if parts else (_EMPTY_START, _EMPTY_END)

    def __init_subclass__(cls) -> None:
        cls.range.multirange = cls

    @property
    def parts(self) -> tuple[Range, ...]:
        return self._parts

    def sort_key(self) -> tuple[Any, ...]:
        return tuple(map(Range.sort_key, self._parts))

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self._parts == other._parts

    def __hash__(self) -> int:
        return hash(self._parts)

    def __lt__(self, other: Any) -> bool:
        return self._parts < other._parts if isinstance(other, Multirange) else NotImplemented

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._parts,)

    def __str__(self) -> str:
        return "{" + ",".join(map(str, yielding(self._parts))) + "}"


def _define(prefix: str, subtype: SqlType) -> type[Range]:
    """Make the classes of a range type and its multirange type. Pickle finds them in this module."""
    made: dict[str, Any] = {"subtype": subtype}
    for base in (Range, Multirange):
        name = prefix + base.__name__.lower()
        kind = globals()[name] = type(name, (base,), {"__slots__": (), "name": name, **made})
        made = {"range": kind}
    return globals()[f"{prefix}range"]  # type: ignore[no-any-return]  # it was just stored


RANGES: Final = tuple(
    _define(prefix, subtype)
    for prefix, subtype in (
        ("int4", INTEGER), ("int8", BIGINT), ("num", NUMERIC), ("date", DATE), ("ts", TIMESTAMP), ("tstz", TIMESTAMPTZ)
    )
)  # fmt: skip


def merged(left: Range, right: Range) -> Range:
    """The smallest range that contains both."""
    return type(left)(min(right.start, left.start), max(right.end, left.end))


def union(left: Range, right: Range) -> Range:
    """``+``. Raises DataError 22000 if there is a gap."""
    if (left.end < right.start or right.end < left.start) and not (left.empty or right.empty):
        raise DataError("result of range union would not be contiguous")
    return merged(left, right)


def intersection(left: Range, right: Range) -> Range:
    """``*``."""
    return type(left)(max(left.start, right.start), min(left.end, right.end))


def difference(left: Range, right: Range) -> Range:
    """``-``. Raises DataError 22000 if two parts remain."""
    if right.end <= left.start or left.end <= right.start:
        return left
    if left.start < right.start and right.end < left.end:
        raise DataError("result of range difference would not be contiguous")
    return type(left)(left.start, right.start) if left.start < right.start else type(left)(right.end, left.end)


def _part_after(parts: tuple[Range, ...], cut: Cut) -> Range | None:
    """The first part that ends after a cut."""
    at = bisect_right(parts, cut, key=_END)
    return parts[at] if at < len(parts) else None


def contains_value(outer: Extent, value: Any) -> bool:
    """Whether one of the parts contains a value of the subtype."""
    part = _part_after(outer.parts, (1, value, 0))
    return part is not None and part.start <= (1, value, 0)


def contains(outer: Extent, inner: Extent) -> bool:
    """Whether each part of `inner` lies in a part of `outer`."""
    found = ((one, _part_after(outer.parts, one.start)) for one in yielding(inner.parts))
    return all(part is not None and part.start <= one.start and one.end <= part.end for one, part in found)


def overlaps(left: Extent, right: Extent) -> bool:
    """Whether two sets have a value in common."""
    return next(_common_parts(left.parts, right.parts), None) is not None


def _common_parts(left: tuple[Range, ...], right: tuple[Range, ...]) -> Iterator[Range]:
    i = j = 0
    while i < len(left) and j < len(right):
        if preempted:
            give_way()
        if not (common := intersection(left[i], right[j])).empty:
            yield common
        i, j = (i + 1, j) if left[i].end < right[j].end else (i, j + 1)


def set_union(left: Multirange, right: Multirange) -> Multirange:
    """``+`` of multiranges."""
    return type(left)(left.parts + right.parts)


def set_intersection(left: Multirange, right: Multirange) -> Multirange:
    """``*`` of multiranges."""
    return type(left)(_common_parts(left.parts, right.parts))


def set_difference(left: Multirange, right: Multirange) -> Multirange:
    """``-`` of multiranges."""
    cuts = [FIRST, *(cut for part in yielding(right.parts) for cut in (part.start, part.end)), LAST]
    return set_intersection(left, type(left)(map(left.range, cuts[::2], cuts[1::2])))
