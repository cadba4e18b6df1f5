"""Converts SQL values to PostgreSQL's text form and to JSON.

A value's Python class determines its form; the column type only determines alignment. JSON keeps every digit of a
NUMERIC.
"""

import datetime
import decimal
import json
import math
from typing import Any

from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import format_array
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.record import Record, format_record
from exdbsql.schema.values.session_zone import offset_text

_RIGHT_ALIGNED = ("smallint", "integer", "bigint", "numeric", "real", "double precision")


def plain_text(value: Any) -> str:
    """The text form of a value that is not None."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "t" if value else "f"
    if isinstance(value, float):
        return _float_text(value)
    if isinstance(value, decimal.Decimal):
        return format(value, "f")
    if isinstance(value, bytes):
        return "\\x" + value.hex()
    if isinstance(value, datetime.datetime | datetime.time):
        return _time_text(value)
    if isinstance(value, Array):
        return format_array(value, plain_text)
    if isinstance(value, Record):
        return format_record(None if field is None else plain_text(field) for field in value)
    if isinstance(value, dict | list):
        return json.dumps(value, ensure_ascii=False, default=plain_text)
    return str(value)


def _float_text(value: float) -> str:
    if math.isfinite(value):
        return repr(value).removesuffix(".0")
    return "NaN" if math.isnan(value) else ("Infinity" if value > 0 else "-Infinity")


def _time_text(value: datetime.datetime | datetime.time) -> str:
    """Without the zeros that carry nothing: ``2024-05-01 12:00:00.5+00``."""
    if isinstance(value, Infinite):
        return value.isoformat()
    text = value.replace(tzinfo=None).isoformat() if value.tzinfo else value.isoformat()
    if value.microsecond:
        text = text.rstrip("0")
    offset = value.utcoffset()
    if offset is not None:
        text += offset_text(offset)
    return text.replace("T", " ")


def is_right_aligned(type_name: str) -> bool:
    """Whether values of the type are numbers, which stand on the right."""
    return type_name.partition("(")[0] in _RIGHT_ALIGNED


def json_text(value: Any) -> str:
    """`value` as a JSON value; what JSON has no form for becomes a string."""
    if value is None or isinstance(value, bool | int | str | dict | list):
        return json.dumps(value, ensure_ascii=False, default=plain_text)
    if isinstance(value, Array):
        return f"[{', '.join(map(json_text, value))}]"
    if isinstance(value, Record):
        members = (f"{json_text(name)}: {json_text(field)}" for name, field in zip(value.names, value, strict=True))
        return f"{{{', '.join(members)}}}"
    if isinstance(value, float) and math.isfinite(value):
        return repr(value)
    if isinstance(value, decimal.Decimal) and value.is_finite():
        return format(value, "f")
    return json.dumps(plain_text(value), ensure_ascii=False)
