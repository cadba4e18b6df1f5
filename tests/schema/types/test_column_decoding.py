"""Decoding by column, and in batches, gives what the codec gives."""

from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import msgpack
import pytest

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import long_arrays
from exdbsql.schema.types.codec import JSONB, pack, unpack_tuples
from exdbsql.schema.types.column_decoding import unpack_array, unpack_chunk
from exdbsql.schema.types.long_arrays import unpack_changes
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.infinity import INFINITE_DATE
from exdbsql.schema.values.jsonb import Jsonb

COLUMNS = [
    [1, 2**70, None],
    [1.5, float("nan")],
    ["a", "\ud800"],
    [Decimal("1.50"), None, Decimal("-1E+3")],
    [Decimal(1), Decimal("NaN")],
    [date.min, date.max],
    [date.min, INFINITE_DATE[1]],
    [datetime.min, datetime.max],
    [datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC), None],
    [time(1, 2, 3, 4)],
    [UUID(int=0), UUID(int=2**128 - 1)],
    [Jsonb.parse(text) for text in ('{"bb": 1.50, "é": [1e2, -0.0, 1e-7], "a": {}}', "null", '"\\n"', "[]")],
    [Jsonb(10**5000)],
    [Array([1, None]), None],
    [None],
]


@pytest.mark.parametrize("column", COLUMNS, ids=range(len(COLUMNS)))
def test_columns(column):
    rows = [*enumerate(column), None]
    for values in (column, rows):
        data = pack(values)
        assert repr(tuple(unpack_array(data))) == repr(unpack_tuples(data))
        assert pack(unpack_chunk(pack(["rows", 1, values, values]))) == pack(["rows", 1, values, values])


@pytest.mark.parametrize("rows", [[], [(), ()], [(1,), (1, Decimal(2))], [1, (Decimal(2),)], [{"a": Decimal(1)}]])
def test_values_that_are_not_columns(rows):
    assert list(unpack_array(pack(rows))) == rows


@pytest.mark.parametrize("value", [(JSONB, b"1,2"), (JSONB, b"{"), (1, b"x"), (2, b"\0\0\0\0"), (6, b"1"), (99, b"")])
def test_invalid_values(value):
    with pytest.raises(ProtocolError):
        unpack_array(msgpack.packb([[msgpack.ExtType(*value)]]))


def test_long_changes(monkeypatch):
    monkeypatch.setattr(long_arrays, "LARGE_BYTES", 0)
    monkeypatch.setattr(long_arrays, "BATCH_ITEMS", 3)
    keys = tuple(range(7))
    rows = tuple((key, Decimal(key)) if key else None for key in keys)
    data = pack([5, [[1, "shape", keys, rows], [2, "shape", keys[:3], ()]], rows])
    position, (long, short), rest = unpack_changes(data, 1)
    assert (position, long[:2], short, rest) == (5, (1, "shape"), (2, "shape", keys[:3], ()), rows)
    assert (len(long[3]), tuple(long[2]), tuple(long[3])) == (7, keys, rows)
    for damaged in (data + b"\0", *(data[:end] for end in range(len(data)))):
        with pytest.raises(ProtocolError):
            unpack_changes(damaged, 1)
