"""The bytes of keys and rows on disk never change. Add lines to stored_formats.tsv, and change none."""

from pathlib import Path

import pytest
from stored_values import KINDS

from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.row_encoding import RowCodec

BY_NAME = {str(kind): kind for kind in KINDS}
_, *LINES = (
    line.split("\t") for line in Path(__file__).with_name("stored_formats.tsv").read_text("utf-8").splitlines()
)


@pytest.mark.parametrize("name", BY_NAME)
def test_each_type_has_its_recorded_bytes(name):
    kind, samples = BY_NAME[name], [line[1:] for line in LINES if line[0] == name]
    assert samples
    for text, key, wire, row in samples:
        value, codec = kind.parse(text), RowCodec.from_wire(bytes.fromhex(wire))
        assert not kind.has_order or encode_key(value).hex() == key
        assert codec.encode((value,)).hex() == row
        assert kind.format(*codec.decode(bytes.fromhex(row))) == kind.format(value)


def test_null_and_tuples():
    assert encode_key((1, None, ("a",))).hex(" ") == "10 81 02 fe 10 20 61 00 00 00"
    assert RowCodec([None] * 3).encode((1, None, ("a",))).hex(" ") == "93 01 c0 91 c4 03 91 a1 61"
