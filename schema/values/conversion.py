"""The conversion functions that every SQL type provides, and their errors.

A type consists of a name, parameters and one `Conversions` value. The modules in :mod:`exdbsql.schema.types` implement
the conversions.

Conversion to the stored form follows PostgreSQL's assignment casts (manual, "CREATE CAST" and section 10.4). A `str` is
read as an untyped literal, so an integer column accepts ``'42'``. It does not accept a `bool`.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError, beyond_range
from exdbsql.schema.values.typed_value import TypedValue


class Conversions(NamedTuple):
    """The conversion functions of one SQL type. Only `coerce` accepts and returns None.

    Attributes:
        exact: the Python class whose values may be stored as they are once `guard` holds; None where there is none.
        guard: Python source of a test, with ``{v}`` for the variable, that is true only for values that need no
            conversion; its free names are in :data:`exdbsql.schema.types.sql_types.GUARD_NAMES`. None where every value converts.
        coerce: any Python value, None included, to the stored form.
        parse: text as in a literal to the stored form.
        format: stored form to PostgreSQL's text output.
    """

    exact: type | None
    guard: str | None
    coerce: Callable[[Any], Any]
    parse: Callable[[str], Any]
    format: Callable[[Any], str]


SQL_NAME_OF_CLASS: dict[str, str] = {
    "bool": "boolean",
    "int": "integer",
    "float": "double precision",
    "Decimal": "numeric",
    "str": "text",
    "bytes": "bytea",
    "bytearray": "bytea",
    "memoryview": "bytea",
    "date": "date",
    "time": "time without time zone",
    "datetime": "timestamp",
    "UUID": "uuid",
    "timedelta": "interval",
    "Interval": "interval",
    "Jsonb": "jsonb",
    "Array": "array",
    "EnumValue": "enum",
}


def mismatch(type_name: str, value: object) -> ProgrammingError:
    """The error for a value whose Python class does not convert to the type (42804)."""
    class_name = type(value).__name__
    known_as = SQL_NAME_OF_CLASS.get(class_name)
    given = f"a Python {class_name}" + (f" ({known_as})" if known_as else "")
    hint = "Decode the bytes first." if known_as == "bytea" else None
    return ProgrammingError(
        f"{given} cannot be converted to type {type_name}", sqlstate=sqlstate.DATATYPE_MISMATCH, hint=hint
    )


def unreadable(type_name: str, text: str, *, hint: str | None = None) -> DataError:
    """The error for text that does not read as the type (22P02)."""
    message = f'invalid input syntax for type {type_name}: "{shortened(text)}"'
    return DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION, hint=hint)


def out_of_range(type_name: str, value: object = None) -> DataError:
    """The error for a value beyond the type's range (22003)."""
    if value is None or isinstance(value, int):  # Python refuses to print integers of thousands of digits
        return beyond_range(f"{type_name} out of range")
    return beyond_range(f'value "{shortened(str(value))}" is out of range for type {type_name}')


def shortened(text: str, limit: int = 60) -> str:
    """`text`, cut to `limit` characters for a message."""
    return text if len(text) <= limit else text[:limit] + "..."


def text_input(type_name: str, parse: Callable[[str], Any]) -> Conversions:
    """The conversions of a type whose values are of the class `TypedValue`, and that accepts only these and text."""

    def coerce(value: Any) -> Any:
        if value is None or (isinstance(value, TypedValue) and value.type_name == type_name):
            return value
        if not isinstance(value, str):
            raise mismatch(type_name, value)
        return parse(value)

    return Conversions(None, None, coerce, coerce, str)
