r"""Conversions for text, varchar, char, bytea, boolean and uuid.

``character(n)`` is stored padded with spaces, as in PostgreSQL. The query layer makes comparisons ignore the padding.
Unlike in PostgreSQL, text may contain U+0000.

Every type except bytea converts to text on assignment. PostgreSQL would store ``\x6162`` for ``b'ab'``, which a Python
program rarely intends.
"""

import re
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, Error, invalid_argument
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.types.datetime_types import format_date, format_time, format_timestamp, format_timestamptz
from exdbsql.schema.types.number_types import has_invalid_padding
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import format_array
from exdbsql.schema.values.bytes_text import format_bytes
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened, unreadable
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.float_digits import as_real
from exdbsql.schema.values.inet import Inet
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.numbers import PrintedReal, format_double, format_numeric, format_real, integer_to_numeric
from exdbsql.schema.values.record import Record, format_record
from exdbsql.schema.values.typed_value import TypedValue, Unordered

MAX_LENGTH = 10_485_760  # PostgreSQL's bound for varchar(n) and char(n)

_TRUE_WORDS = ("true", "yes", "on", "1")
_FALSE_WORDS = ("false", "no", "off", "0")
_UUID_TEXT = re.compile(r"\s*(\{)?((?:[0-9a-fA-F]{4}-?){7}[0-9a-fA-F]{4})(?(1)\})\s*")
_BYTEA_ESCAPE = re.compile(rb"\\(?:([0-3][0-7]{2})|(\\))")


def value_to_text(value: Any) -> str:
    """A stored value of any type as ``CAST(value AS text)`` gives it; ProgrammingError 42804 for bytes and strangers."""
    if isinstance(value, str):
        return str.__str__(value)
    for classes, formatter in _TEXT_BY_CLASS:
        if isinstance(value, classes):
            return formatter(value)
    raise mismatch("text", value)


def _array_to_text(value: Array) -> str:
    first = next((one for one in value.flat() if one is not None), None)
    definition = TYPES.by_name[first.type_name] if isinstance(first, Unordered) else None
    return format_array(value, _element_to_text, definition.delimiter if definition else ",")


def _datetime_to_text(value: datetime) -> str:
    return format_timestamp(value) if value.tzinfo is None else format_timestamptz(value)


# bool before int and datetime before date: the former are subclasses of the latter.
_TEXT_BY_CLASS: tuple[tuple[type | tuple[type, ...], Callable[[Any], str]], ...] = (
    (bool, lambda value: "true" if value else "false"),
    (int, lambda value: format_numeric(integer_to_numeric(value))),  # repr() refuses integers of thousands of digits
    (PrintedReal, lambda value: format_real(as_real(value))),
    (float, format_double),
    (Decimal, format_numeric),
    (datetime, _datetime_to_text),
    (date, format_date),
    (time, format_time),
    ((UUID, Interval, Jsonb, EnumValue, Inet, TypedValue), str),
    (timedelta, lambda value: str(Interval.from_timedelta(value))),
    (Array, _array_to_text),
    (Record, lambda value: format_record(map(_field_to_text, value.values, value.attributes))),
)


def _field_to_text(value: Any, attribute: tuple[str, Any]) -> str | None:
    kind = attribute[1]
    return None if value is None else _element_to_text(value) if kind is None else kind.format(value)


def _element_to_text(value: Any) -> str:
    """A stored element of an array as the array's text has it: booleans as ``t`` and ``f``."""
    if isinstance(value, bool):
        return "t" if value else "f"
    return format_bytes(value) if isinstance(value, bytes) else value_to_text(value)


def value_in_message(value: Any) -> str:
    """A value of a key or row as the detail of an error shows it."""
    try:
        return "null" if value is None else _element_to_text(value)
    except Error:  # The key of an index need not be a SQL value.
        return str(value)


def text_conversions() -> Conversions:
    """Behaviour of text, and of character varying without a length."""

    def coerce(value: Any) -> str | None:
        if type(value) is str or value is None:
            return value
        return value_to_text(value)

    return Conversions(str, "type({v}) is str", coerce, str, str)


def fitted_conversions(fit: Callable[[str], str], guard: str) -> Conversions:
    """Behaviour of a string type that stores what `fit` makes of a value's text."""
    return Conversions(str, guard, lambda value: None if value is None else fit(value_to_text(value)), fit, str)


def varchar_conversions(length: int) -> Conversions:
    """Behaviour of character varying(length), in characters; blanks beyond the length are cut as SQL demands."""

    def fit(text: str) -> str:
        return text if len(text) <= length else _cut(text, length, f"character varying({length})")

    return fitted_conversions(fit, f"type({{v}}) is str and len({{v}}) <= {length}")


def char_conversions(length: int) -> Conversions:
    """Behaviour of character(length): padded with blanks to `length` characters."""

    def fit(text: str) -> str:
        return text.ljust(length) if len(text) <= length else _cut(text, length, f"character({length})")

    return fitted_conversions(fit, f"type({{v}}) is str and len({{v}}) == {length}")


def trimmed_conversions() -> Conversions:
    """Behaviour of a bpchar column. Trailing spaces are removed, so that equal values are equal as keys."""

    def trim(text: str) -> str:
        return text.rstrip(" ")

    return fitted_conversions(trim, "type({v}) is str and not {v}[-1:].isspace()")


def _cut(text: str, length: int, name: str) -> str:
    if text[length:].strip(" "):
        message = f"value too long for type {name}"
        detail = f'The value has {len(text)} characters: "{shortened(text)}".'
        raise DataError(message, sqlstate=sqlstate.STRING_DATA_RIGHT_TRUNCATION, detail=detail)
    return text[:length]


def bytea_conversions() -> Conversions:
    """Behaviour of bytea; its text has PostgreSQL's hex or escape format."""

    def coerce(value: Any) -> bytes | None:
        if type(value) is bytes or value is None:
            return value
        if isinstance(value, (bytes, bytearray, memoryview)):
            return bytes(value)
        if isinstance(value, str):
            return parse(value)
        raise mismatch("bytea", value)

    def parse(text: str) -> bytes:
        if not text.startswith("\\x"):
            return _parse_escaped_bytes(text)
        try:
            return bytes.fromhex(text[2:])
        except ValueError:
            message = f'invalid hexadecimal data for type bytea: "{shortened(text)}"'
            hint = "Write pairs of hexadecimal digits after \\x."
            raise invalid_argument(message, hint=hint) from None

    return Conversions(bytes, "type({v}) is bytes", coerce, parse, format_bytes)


def utf8(text: str) -> bytes:
    """The bytes of a text; DataError 22021 for half of a surrogate pair, which a Python string may hold and has none."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        message = f'half of a surrogate pair cannot be encoded: "{shortened(text)}"'
        raise DataError(message, sqlstate=sqlstate.CHARACTER_NOT_IN_REPERTOIRE) from None


def _parse_escaped_bytes(text: str) -> bytes:
    """PostgreSQL's escape format: a backslash before three octal digits or before another backslash."""
    data = utf8(text)
    if b"\\" in substituted(_BYTEA_ESCAPE, b"", data):
        raise unreadable("bytea", text)
    return unescaped_bytes(data)


def unescaped_bytes(data: bytes) -> bytes:
    """Decode the escapes of bytea's escape format. Any other backslash stays."""
    return substituted(_BYTEA_ESCAPE, lambda found: found[2] or bytes([int(found[1], 8)]), data)


def boolean_conversions() -> Conversions:
    """Behaviour of boolean; text may be any unique beginning of true, yes, on, 1 and their opposites."""

    def coerce(value: Any) -> bool | None:
        if value is True or value is False or value is None:
            return value
        if isinstance(value, str):
            return parse(value)
        if type(value).__name__ in ("bool", "bool_") and type(value).__module__ == "numpy":
            return bool(value)
        raise mismatch("boolean", value)

    def parse(text: str) -> bool:
        word = text.strip().lower()
        if word and word != "o" and (text.isascii() or not has_invalid_padding(text)):
            if any(full.startswith(word) for full in _TRUE_WORDS):
                return True
            if any(full.startswith(word) for full in _FALSE_WORDS):
                return False
        raise unreadable("boolean", text)

    return Conversions(bool, "type({v}) is bool", coerce, parse, lambda value: "t" if value else "f")


def uuid_conversions() -> Conversions:
    """Behaviour of uuid."""

    def parse(text: str) -> UUID:
        found = _UUID_TEXT.fullmatch(text)
        if found is None or (not text.isascii() and has_invalid_padding(text)):
            raise unreadable("uuid", text)
        return UUID(int=int(found[2].replace("-", ""), 16))

    def coerce(value: Any) -> UUID | None:
        if type(value) is UUID or value is None:
            return value
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, UUID):
            return UUID(int=value.int)
        raise mismatch("uuid", value)

    return Conversions(UUID, "type({v}) is UUID", coerce, parse, str)
