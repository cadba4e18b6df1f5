"""Converts values between the two sides of a foreign key whose columns store equal values differently.

Certification uses these casts, so they depend on no setting, and a cluster applies them only from feature level 4 on.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from exdbsql.schema.errors import DataError
from exdbsql.schema.types.sql_types import SqlType

Cast = Callable[[Any], Any]


def key_cast(types: Sequence[tuple[SqlType, SqlType]], is_active: Callable[[], bool]) -> Cast | None:
    """The cast of a referencing value to the referenced form, or None if no pair of types needs one."""
    casts = [column_cast(*pair) for pair in types]
    if not any(casts):
        return None

    def apply(cast: Cast | None, value: Any) -> Any:
        return value if cast is None or value is None or not is_active() else cast(value)

    return partial(apply, casts[0]) if len(casts) == 1 else lambda value: tuple(map(apply, casts, value))


def column_cast(child: SqlType, parent: SqlType) -> Cast | None:
    """Like `key_cast`, for one column and a value that is not NULL."""
    if child != parent and "character" in (child.name, parent.name):
        length = (parent.name == "character" and parent.length) or 0
        return lambda text: text.rstrip(" ").ljust(length)
    is_exact = child.is_float or child.name == "smallint" or (child.name == "integer" and parent.name != "real")
    return partial(_rounded, parent) if parent.is_float and not is_exact else None


def _rounded(target: SqlType, number: Any) -> Any:
    try:
        return target.coerce(number)
    except DataError:  # out of range, so it equals no referenced value
        return number


def cascaded(value: Any, parent: SqlType, child: SqlType) -> Any:
    """Prepare a referenced value for the `coerce` of the referencing type, which does not know the source type."""
    if parent.name == "character":
        return value.rstrip(" ")
    return f"{value:z.6g}" if parent.name == "real" and child.name == "numeric" else value
