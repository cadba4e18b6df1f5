"""Decodes many stored rows column by column.

The codec calls Python code for each value of an extension type. Here msgpack leaves these values raw, and loops in C
convert a whole column. The data comes from a log or a snapshot, so a document is already in jsonb's normal form.
"""

import json
import struct
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from itertools import repeat
from operator import add, attrgetter, mul
from types import NoneType
from typing import Any, Final
from uuid import UUID

import msgpack

from exdbsql.schema.errors import Error
from exdbsql.schema.types import codec
from exdbsql.schema.values.jsonb import Jsonb

EPOCH: Final = datetime(1970, 1, 1)
EPOCH_UTC: Final = datetime(1970, 1, 1, tzinfo=UTC)

_Raw: Final = slice
"""The extension number and the bytes of a value. No other pair is made without Python code."""
_number_of, _bytes_of = attrgetter("start"), attrgetter("stop")
_NESTED: Final = frozenset({_Raw, tuple, dict})
_ROWS_CHUNK: Final = b"\x94\xa4rows"

_LONGEST_DOCUMENT: Final = 4000
"""A longer one may have an integer that `int` refuses."""
_DOCUMENTS: Final = json.JSONDecoder(parse_float=Decimal)


def unpack_array(data: bytes) -> Sequence[Any]:
    """Like `codec.unpack_tuples`, for an array of rows or keys."""
    found = _tried(data, _restored)
    return codec.unpack_tuples(data) if found is None else found


def unpack_chunk(data: bytes) -> Any:
    """Like `codec.unpack_tuples`, for a chunk of a checkpoint or snapshot, such as ``["rows", table id, keys, rows]``."""
    found = _tried(data, _restored_chunk) if data.startswith(_ROWS_CHUNK) else None
    return codec.unpack_tuples(data) if found is None else found


def _tried(data: bytes, restore: Callable[[Any], Sequence[Any]]) -> Sequence[Any] | None:
    """Return None for data that needs the codec: a NaN, or anything invalid."""
    if data.find(codec.NAN_BYTES) >= 0:
        return None
    try:
        return restore(msgpack.unpackb(data, ext_hook=_Raw, use_list=False, unicode_errors="surrogatepass"))
    except ValueError, TypeError, ArithmeticError, RecursionError, struct.error, Error:
        return None


def _restored_chunk(raw: tuple[Any, ...]) -> Sequence[Any]:
    kind, table_id, keys, rows = raw
    return kind, int(table_id), keys if keys is None or type(keys) is int else _restored(keys), _restored(rows)


def _restored(values: Sequence[Any]) -> Sequence[Any]:
    kinds = set(map(type, values))
    if kinds.isdisjoint(_NESTED):
        return values
    if NoneType in kinds:
        present = iter(_restored([value for value in values if value is not None]))
        return [None if value is None else next(present) for value in values]
    if kinds == {tuple} and values[0]:
        return list(zip(*map(_restored, zip(*values, strict=True)), strict=True))
    if kinds == {_Raw} and len(numbers := set(map(_number_of, values))) == 1:
        convert = _CONVERTERS.get(numbers.pop())
        if convert is not None and (found := convert(list(map(_bytes_of, values)))) is not None:
            return found
    if tuple in kinds or dict in kinds:
        raise ValueError("the values are not rows")
    return [codec.restore(value.start, value.stop) if type(value) is _Raw else value for value in values]


def _decimals(column: list[bytes]) -> list[Decimal] | None:
    numbers = list(map(Decimal, map(bytes.decode, column)))
    return numbers if all(map(Decimal.is_finite, numbers)) else None


def _timestamps(epoch: datetime, column: list[bytes]) -> list[datetime]:
    return timestamps_of(epoch, struct.unpack(f">{len(column)}q", b"".join(column)))


def timestamps_of(epoch: datetime, microseconds: Sequence[int]) -> list[datetime]:
    """Convert a column of distances from `epoch`."""
    return list(map(add, repeat(epoch), map(mul, repeat(timedelta.resolution), microseconds)))


def _dates(column: list[bytes]) -> list[date]:
    return list(map(date.fromordinal, struct.unpack(f">{len(column)}I", b"".join(column))))


def uuids_of(column: Sequence[bytes]) -> list[UUID]:
    """Convert a column of UUIDs. Raises ValueError unless each has 16 bytes."""
    if set(map(len, column)) != {16}:
        raise ValueError("a UUID does not have 16 bytes")
    return [UUID(int=number) for number in map(int.from_bytes, column)]


def _documents(column: list[bytes]) -> list[Jsonb] | None:
    if max(map(len, column)) >= _LONGEST_DOCUMENT:
        return None
    roots = _DOCUMENTS.decode(f"[{b','.join(column).decode()}]")
    return Jsonb.of_roots(roots) if len(roots) == len(column) else None


_CONVERTERS: Final[dict[int, Callable[[list[bytes]], Sequence[Any] | None]]] = {
    codec.DECIMAL: _decimals,
    codec.DATE: _dates,
    codec.TIMESTAMP: partial(_timestamps, EPOCH),
    codec.TIMESTAMPTZ: partial(_timestamps, EPOCH_UTC),
    codec.UUID: uuids_of,
    codec.JSONB: _documents,
}
"""Each returns None if the codec must decode the column."""
