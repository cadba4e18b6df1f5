"""Tells apart values that SQL compares as equal, such as 1.0 and 1.00, 0 and -0, or '1 month' and '30 days'."""

from typing import Any

from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record


def identical(a: Any, b: Any) -> bool:
    """Whether one value can replace the other in any expression."""
    if a is b:
        return True
    if type(a) is not type(b) or a != b:
        return False
    if isinstance(a, Array):
        return all(map(identical, a.flat(), b.flat()))
    if isinstance(a, Record):
        return all(map(identical, a.values, b.values))
    return type(a) in (int, str, bytes) or str(a) == str(b)
