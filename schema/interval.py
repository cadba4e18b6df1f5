"""Re-exports :mod:`exdbsql.schema.values.interval`. Pickled rows refer to this path."""

from exdbsql.schema.values.interval import (
    DAYS_PER_MONTH,
    MICROSECONDS_PER_DAY,
    MICROSECONDS_PER_SECOND,
    MONTHS_PER_YEAR,
    Interval,
    interval_out_of_range,
)

__all__ = [
    "DAYS_PER_MONTH",
    "MICROSECONDS_PER_DAY",
    "MICROSECONDS_PER_SECOND",
    "MONTHS_PER_YEAR",
    "Interval",
    "interval_out_of_range",
]
