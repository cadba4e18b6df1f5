"""Makes and inspects UUIDs (RFC 9562).

One system call supplies the random bits of many, because it is slow and releases the GIL.
"""

import os
from datetime import UTC, datetime, timedelta
from struct import Struct
from time import time_ns
from typing import Final
from uuid import UUID

from exdbsql.schema.errors import DataError
from exdbsql.schema.sqlstate import DATETIME_FIELD_OVERFLOW
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.interval_arithmetic import add_interval

_RANDOM_BITS: Final = 0xFFFFFFFF_FFFF_0FFF_3FFF_FFFFFFFFFFFF
_VERSION_4: Final = 0x00000000_0000_4000_8000_000000000000
_RANDOM_BITS_7: Final = 0x3FFF_FFFFFFFFFFFF
_VERSION_7: Final = 0x00000000_0000_7000_8000_000000000000

_UNIX_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_GREGORIAN_EPOCH: Final = datetime(1582, 10, 15, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_STEP_NS: Final = 245
"""Just over the resolution of version 7, which divides a millisecond into 4,096 parts."""

_BLOCK: Final = Struct("16s" * 64)
_unused: Final[list[bytes]] = []


class _AscendingClock:
    """The system clock, except that each reading is at least a step after the previous one."""

    def __init__(self) -> None:
        self._last_ns = 0
        self.renew_lock()

    def renew_lock(self) -> None:
        self._lock = new_lock()

    def read_ns(self) -> int:
        with self._lock:
            self._last_ns = max(time_ns(), self._last_ns + _STEP_NS)
            return self._last_ns


_clock: Final = _AscendingClock()

if hasattr(os, "register_at_fork"):  # not on Windows, which has no fork
    os.register_at_fork(after_in_child=_unused.clear)
    os.register_at_fork(after_in_child=_clock.renew_lock)


def random_uuid() -> UUID:
    """Like `uuid.uuid4`. Any thread may call it."""
    return UUID(int=_random_bits() & _RANDOM_BITS | _VERSION_4)


def _random_bits() -> int:
    while True:
        try:
            return int.from_bytes(_unused.pop())
        except IndexError:
            _unused.extend(_BLOCK.unpack(os.urandom(_BLOCK.size)))


def time_ordered_uuid(shift: Interval | None = None) -> UUID:
    """A UUID of version 7. Those without a `shift` ascend within a process. Raises DataError 22008 before 1970."""
    moment_ns = _clock.read_ns()
    if shift is not None:
        now = _UNIX_EPOCH + moment_ns // 1000 * _MICROSECOND
        moment_ns += (add_interval(now, shift) - now) // _MICROSECOND * 1000
    if moment_ns < 0:
        raise DataError("timestamp out of range for UUID version 7", sqlstate=DATETIME_FIELD_OVERFLOW)
    milliseconds, fraction = divmod(moment_ns * 4096 // 1_000_000, 4096)
    return UUID(int=milliseconds << 80 | fraction << 64 | _VERSION_7 | _random_bits() & _RANDOM_BITS_7)


def version_of(value: UUID) -> int | None:
    """The version, or None for a variant other than that of the RFC."""
    return value.version


def timestamp_of(value: UUID) -> datetime | None:
    """The time in a UUID of version 1 or 7, or None. Raises DataError 22008 after the year 9999."""
    if value.version == 1:
        return _GREGORIAN_EPOCH + value.time // 10 * _MICROSECOND
    if value.version == 7:
        return add_interval(_UNIX_EPOCH, Interval(microseconds=(value.int >> 80) * 1000))
    return None
