"""Formats the values of a column as text. The results equal those of `SqlType.format`, with less work per value."""

from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime
from itertools import repeat
from operator import attrgetter, is_, itemgetter
from typing import Any, Final
from uuid import UUID

from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values import date_style
from exdbsql.schema.values.json_text import SCALAR_WRITERS, write
from exdbsql.schema.values.jsonb import Jsonb, member_columns
from exdbsql.schema.values.session_zone import offset_text

_PLAIN: Final = frozenset((type(None), bool, int, str, date))
"""Equal values of one of these classes have the same form."""
_SAMPLE: Final = 16
_HOURS: Final = [f" {hour:02}" for hour in range(24)]
_SIXTIETHS: Final = [f":{number:02}" for number in range(60)]


def around_nulls[T](convert: Callable[[Sequence[Any]], Sequence[T]], values: Sequence[Any], null: T) -> Sequence[T]:
    """Convert the values that are not NULL in one call, and put `null` elsewhere. Repeated values convert once."""
    is_plain = type(values[0]) in _PLAIN and _PLAIN.issuperset(map(type, sample := values[:_SAMPLE]))
    if is_plain and 2 * len(set(sample)) < _SAMPLE < len(values) and _PLAIN.issuperset(map(type, values)):
        distinct = list(set(values) - {None})
        known = {None: null, **dict(zip(distinct, convert(distinct) if distinct else (), strict=True))}
        return tuple(itemgetter(*values)(known))
    if is_plain and values[0] is not None and all(values):
        return convert(values)
    present = [value for value in values if value is not None]
    if len(present) == len(values):
        return convert(present)
    converted = iter(convert(present) if present else ())
    return [null if value is None else next(converted) for value in values]


def text_column(kind: SqlType, values: Sequence[Any]) -> Sequence[str]:
    """The texts of values that are not NULL, in the current date style."""
    if kind.is_integer:
        return list(map(repr, values))
    if kind.is_text:
        return values if set(map(type, values)) == {str} else list(map(str, values))
    special = None if kind.definition is None else _SPECIAL.get(kind.name)
    return (special and special(values)) or list(map(kind.format, values))


def _booleans(values: Sequence[bool]) -> list[str]:
    return ["t" if value else "f" for value in values]


def _uuids(values: Sequence[UUID]) -> list[str]:
    digits = b"".join([value.int.to_bytes(16) for value in values]).hex().encode()
    texts = bytearray(b"00000000-0000-0000-0000-000000000000 " * len(values))
    for source, target in enumerate(at for at in range(36) if at not in (8, 13, 18, 23)):
        texts[target::37] = digits[source::32]
    return texts.decode().split()


def _is_iso(values: Sequence[date], finite: type) -> bool:
    return date_style.current.get().output == "ISO" and set(map(type, values)) == {finite}


def _each_distinct(convert: Callable[[Any], str], values: Sequence[Any]) -> list[str]:
    texts = {value: convert(value) for value in set(values)}
    return list(map(texts.__getitem__, values))


def _days(values: Sequence[date]) -> list[str]:
    return _each_distinct(lambda day: date.fromordinal(day).isoformat(), list(map(date.toordinal, values)))


def _moments(values: Sequence[datetime], offsets: Sequence[str]) -> list[str]:
    return [
        f"{day}{_HOURS[v.hour]}{_SIXTIETHS[v.minute]}{_SIXTIETHS[v.second]}"
        f"{'.' + repr(v.microsecond).zfill(6).rstrip('0') if v.microsecond else ''}{offset}"
        for v, day, offset in zip(values, _days(values), offsets, strict=True)
    ]


def _zoned_moments(values: Sequence[datetime]) -> list[str] | None:
    zone = date_style.current.get().zone
    if not _is_iso(values, datetime) or not all(map(is_, map(attrgetter("tzinfo"), values), repeat(UTC))):
        return None
    if zone is None:
        return _moments(values, ["+00"] * len(values))
    try:
        local = list(map(datetime.astimezone, values, repeat(zone)))
    except OverflowError:
        return None
    return _moments(local, _each_distinct(offset_text, list(map(zone.utcoffset, local))))


def _documents(values: Sequence[Jsonb]) -> list[str] | None:
    """Objects with the same keys are written key by key."""
    if (alike := member_columns(values)) is None:
        return None
    keys, columns = alike
    classes = [set(map(type, nodes)) for nodes in columns]
    if not all(len(one) == 1 and one <= SCALAR_WRITERS.keys() for one in classes):
        return None
    members = [map(SCALAR_WRITERS[type(nodes[0])], nodes) for nodes in columns]
    template = "{" + ", ".join(f"{write(key).replace('%', '%%')}: %s" for key in keys) + "}"
    try:
        return list(map(template.__mod__, zip(*members, strict=True)))
    except ValueError:  # an int of very many digits
        return None


_SPECIAL: Final[dict[str, Callable[[Sequence[Any]], list[str] | None]]] = {
    "boolean": _booleans,
    "uuid": _uuids,
    "date": lambda values: _days(values) if _is_iso(values, date) else None,
    "timestamp without time zone": lambda values: (
        _moments(values, [""] * len(values)) if _is_iso(values, datetime) else None
    ),
    "timestamp with time zone": _zoned_moments,
    "jsonb": _documents,
}
"""A function returns None for values that need the general conversion."""
