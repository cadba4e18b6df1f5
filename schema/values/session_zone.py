"""The setting TimeZone, and conversions between UTC and local time. `date_style.current` holds the zone in force."""

import re
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_option
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.date_style import current
from exdbsql.schema.values.time_zones import find_zone, iana_name, iana_zone, localized

_UTC_NAMES: Final = {name.lower(): name for name in ("UTC", "GMT", "Etc/UTC", "Etc/GMT")}
EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LAST_DAY: Final = datetime.max.toordinal()
_MOST_DAYS: Final = 20_000
_combine: Final = datetime.combine
_HOURS: Final = re.compile(r"[+-]?\d{1,2}(\.\d*)?", re.ASCII)


@text_cache(256)
def parse_zone(value: str) -> tuple[str, tzinfo | None]:
    """The name that SHOW gives for a value of TimeZone, and the zone, which is None for UTC.

    Raises:
        ProgrammingError: 22023.
    """
    if name := _UTC_NAMES.get(value.lower()):
        return name, None
    if name := iana_name(value):
        return name, iana_zone(name)
    name = value.upper()
    if _HOURS.fullmatch(value):  # A number counts hours east, and a POSIX offset counts hours west.
        east = offset_text(timedelta(seconds=round(float(value) * 3600)))
        name = f"<{east}>{'-' if east[0] == '+' else '+'}{east[1:]}"
    zone = find_zone(name) if name[-1:].isdigit() and name.isprintable() else None
    if zone is None:
        raise invalid_option(
            f'invalid value for parameter "TimeZone": "{shortened(value)}"',
            hint="Give a name such as Europe/Berlin, or a number of hours east of UTC.",
        )
    offset = zone.utcoffset(None)
    return name, timezone(offset, name.rstrip("+-:0123456789").strip("<>")) if offset else None


def offset_text(offset: timedelta | None, *, with_minutes: bool = False) -> str:
    """An offset as ``+01``, ``-03:30`` or ``+00:53:28``."""
    total = int(offset.total_seconds()) if offset else 0
    minutes, seconds = divmod(abs(total), 60)
    text = f"{'-' if total < 0 else '+'}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}".removesuffix(":00")
    return text if with_minutes else text.removesuffix(":00")


def converted(moment: datetime, zone: tzinfo) -> datetime:
    """An aware value in another zone. DataError 22008 if it leaves the range of years."""
    try:
        return moment.astimezone(zone)
    except OverflowError:
        raise _out_of_range() from None


def _out_of_range() -> DataError:
    return DataError("timestamp out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)


def in_session_zone(moment: datetime) -> datetime:
    """A timestamptz with the fields and offset of the session's zone. A timestamp is returned unchanged."""
    zone = current.get().zone
    return moment if zone is None or moment.tzinfo is None else converted(moment, zone)


def displayed(moment: datetime) -> datetime:
    """Like `in_session_zone`, but a value stays in UTC if its local year is out of range."""
    try:
        return in_session_zone(moment)
    except DataError:
        return moment


def local_time(moment: datetime, zone: tzinfo) -> datetime:
    """The timestamp that the clocks of a zone show at a moment."""
    try:
        local = moment.astimezone(zone)
    except OverflowError:
        raise _out_of_range() from None
    if type(local) is datetime and not local.fold:
        return _combine(local, local.time())  # faster than replace
    return local.replace(tzinfo=None, fold=0)


class WallClock(dict[int, datetime | None]):
    """Speeds up `local_time` for many rows, by remembering the offset of each day in UTC.

    The key is the day's ordinal. The value is the local time of `EPOCH` by that offset, or None if the offset changes.
    """

    def __init__(self, zone: tzinfo) -> None:
        self.zone = zone

    def __missing__(self, day: int) -> datetime | None:
        if not 2 < day < _LAST_DAY - 1 or len(self) > _MOST_DAYS:
            return None
        start = datetime.fromordinal(day).replace(tzinfo=UTC)
        first, last = (local_time(t, self.zone) - (t - EPOCH) for t in (start, start + timedelta(1)))
        origin = self[day] = first if first == last else None
        return origin


def moment_of(local: datetime, zone: tzinfo) -> datetime:
    """The timestamptz at which the clocks of a zone show a time."""
    return converted(localized(local, zone), UTC)


def without_zone(moment: datetime) -> datetime:
    """The local time of a timestamptz."""
    return moment if moment.tzinfo is None else local_time(moment, current.get().zone or moment.tzinfo)


def with_zone(local: datetime) -> datetime:
    """The timestamptz of a local time."""
    zone = current.get().zone
    if zone is not None:
        return moment_of(local, zone)
    return _combine(local, local.time(), UTC) if type(local) is datetime else local.replace(tzinfo=UTC)


def in_utc[T](work: Callable[..., T], *arguments: Any) -> T:
    """Call `work`, which binds or evaluates a stored definition, in UTC and with the default output formats."""
    style = current.get()
    if style.zone is None and not style.iso_intervals and not style.escapes_bytes:
        return work(*arguments)
    return replace(style, zone=None, iso_intervals=False, escapes_bytes=False).run(work, *arguments)
