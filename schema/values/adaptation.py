"""Converts parameter values of NumPy, pandas and `enum` to the classes that SQL types accept.

Neither library is imported: if a value of theirs exists, its module is already in `sys.modules`. Callers on a hot path
test ``type(value) in NATIVE_CLASSES`` before they call `adapt`.
"""

import sys
from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any, Final
from uuid import UUID

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError, invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import MAX_DIMENSIONS
from exdbsql.schema.values.interval import MONTHS_PER_YEAR, Interval, interval_out_of_range

NATIVE_CLASSES: Final = frozenset(
    {type(None), bool, int, float, Decimal, str, bytes, date, time, datetime, timedelta, Interval, UUID, dict}
)
"""Common classes whose values `adapt` returns unchanged. `Jsonb` adapts the members of a dict."""

_BELOW_MICROSECOND: Final = ("ns", "ps", "fs", "as")
_MONTHS_BY_UNIT: Final = {"Y": MONTHS_PER_YEAR, "M": 1}
_Adapter = Callable[[Any], Any]


def adapt(value: Any, depth: int = MAX_DIMENSIONS) -> Any:
    """The equivalent standard value, or `value` itself if there is none. Missing values become None.

    Raises:
        DataError: a date or duration is out of range (22008).
    """
    if isinstance(value, (list, tuple)):
        return adapt_all(value, depth - 1) if depth else value
    kind: type = type(value)
    adapter = _adapter(kind)
    return value if adapter is None else adapter(value)


def adapt_all(values: Sequence[Any], depth: int = MAX_DIMENSIONS) -> Sequence[Any]:
    """Adapt each value. The sequence is not copied if all values are native."""
    if NATIVE_CLASSES.issuperset(map(type, yielding(values))):
        return values
    return [value if type(value) in NATIVE_CLASSES else adapt(value, depth) for value in values]


@lru_cache(1024)
def _adapter(kind: type) -> _Adapter | None:
    if issubclass(kind, Enum):
        # msgpack sends a member of a mixed-in class as that class, without calling `adapt`.
        mixed_in = ((str, str.__str__), (int, int.__int__), (float, float.__float__), (bytes, bytes))
        return _first(kind, *mixed_in, (Enum, lambda member: adapt(member.value)))
    libraries = {base.__module__.partition(".")[0] for base in kind.__mro__}
    if "numpy" in libraries:
        numpy = sys.modules["numpy"]
        return _first(
            kind,
            (numpy.datetime64, _datetime64),
            (numpy.timedelta64, _timedelta64),  # a subclass of integer
            (numpy.integer, int),
            (numpy.floating, float),
            (numpy.bool_, bool),
            (numpy.str_, str.__str__),
            (numpy.bytes_, bytes),
            (numpy.void, lambda record: _elements(record) if record.dtype.names else record.tobytes()),
            (numpy.ndarray, _ndarray),
        )
    if "pandas" in libraries:
        pandas = sys.modules["pandas"]
        return _first(
            kind,
            ((type(pandas.NA), type(pandas.NaT)), lambda missing: None),
            (pandas.Timestamp, _timestamp),
            (pandas.Timedelta, lambda span: _timedelta64(span.to_timedelta64())),
            ((pandas.Series, pandas.Index, pandas.api.extensions.ExtensionArray), _elements),
        )
    return None


def _first(kind: type, *adapters: tuple[Any, _Adapter]) -> _Adapter | None:
    return next((adapter for classes, adapter in adapters if issubclass(kind, classes)), None)


def _elements(values: Any) -> Any:
    return adapt_all(list(values))


def _ndarray(array: Any) -> Any:
    if array.dtype.kind in "mMV":  # tolist() would turn nanoseconds into integers
        return _elements(array) if array.ndim else adapt(array[()])
    return adapt(array.tolist())


def _unit(value: Any) -> tuple[str, int]:
    unit: tuple[str, int] = sys.modules["numpy"].datetime_data(value.dtype)
    return unit


def _datetime64(value: Any) -> Any:
    moment = (value.astype("datetime64[us]") if _unit(value)[0] in _BELOW_MICROSECOND else value).item()
    if isinstance(moment, int):
        raise _timestamp_out_of_range(value)
    return moment


def _timestamp(value: Any) -> Any:
    if not date.min.year <= value.year <= date.max.year:
        raise _timestamp_out_of_range(value.to_datetime64())
    return value.to_pydatetime(warn=False)


def _timestamp_out_of_range(value: object) -> DataError:
    return DataError(f'timestamp out of range: "{value}"', sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)


def _timedelta64(value: Any) -> Any:
    unit, step = _unit(value)
    span = (value.astype("timedelta64[us]") if unit in _BELOW_MICROSECOND else value).item()
    if not isinstance(span, int):
        return span
    if unit in _MONTHS_BY_UNIT:
        return Interval(months=span * step * _MONTHS_BY_UNIT[unit])
    if unit == "generic":
        raise invalid_argument("a timedelta64 parameter needs a unit")
    raise interval_out_of_range()


def no_sequence(values: object) -> ProgrammingError:
    """The error for parameters that have no order or no length: a single value, a string, a set or a generator."""
    message = f"parameters must be a sequence such as (value,), not one {type(values).__name__}"
    return ProgrammingError(message, sqlstate="07001")
