"""The values of time with time zone, and their text and binary formats."""

from dataclasses import dataclass
from datetime import UTC, datetime, time, timedelta, timezone, tzinfo
from struct import Struct
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.datetime_types import MAX_SECOND_DIGITS
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened
from exdbsql.schema.values.datetime_text import BadSpelling, read_zoned_time
from exdbsql.schema.values.interval import MICROSECONDS_PER_DAY
from exdbsql.schema.values.session_zone import in_session_zone, offset_text
from exdbsql.schema.values.time_zones import localized
from exdbsql.schema.values.typed_value import OrderedByKey

NAME: Final = "time with time zone"
SECOND: Final = 1_000_000

_LAYOUT: Final = Struct("!qi")
_OFFSET_LIMIT: Final = 16 * 3600
_INVALID_TIME_ZONE_DISPLACEMENT: Final = "22009"


@dataclass(frozen=True, slots=True)
class TimeTz(OrderedByKey):
    """A local time from 00:00 to 24:00, and its offset. The same instant in two zones gives two different values."""

    microseconds: int
    seconds_east: int

    type_name = NAME

    def __post_init__(self) -> None:
        if not 0 <= self.microseconds <= MICROSECONDS_PER_DAY:
            raise DataError("time out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)
        if abs(self.seconds_east) >= _OFFSET_LIMIT:
            raise DataError("time zone displacement out of range", sqlstate=_INVALID_TIME_ZONE_DISPLACEMENT)

    @property
    def utc_microseconds(self) -> int:
        """The time since midnight in UTC. It may be negative or exceed a day."""
        return self.microseconds - self.seconds_east * SECOND

    @property
    def zone(self) -> timezone:
        """The offset as a fixed zone."""
        return timezone(timedelta(seconds=self.seconds_east))

    def clock(self) -> time:
        """The local time. Raises DataError 22008 for 24:00, which the type time lacks."""
        if self.microseconds == MICROSECONDS_PER_DAY:
            raise DataError(f'time out of range: "{self}"', sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)
        return (datetime.min + timedelta(microseconds=self.microseconds)).time()

    def byte_size(self) -> int:
        return _LAYOUT.size

    def to_python(self) -> time | TimeTz:
        return self if self.microseconds == MICROSECONDS_PER_DAY else self.clock().replace(tzinfo=self.zone)

    def sort_key(self) -> tuple[int, int]:
        return self.utc_microseconds, -self.seconds_east

    def __str__(self) -> str:
        seconds, fraction = divmod(self.microseconds, SECOND)
        digits = f".{fraction:06}".rstrip("0") if fraction else ""
        offset = offset_text(timedelta(seconds=self.seconds_east))
        return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{digits}{offset}"


def offset_on(day: datetime | None, elapsed: timedelta, zone: tzinfo | None) -> int:
    """The seconds east of UTC at a local time. The defaults are today and the session's zone."""
    zone = zone or date_style.current.get().zone or UTC
    offset = zone.utcoffset(None)
    if offset is None:
        day = day or datetime.combine(datetime.now(zone), time())
        offset = localized(day + elapsed, zone).utcoffset() or timedelta()
    return int(offset.total_seconds())


def _local(elapsed: timedelta, day: datetime | None, zone: tzinfo | None) -> TimeTz:
    return TimeTz(elapsed // timedelta.resolution, offset_on(day, elapsed, zone))


def _of_clock(value: time | datetime) -> TimeTz:
    """A value without a zone is a local time in the session's zone."""
    elapsed = timedelta(hours=value.hour, minutes=value.minute, seconds=value.second, microseconds=value.microsecond)
    offset = value.utcoffset()
    return _local(elapsed, None, value.tzinfo if offset is None else timezone(offset))


def _read(text: str) -> TimeTz:
    style = date_style.current.get()
    try:
        value = _local(*read_zoned_time(text, style.order or "MDY"))
    except BadSpelling:
        message = f'invalid input syntax for type {NAME}: "{shortened(text)}"'
        raise DataError(message, sqlstate=sqlstate.INVALID_DATETIME_FORMAT) from None
    except ValueError, OverflowError:
        message = f'date/time field value out of range: "{shortened(text)}"'
        raise DataError(message, sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW) from None
    if style.spellings is not None:  # A definition keeps the offset that its author's zone gave.
        style.spellings[text] = str(value)
    return value


def _conversions(t: Modifiers) -> Conversions:
    unit = 1 if t.precision is None else 10 ** (MAX_SECOND_DIGITS - t.precision)

    def coerce(value: Any) -> Any:
        if value is None:
            return None
        if isinstance(value, str):
            value = _read(value)
        elif isinstance(value, (time, datetime)):
            value = _of_clock(in_session_zone(value) if isinstance(value, datetime) else value)
        elif not isinstance(value, TimeTz):
            raise mismatch(NAME, value)
        return value if unit == 1 else TimeTz((value.microseconds + unit // 2) // unit * unit, value.seconds_east)

    return Conversions(None, None, coerce, coerce, str)


def _decode(data: bytes) -> TimeTz:
    microseconds, seconds_west = _LAYOUT.unpack(data)
    return TimeTz(microseconds, -seconds_west)


TYPES: Final = (
    TypeDefinition(
        NAME, "timetz", 1266, 1270, 12, "Ddp", 112, _conversions, ("timetz",), io_prefix="timetz_", accepts=(time,),
        binary=BinaryForm(lambda value: _LAYOUT.pack(value.microseconds, -value.seconds_east), _decode),
    ),
)  # fmt: skip
