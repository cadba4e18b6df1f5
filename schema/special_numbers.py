"""Re-exports :mod:`exdbsql.schema.values.special_numbers`. Pickled rows refer to this path."""

from exdbsql.schema.values.special_numbers import (
    DECIMAL_INFINITY,
    DECIMAL_MINUS_INFINITY,
    DECIMAL_NAN,
    NAN,
    NotANumber,
    SpecialNumeric,
    ordered_float,
    special,
)

__all__ = [
    "DECIMAL_INFINITY",
    "DECIMAL_MINUS_INFINITY",
    "DECIMAL_NAN",
    "NAN",
    "NotANumber",
    "SpecialNumeric",
    "ordered_float",
    "special",
]
