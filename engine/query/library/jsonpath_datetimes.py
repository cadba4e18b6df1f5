"""The date and time items of jsonpath, which ``.datetime()`` makes of strings."""

import re
from datetime import UTC, date, datetime, time, timedelta, timezone
from typing import Final

from exdbsql.engine.query.library.datetime_reading import read_exactly
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.types.datetime_types import format_time
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.session_zone import in_session_zone, offset_text, with_zone

type Moment = date | time
"""A date, time or datetime. The last two keep the offset that their text had."""

_INVALID_ARGUMENT: Final = "22031"
_ISO: Final = re.compile(
    r"(?P<date>\d+-\d+-\d+)? (?P<between>[ T])? (?: (?P<time>\d+:\d+:\d+)(?P<fraction>\.\d+)? "
    r"(?P<zone>\ *[-+]\d+)? (?P<minutes>:\d+)? )?",
    re.VERBOSE | re.ASCII,
)
_ISO_FIELDS: Final = {"date": "YYYY-MM-DD", "time": "HH24:MI:SS", "fraction": ".US", "zone": "TZH", "minutes": ":TZM"}


def read_moment(item: object, template: str | None = None) -> Moment:
    """Apply ``.datetime()`` to an item. Without a template, the item must have an ISO 8601 form."""
    if not isinstance(item, str):
        raise DataError("jsonpath item method .datetime() can only be applied to a string", sqlstate=_INVALID_ARGUMENT)
    if template is not None:
        return read_exactly(item, template)
    problem = DataError(
        f'datetime format is not recognized: "{item}"', sqlstate=_INVALID_ARGUMENT, hint="Give .datetime() a template."
    )
    item = re.sub(r"(?<=\d) ?(Z|UTC|GMT)$", "+00", item, flags=re.IGNORECASE)
    found = _ISO.fullmatch(item)
    if not item or found is None or bool(found["between"]) != bool(found["date"] and found["time"]):
        raise problem
    fields = (_ISO_FIELDS.get(name, f'"{part}"') for name, part in found.groupdict().items() if part)
    try:
        return read_exactly(item, "".join(fields))
    except DataError:
        raise problem from None


def read_as(method: str, text: object, precision: int = 6, *, uses_zone: bool) -> Moment:
    """Apply ``.date()``, ``.time()``, ``.timestamp()`` or one of their ``_tz`` forms."""
    item = read_moment(text)
    wants_time, wants_zone = method in ("time", "time_tz"), method.endswith("_tz")
    has_zone, is_timestamp = getattr(item, "tzinfo", None) is not None, isinstance(item, datetime)
    if (method == "time_tz" and not has_zone) if is_timestamp else wants_time != isinstance(item, time):
        raise DataError(f'{method} format is not recognized: "{text}"', sqlstate=_INVALID_ARGUMENT)
    if has_zone != wants_zone and not uses_zone:
        message = f"cannot convert {type_name(item)} to {method} without the session's time zone"
        raise NotSupportedError(message, hint="Use the function whose name ends in _tz.")
    if isinstance(item, time):
        moment = datetime.combine(in_session_zone(datetime.now(UTC)).date(), item)
    else:
        moment = item if isinstance(item, datetime) else midnight(item)
        moment = in_session_zone(moment) if has_zone and method != "timestamp_tz" else moment
    if wants_zone and not has_zone:
        moment = in_session_zone(with_zone(moment))
    moment = moment.replace(tzinfo=timezone(moment.utcoffset() or timedelta()) if wants_zone else None)
    rounded = _rounded(moment, precision, half_down=not wants_time and moment.year < 2000)
    if wants_time and rounded.date() != moment.date():
        raise NotSupportedError("the time 24:00:00 is not supported in jsonpath")
    return rounded.timetz() if wants_time else rounded.date() if method == "date" else rounded


def _rounded(moment: datetime, precision: int, *, half_down: bool) -> datetime:
    """PostgreSQL rounds a half away from the year 2000."""
    unit = 10 ** max(6 - precision, 0)
    microseconds = (moment.microsecond + (unit - half_down) // 2) // unit * unit
    try:
        return moment.replace(microsecond=0) + timedelta(microseconds=microseconds)
    except OverflowError:
        raise DataError("timestamp out of range", sqlstate=_INVALID_ARGUMENT) from None


def as_sql_text(item: Moment) -> str:
    """The output of the item's SQL type."""
    if isinstance(item, time) and item.tzinfo:
        return format_time(item.replace(tzinfo=None)) + offset_text(item.utcoffset())
    return value_to_text(item)


def type_name(item: Moment) -> str:
    """The result of ``.type()``."""
    if not isinstance(item, (time, datetime)):
        return "date"
    return f"{'time' if isinstance(item, time) else 'timestamp'} {'with' if item.tzinfo else 'without'} time zone"


def as_string(item: Moment) -> str:
    """The JSON string for an item in a result."""
    if not isinstance(item, (time, datetime)) or isinstance(item, Infinite):
        return item.isoformat()
    day, clock = (f"{item.date()}T", item.time()) if isinstance(item, datetime) else ("", item.replace(tzinfo=None))
    return day + format_time(clock) + (offset_text(item.utcoffset(), with_minutes=True) if item.tzinfo else "")


def comparable(a: Moment, b: Moment, *, uses_zone: bool) -> tuple[object, object] | None:
    """Two values that are ordered as the items are, or None for a time and a date.

    Raises:
        NotSupportedError: only one item has an offset, and the function may not use the session's time zone.
    """
    if isinstance(a, time) != isinstance(b, time):
        return None
    zoned = [getattr(item, "tzinfo", None) is not None for item in (a, b)]
    if zoned[0] != zoned[1] and not uses_zone:
        raise NotSupportedError(
            f"cannot compare {type_name(a)} and {type_name(b)} without the session's time zone",
            hint="Use the function whose name ends in _tz.",
        )
    return _sort_key(a, any(zoned)), _sort_key(b, any(zoned))


def _sort_key(item: Moment, zoned: bool) -> object:
    if not isinstance(item, time):
        moment = item if isinstance(item, datetime) else midnight(item)
        return with_zone(moment) if zoned and moment.tzinfo is None else moment
    if not zoned:
        return item
    offset = (item.utcoffset() if item.tzinfo else in_session_zone(datetime.now(UTC)).utcoffset()) or timedelta()
    return datetime.combine(date(2000, 1, 1), item, timezone(offset)), -offset
