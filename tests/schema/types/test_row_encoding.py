"""Encoded rows come back exactly."""

from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from stored_values import KINDS, MOOD, PERSON, values_of

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.composite_types import composite_type
from exdbsql.schema.types.row_encoding import RowCodec
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.json_text import MAX_DEPTH
from exdbsql.schema.values.jsonb import Jsonb


def check_round_trip(types, rows):
    writer = RowCodec(types)
    reader, datas = RowCodec.from_wire(writer.to_wire()), writer.encode_many(rows)
    assert datas == list(map(reader.encode, rows))
    for found in (reader.decode_many(datas), list(map(reader.decode, datas))):
        assert (found, pack(found)) == (rows, pack(rows))
        assert [list(map(type, row)) for row in found] == [list(map(type, row)) for row in rows]


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS, ids=str)
@settings(max_examples=settings().max_examples // 10)
@given(st.data())
def test_each_type(kind, data):
    values = data.draw(st.lists(values_of(kind), min_size=5, max_size=5))
    check_round_trip([kind, None, None], [(value, value, (value, 1)) for value in values])


@pytest.mark.parametrize("count", [0, 1, 9])
def test_rows_without_columns(count):
    check_round_trip([], [()] * count)


def test_values_that_do_not_fit_the_form_of_their_column():
    renamed = composite_type("other", PERSON.members).parse("(a,ok,{1})")
    types = [MOOD, PERSON, *map(parse_type, ("numeric", "timestamptz", "bigint", "text"))]
    check_round_trip(types, [(EnumValue("ok", 2), renamed, 1, datetime(2000, 1, 1), 2**70, "\ud800")] * 5)


def test_extreme_documents():
    texts = ["[" * MAX_DEPTH + "]" * MAX_DEPTH, "9" * 5000, "null", "[1.0, 1e30, -0.0]"]
    check_round_trip([parse_type("jsonb")], [(Jsonb.parse(text),) for text in texts])


@pytest.mark.parametrize("columns", [(), (0,), (1, 2)])
def test_some_columns(columns):
    codec, row = RowCodec(map(parse_type, ("int", "numeric", "jsonb"))), (1, Decimal("1.50"), Jsonb([1]))
    expected = tuple(value if at in columns else None for at, value in enumerate(row))
    assert codec.decode_many([codec.encode(row)] * 9, frozenset(columns)) == [expected] * 9


def test_threads_share_a_codec():
    codec = RowCodec([parse_type("jsonb")])
    batches = [[(Jsonb([Decimal(f"{n}.5")] * 30),)] * 300 for n in range(4)]
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda rows: codec.decode_many(codec.encode_many(rows)), batches)) == batches


def test_an_unknown_form_is_refused():
    with pytest.raises(ProtocolError, match="unknown form"):
        RowCodec.from_wire(pack(["future"]))
