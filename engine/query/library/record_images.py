"""The *image* of a record: the bytes that the operators ``*<`` and ``*>`` compare.

PostgreSQL compares its stored forms. Integers, floats, dates and timestamps therefore sort as unsigned machine words.
Other values are represented by their text.
"""

import math
import struct
from datetime import date, datetime, timedelta
from typing import Any, Final

from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.record import Record

_EPOCH: Final = datetime(2000, 1, 1)


def record_image(record: Record) -> bytes:
    """Return bytes that sort field by field, with NULL last."""
    return b"".join(map(_field_image, record.values, record.shape.types))


def _field_image(value: Any, kind: SqlType) -> bytes:
    if value is None:
        return b"\2"
    if isinstance(value, Infinite):
        value = value.sign * (2**63 - 1)
    elif isinstance(value, datetime):
        value = (value.replace(tzinfo=None) - _EPOCH) // timedelta(microseconds=1)
    elif isinstance(value, date):
        value = value.toordinal() - _EPOCH.toordinal()
    if isinstance(value, int):
        return struct.pack(">xQ", value % 2**64)
    if isinstance(value, float):
        return struct.pack(">xd", math.nan if math.isnan(value) else value)
    return b"\1" + kind.format(value).encode(errors="surrogatepass").replace(b"\0", b"\0\xff") + b"\0"
