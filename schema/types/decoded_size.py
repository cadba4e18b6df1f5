"""Estimates the size that packed values have once they are decoded, for data from an untrusted node.

The packed length is no bound. One byte can be a list, and the eight of ``1e131071`` become that many digits.
"""

import re
import struct
from collections.abc import Sized
from decimal import Decimal
from typing import Final

import msgpack

from exdbsql.schema.errors import Error
from exdbsql.schema.types import codec
from exdbsql.schema.types.registry import TYPES

VALUE_BYTES: Final = 16
"""What each value adds, also an element of an array."""

_NESTED: Final = frozenset({codec.ARRAY, codec.RECORD, codec.COMPOSITE, codec.ENUM_VALUE})
_MAX_DEPTH: Final = 64
_JSON_EXPONENT: Final = re.compile(rb'"[^"]*"?|[eE][+-]?0*([0-9]{1,9})')


def is_larger(data: bytes, limit: int) -> bool:
    """Whether the estimate exceeds `limit`, which also bounds the work. Malformed data has no bound."""
    try:
        meter = _Meter(limit)
        meter.add(len(data))
        meter.read(data)
    except Error, ValueError, TypeError, LookupError, ArithmeticError, struct.error:
        return True
    return False


class _Meter:
    def __init__(self, limit: int) -> None:
        self._left, self._depth = limit, 0

    def add(self, size: int) -> None:
        self._left -= size
        if self._left < 0 or self._depth > _MAX_DEPTH:
            raise OverflowError

    def read(self, data: bytes) -> None:
        """No stored value is a map."""
        self._depth += 1
        self.add(0)
        hooks = {"list_hook": self._container, "object_hook": self._container, "ext_hook": self._extension}
        msgpack.unpackb(data, raw=True, max_map_len=0, max_array_len=min(len(data), self._left // VALUE_BYTES), **hooks)
        self._depth -= 1

    def _container(self, values: Sized) -> None:
        self._left -= VALUE_BYTES * (len(values) + 1)
        if self._left < 0:
            raise OverflowError

    def _extension(self, kind: int, data: bytes) -> None:
        if kind == codec.DECIMAL:
            self.add(VALUE_BYTES + abs(Decimal(data.decode()).adjusted()))
        elif kind in _NESTED:
            self.read(data)
        elif kind == codec.JSONB:
            unescaped = data.replace(b"\\\\", b"").replace(b'\\"', b"")
            self.add(sum(map(int, filter(None, _JSON_EXPONENT.findall(unescaped)))))
        elif kind == codec.TYPED_VALUE:
            name, _, binary = data.partition(b"\0")
            self._binary(TYPES.by_short_name[name.decode()].name, binary)

    def _binary(self, name: str, data: bytes) -> None:
        """Count the parts of a range or multirange in PostgreSQL's binary format."""
        if name == "numeric":
            weight, scale = struct.unpack_from("!2xh2xH", data)
            self.add(4 * abs(weight) + scale)
        elif (definition := TYPES.by_name.get(name)) and definition.subtype:
            at = 4 if name.endswith("multirange") else 1
            while at < len(data):
                start, at = at + 4, at + 4 + int.from_bytes(data[at : at + 4])
                self.add(VALUE_BYTES)
                self._binary(definition.subtype, data[start:at])
