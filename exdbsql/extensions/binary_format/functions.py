"""The send functions, such as ``float8send``, and ``pg_column_size``."""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.common.binary_values import binary_codec
from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.extensions.binary_format import SEND_FUNCTIONS
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import BYTEA, DOUBLE, INTEGER, SqlType

_HEADER_BYTES: Final = 4


def _size(value: Any) -> int:
    """The size in PostgreSQL of a float or an uncompressed string. Other values count as exdbsql stores them."""
    if isinstance(value, float):
        return 8
    data = value if isinstance(value, bytes) else value.encode() if isinstance(value, str) else pack(value)
    return _HEADER_BYTES + len(data)


def _functions() -> Iterator[Function]:
    yield Function.by("pg_column_size", (Poly.ANY,), INTEGER, _size, volatility="stable")
    for short_name, name in SEND_FUNCTIONS.items():
        definition = TYPES.by_short_name[short_name]
        t = SqlType(definition.name)
        yield Function(name, (t,), BYTEA, "encode({0})", names=(("encode", binary_codec(t).encode),))
        if definition.length > 0 and t != DOUBLE:  # An untyped literal would choose double precision.
            yield Function("pg_column_size", (t,), INTEGER, f"({{0}}, {definition.length})[1]", volatility="stable")


MODULE: Final = Module(tuple(_functions()))
