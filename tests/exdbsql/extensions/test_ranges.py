"""Ranges in the binary format, in psycopg and in indexes. A transcript has the results of their operators."""

import random
from contextlib import closing
from datetime import UTC, date, datetime
from decimal import Decimal

import psycopg
import pytest
from psycopg.types.multirange import Multirange
from psycopg.types.range import Range

import exdbsql
from exdbsql.common.binary_values import binary_codec
from exdbsql.schema.types.sql_types import SqlType

FROM_POSTGRESQL = [
    ("int4range", "[1,5]", "0200000004000000010000000400000006"),
    ("int8range", "(,7)", "08000000080000000000000007"),
    ("numrange", "(1.50,NaN]", "040000000c0002000000000002000113880000000800000000c0000000"),
    ("daterange", "[-infinity,2020-01-01]", "0200000004800000000000000400001c8a"),
    ("tsrange", "empty", "01"),
    ("tstzrange", "(2020-01-01 10:00+02,)", "100000000800023e0e3b5f8000"),
    ("int4multirange", "{[1,2),[4,)}", "0000000200000011020000000400000001000000040000000200000009120000000400000004"),
]
BOUNDS = {
    "int4range": ["-2147483648", "-1", "0", "1", "5", "2147483646"],
    "int8range": [str(2**62 + n) for n in range(4)],
    "numrange": ["-Infinity", "-1e400", "0", "0.1", "0.10000000000000000000001", "1e400", "Infinity", "NaN"],
    "daterange": ["-infinity", "0001-01-01", "2020-01-01", "2020-01-02", "infinity"],
    "tstzrange": ["-infinity", "2020-01-01 00:00Z", "2020-01-01 00:00:00.000001Z", "2020-01-02 00:00Z", "infinity"],
}
OTHERS = ["int4range", "int8range", "daterange", "tstzrange", "nummultirange"]


@pytest.mark.parametrize(("name", "text", "data"), FROM_POSTGRESQL)
def test_the_binary_format(name, text, data):
    codec, value = binary_codec(SqlType(name)), SqlType(name).parse(text)
    assert codec.encode(value).hex() == data
    assert codec.decode(bytes.fromhex(data)) == value
    for damaged in (data[:-2], data + "00"):
        with pytest.raises(exdbsql.DataError):
            codec.decode(bytes.fromhex(damaged))


@pytest.mark.parametrize(
    "text", ['["' * 50_000, '[1,""' + '""' * 50_000, "{" + "[1,2)," * 5_000, " " * 100_000], ids=len
)
def test_long_malformed_input(text):
    for name in ("int4range", "int4multirange"):
        with pytest.raises(exdbsql.DataError, match="malformed"):
            SqlType(name).parse(text)


@pytest.mark.parametrize("slot", ["%s", "%t"])
def test_psycopg(service, slot):
    noon = datetime(2020, 1, 1, 12, tzinfo=UTC)
    values = {
        "int4range": Range(1, 5),
        "int8range": Range(empty=True),
        "numrange": Range(Decimal("0.5"), None, "()"),
        "daterange": Range(date(2020, 1, 1), date(2020, 2, 1)),
        "tsrange": Range(None, None),
        "tstzrange": Range(noon, noon, "[]"),
        "int4multirange": Multirange([Range(1, 2), Range(3, 4)]),
    }
    with psycopg.connect(host="127.0.0.1", port=service.address.port, user="exdb", dbname="test") as pg:
        pg.execute(f"CREATE TABLE r ({', '.join(f'{name} {name}' for name in values)})")
        pg.execute(f"INSERT INTO r VALUES ({', '.join([slot] * len(values))})", list(values.values()))
        for is_binary in (False, True):
            assert pg.execute("TABLE r", binary=is_binary).fetchall() == [tuple(values.values())]
        for column, operand in [*values.items(), ("int4range", 4), ("tstzrange", noon), ("numrange", Decimal(1))]:
            assert pg.execute(f"SELECT {column} @> {slot} FROM r", [operand]).fetchall() == [(True,)]


@pytest.mark.parametrize("name", ["numrange", *(pytest.param(name, marks=pytest.mark.slow) for name in OTHERS)])
def test_an_index_finds_what_a_scan_finds(name):
    rng, bounds = random.Random(1), ["", *BOUNDS[name.replace("multi", "")], ""]

    def one_range():
        low, high = sorted(rng.choices(range(len(bounds)), k=2))
        return f"{rng.choice('[(')}{bounds[low]},{bounds[high]}{rng.choice('])')}"

    values = [f"{{{one_range()},{one_range()}}}" if "multi" in name else one_range() for _ in range(40)]
    values.append("{}" if "multi" in name else "empty")
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute(f"CREATE TABLE t (id int, indexed {name}, plain {name})")
        con.execute("CREATE INDEX spans ON t USING gist (indexed)")
        con.executemany("INSERT INTO t VALUES (?, ?, ?)", [(i, v, v) for i, v in enumerate([*values, None])])
        forms = [form for op in ("&&", "@>", "<@", "<<", ">>", "-|-") for form in (f"{{}} {op} ?", f"? {op} {{}}")]
        for form in (*forms, "{} = ?", f"{{}} @> lower(?::{name})"):
            indexed, plain = (f"SELECT id FROM t WHERE {form.format(c)} ORDER BY id" for c in ("indexed", "plain"))
            assert "spans" in str(con.execute(f"EXPLAIN {indexed}", values[:1]).fetchall()), form
            for value in values[-8:]:
                assert con.execute(indexed, [value]).fetchall() == con.execute(plain, [value]).fetchall(), (form, value)
