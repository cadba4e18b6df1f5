"""Rows that are stored by column come back exactly, and invalid batches are refused."""

import random
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import pytest

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.column_batches import BY_COLUMN, count_rows, pack_batches, unpack_batch
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.document_sharing import DocumentSharing
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.infinity import INFINITE_DATE, INFINITE_TIMESTAMP, INFINITE_TIMESTAMPTZ
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN, special

MEMBERS = ("1", "1.0", "1.00", "true", "null", '"1"', '"é\\n"', "-0.0", "1e-7", "1e30", "9" * 5000)
NESTED = ("[]", "{}", '{"a": [1.50, null]}')


def documents(texts):
    return [Jsonb.parse(text) for text in texts]


def stored(values):
    sharing = DocumentSharing()
    sharing.compact(Jsonb.parse(str(values[0])))
    for value in values:
        sharing.compact(value)
    return values


COLUMNS = [
    [0, 1, True, False, 1.0, -(2**63), 2**64, -(2**70)],
    [0.0, -0.0, NAN, float("inf"), -float("inf"), 5e-324],
    ["", " ", "a b", "\ud800", "é", b"", b"a b"],
    list(map(Decimal, ("1", "1.0", "1.00", "0", "-0.0", "1E+3", "1E-30", "9" * 200))),
    [Decimal(1), DECIMAL_NAN, special(Decimal("Infinity")), special(Decimal("-Infinity")), Decimal("NaN")],
    [date.min, date.max, *INFINITE_DATE.values()],
    [datetime.min, datetime.max, datetime(1969, 12, 31, 23, 59, 59, 999_999), *INFINITE_TIMESTAMP.values()],
    [datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC), *INFINITE_TIMESTAMPTZ.values()],
    [datetime(2024, 1, 1, tzinfo=timezone(timedelta(hours=2))), datetime(2024, 1, 1, tzinfo=UTC)],
    [time(1, 2, 3, 4), Interval(1, 0, 0), Interval(0, 30, 0), EnumValue("a", 1), Array([1, None]), (1, Decimal(2))],
    [UUID(int=0), UUID(int=2**128 - 1)],
    documents(MEMBERS + NESTED),
    documents(f'{{"bb": {member}, "a": 1}}' for member in MEMBERS),
    documents(f'{{"a": {member}}}' for member in MEMBERS + NESTED),
    stored(documents(f'{{"bb": {member}, "a": 1}}' for member in MEMBERS)),
    stored(documents(f'{{"a": {member}}}' for member in MEMBERS + NESTED)),
    documents(f'{{"key {number}": 1}}' for number in range(40)),
    [Jsonb({str(number): number for number in range(count)}) for count in (64, 65)] + [Jsonb({"k" * 5000: 1})],
]


def assert_round_trip(values):
    expected = unpack_tuples(pack(values))
    for makers in (None, [DocumentSharing().objects]):
        batches = [unpack_batch(batch, makers) for batch in pack_batches(values, zip(values))]
        for found in (
            [key for keys, _ in batches for key in keys],
            [value for _, (column,) in batches for value in column],
        ):
            assert list(map(type, found)) == list(map(type, expected))
            assert pack(found) == pack(expected)


@pytest.mark.parametrize("column", COLUMNS, ids=range(len(COLUMNS)))
def test_columns(column):
    for values in (column, [None, *column, None], column * 4, *([value] for value in column[:12])):
        assert_round_trip(values)


def test_mixed_columns_in_several_batches():
    chance, everything = random.Random(1), [None, *(value for column in COLUMNS for value in column[:8])]
    for count in (2, 5, 20, len(everything)):
        assert_round_trip(chance.choices(chance.sample(everything, count), k=520))


def test_a_repeated_value_is_stored_once():
    (batch,) = pack_batches(None, [("a long text " * 20,)] * 300)
    assert len(batch) < 600
    assert count_rows(BY_COLUMN, [batch, batch]) == 600


@pytest.mark.parametrize(
    "columns",
    [
        [],
        [[0, [1]], [0, [1, 2]]],
        [[99, []]],
        [[1, "x"]],
        [[2, [0]]],
        [[4, [2**62]]],
        [[5, [b"short"]]],
        [[6, b"\xc1"]],
        [[7, ["a", "b"], [0, [1]]]],
        [[9, [1], [0, [1]]]],
        [[10, b"\0\0", [0, [1]]]],
        [[10, b"\0", [0, [1, 2]]]],
    ],
)
def test_invalid_batches(columns):
    for makers in (None, [DocumentSharing().objects] * len(columns)):
        with pytest.raises(ProtocolError):
            unpack_batch(pack([None, *columns]), makers)


def test_cut_batches():
    (batch,) = pack_batches([7], [(Decimal(1), UUID(int=1), Jsonb({"a": [1]}))])
    for end in range(len(batch)):
        with pytest.raises(ProtocolError):
            unpack_batch(batch[:end])
