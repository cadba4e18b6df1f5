"""The values ``infinity`` and ``-infinity`` of date, timestamp and timestamptz.

They are instances of subclasses of `date` and `datetime`, so Python compares them with finite values directly. Their
fields are those of the latest or earliest finite value, but they are not equal to it.
"""

from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.values.array import Array


class Infinite:
    """The comparisons, arithmetic and text that all infinite values share."""

    __slots__ = ()

    @property
    def sign(self: Any) -> int:
        """1 for infinity, -1 for -infinity."""
        return 1 if self.year > 1 else -1

    def __eq__(self, other: object) -> bool:
        return self.sign == _sign(other)

    def __ne__(self, other: object) -> bool:
        return self.sign != _sign(other)

    def __lt__(self, other: object) -> bool:
        return self.sign < _sign(other) if isinstance(other, date) else NotImplemented

    def __le__(self, other: object) -> bool:
        return self.sign <= _sign(other) if isinstance(other, date) else NotImplemented

    def __gt__(self, other: object) -> bool:
        return self.sign > _sign(other) if isinstance(other, date) else NotImplemented

    def __ge__(self, other: object) -> bool:
        return self.sign >= _sign(other) if isinstance(other, date) else NotImplemented

    def __hash__(self) -> int:
        return self.sign

    def __add__(self, other: Any) -> Any:
        return self

    def __sub__(self, other: Any) -> Any:
        return self if isinstance(other, timedelta) else self.__rsub__(other)

    def __rsub__(self, other: Any) -> Any:
        kind = "timestamps" if isinstance(self, datetime) else "dates"
        raise DataError(f"cannot subtract infinite {kind}", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)

    def isoformat(self, *arguments: Any, **options: Any) -> str:
        """``infinity`` or ``-infinity``."""
        return "infinity" if self.sign > 0 else "-infinity"

    def __repr__(self) -> str:
        return f"<{self.isoformat()}>"


def _sign(value: object) -> int:
    return value.sign if isinstance(value, Infinite) else 0


class InfiniteDate(Infinite, date):
    """An infinite date."""

    __slots__ = ()


class InfiniteTimestamp(Infinite, datetime):
    """An infinite timestamp. With the zone UTC, it is a timestamptz."""

    __slots__ = ()

    def date(self) -> InfiniteDate:
        """The infinite date of the same sign."""
        return INFINITE_DATE[self.sign]

    def astimezone(self, tz: Any = None) -> Any:
        """The infinite timestamptz of the same sign, which is the same in every zone."""
        return INFINITE_TIMESTAMPTZ[self.sign]

    def replace(self, *fields: Any, **named: Any) -> Any:
        """Add or remove the time zone. Other changes have no effect."""
        return (INFINITE_TIMESTAMPTZ if named.get("tzinfo", self.tzinfo) else INFINITE_TIMESTAMP)[self.sign]


_LAST: Final = (9999, 12, 31, 23, 59, 59, 999_999)
INFINITE_DATE: Final = {1: InfiniteDate(9999, 12, 31), -1: InfiniteDate(1, 1, 1)}
INFINITE_TIMESTAMP: Final = {1: InfiniteTimestamp(*_LAST), -1: InfiniteTimestamp(1, 1, 1)}
INFINITE_TIMESTAMPTZ: Final = {1: InfiniteTimestamp(*_LAST, UTC), -1: InfiniteTimestamp(1, 1, 1, tzinfo=UTC)}


def midnight(day: date) -> datetime:
    """The timestamp at which a finite or infinite date begins."""
    return INFINITE_TIMESTAMP[day.sign] if type(day) is InfiniteDate else datetime(day.year, day.month, day.day)


def any_infinite(values: Sequence[Any]) -> bool:
    """Whether one of the values, or an element of an array among them, is infinite."""
    classes = set(map(type, values))
    if Array in classes:
        return any(any_infinite(value.elements) for value in values if value is not None)
    return InfiniteDate in classes or InfiniteTimestamp in classes
