"""The text and binary formats, checked with psycopg's independent codecs."""

import contextlib
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from ipaddress import ip_interface, ip_network
from uuid import UUID

import psycopg
import pytest
from hypothesis import given
from hypothesis import strategies as st

from exdbsql.commands.copy.binary_format import BinaryReader, binary_records
from exdbsql.common.binary_values import binary_codec
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.types.type_names import parse_type

VALUES = {
    "bool": True,
    "int2": -3,
    "int4": 70000,
    "int8": -(2**63),
    "float4": 1.5,
    "float8": 0.1,
    "numeric": Decimal("-12345.00670"),
    "text": "naïve ☃",
    "varchar": "",
    "bytea": b"\0\xff",
    "date": date(1999, 12, 31),
    "time": time(23, 59, 1, 5),
    "timestamp": datetime.fromisoformat("1960-01-02 03:04:05.6"),
    "timestamptz": datetime(2030, 1, 2, tzinfo=UTC),
    "interval": timedelta(days=-3, microseconds=7),
    "uuid": UUID(int=7),
    "inet": ip_interface("192.0.2.1/24"),
    "cidr": ip_network("2001:db8::/32"),
    "int4[]": [[1, None], [3, 4]],
    "text[]": ["a,b", None, "NULL"],
    "float4[]": [0.5],
    "numeric[]": [Decimal("-Infinity")],
    "date[]": [],
}
NAMES = ", ".join(f"c{n}" for n in range(len(VALUES)))
KINDS = [parse_type(name) for name in VALUES]
STORED = tuple(kind.coerce(value) for kind, value in zip(KINDS, VALUES.values(), strict=True))


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_values_return_unchanged(pg, placeholder):
    values = tuple(VALUES.values())
    sql = "SELECT " + ", ".join(f"{placeholder}::{name}" for name in VALUES)
    for binary in (False, True):
        assert pg.execute(sql, values, binary=binary).fetchone() == values
        many = f"SELECT v.* FROM generate_series(1, 30) n LEFT JOIN ({sql}) v({NAMES}) ON n > 1 ORDER BY n"
        assert pg.execute(many, values, binary=binary).fetchall() == [(None,) * len(values)] + [values] * 29


@pytest.mark.sampled
@pytest.mark.parametrize(
    "value",
    [
        *("0.00000001 * n", "1e20 * n", "0.0 * -n", "'NaN'::numeric", "NULL::int", "repeat('é', n * 20)"),
        *("(n > 9)::int", "-n", "chr(n * 9)", "repeat('x', 1000 + n)"),
        *("date '0099-01-01' + n", "date 'infinity'", "timestamp '2020-01-01' + n * interval '0.5 s'"),
    ],
)
def test_long_results_have_the_text_of_a_cast(pg, value):
    result = pg.pgconn.exec_(f"SELECT {value}, ({value})::text FROM generate_series(1, 40) n".encode())
    assert result.ntuples == 40
    assert [result.get_value(n, 0) for n in range(40)] == [result.get_value(n, 1) for n in range(40)]


def test_binary_output_is_valid_input(pg):
    for name, text in [
        *(("numeric", text) for text in ("NaN", "0.000", "0.00000001", "100000000")),
        *((name, text) for name in ("date", "timestamp", "timestamptz") for text in ("infinity", "-infinity")),
        *(("json", '{"a":  1}'), ("jsonb", '{"a": 1}'), ("interval", "1 year 2 days"), ("real", "0.1")),
    ]:
        data = pg.pgconn.exec_params(f"SELECT $1::{name}".encode(), [text.encode()], result_format=1).get_value(0, 0)
        assert data == binary_codec(parse_type(name)).encode(parse_type(name).parse(text))
        assert pg.pgconn.exec_params(f"SELECT $1::{name}".encode(), [data], None, [1]).get_value(0, 0) == text.encode()


def test_binary_copy(pg):
    pg.execute(f"CREATE TEMP TABLE v ({', '.join(f'c{n} {name}' for n, name in enumerate(VALUES))})")
    rows = [tuple(VALUES.values()), (None,) * len(VALUES)]
    with pg.cursor().copy("COPY v FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(list(VALUES))
        for row in rows:
            copy.write_row(row)
    with pg.cursor().copy("COPY v TO STDOUT BINARY") as copy:
        copy.set_types(list(VALUES))
        assert list(copy.rows()) == rows


def test_binary_copy_data_may_be_split_but_not_truncated():
    data, reader = b"".join(map(b"".join, binary_records(KINDS, [[STORED]], "utf-8"))), BinaryReader(KINDS, "utf-8")
    assert [row for byte in data for row in reader.feed(bytes([byte]), last=False)] == [STORED]
    for broken in (data[:5], data[:-3], data + b"x", b"1\t2\n"):
        with pytest.raises(DataError):
            list(BinaryReader(KINDS, "utf-8").feed(broken, last=True))


@given(st.integers(-(10**30), 10**30), st.integers(0, 40))
def test_numerics_keep_their_scale(digits, scale):
    codec, value = binary_codec(parse_type("numeric")), Decimal(f"{digits}e-{scale}")
    assert codec.decode(codec.encode(value)).as_tuple() == value.as_tuple()


@given(st.integers(0, 50), st.binary(max_size=5), st.integers(0, 5))
def test_damaged_values_are_refused_or_valid(at, inserted, removed):
    for kind, value in zip(KINDS, STORED, strict=True):
        codec = binary_codec(kind)
        data = codec.encode(value)
        start = at % (len(data) + 1)
        with contextlib.suppress(Error):
            found = codec.decode(data[:start] + inserted + data[start + removed :])
            assert kind.format(codec.decode(codec.encode(found))) == kind.format(found)


def test_session_settings_apply(pg):
    pg.execute("SET client_encoding = latin1; SET DateStyle = German; SET TIME ZONE 'Asia/Tokyo'")
    result = pg.pgconn.exec_params(b"SELECT upper($1), $2::timestamptz", [b"\xa3x", b"1.2.2020"])
    assert [result.get_value(0, n) for n in (0, 1)] == [b"\xa3X", b"01.02.2020 00:00:00 JST"]
    with pg.cursor().copy("COPY (SELECT 'é') TO STDOUT") as copy:
        assert b"".join(copy) == b"\xe9\n"
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        pg.execute("SELECT chr(9731)")


def test_select_into_takes_parameters(pg):
    pg.execute("SELECT g AS n INTO TEMP chosen FROM generate_series(1, 5) g WHERE g > %s", [3])
    assert pg.execute("SELECT n FROM chosen ORDER BY n").fetchall() == [(4,), (5,)]
