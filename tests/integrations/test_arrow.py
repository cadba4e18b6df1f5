"""Arrow results and inserts, embedded and remote, and Parquet files in the shell."""

import asyncio
import subprocess
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import exdbsql
import forked
from exdbsql.schema.values.interval import Interval
from local_cluster import EXDBSQL

from .served_database import served_database

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
MOMENT = datetime(1969, 2, 28, 1, 2, 3, 456789)
VALUES = [
    ("boolean", "t", pa.bool_(), True),
    ("smallint", "-7", pa.int16(), -7),
    ("integer", "7", pa.int32(), 7),
    ("bigint", str(2**63 - 1), pa.int64(), 2**63 - 1),
    ("real", "0.5", pa.float32(), 0.5),
    ("float8", "Infinity", pa.float64(), float("inf")),
    ("numeric(9, 2)", "-1.5", pa.decimal128(9, 2), Decimal("-1.50")),
    ("numeric(50)", "1e45", pa.decimal256(50, 0), Decimal(10**45)),
    ("numeric", "0.00000000125", pa.decimal128(38, 11), Decimal("0.00000000125")),
    ("text", "é\n\\N", pa.string(), "é\n\\N"),
    ("char(3)", "a", pa.string(), "a  "),
    ("bytea", "\\x00ff", pa.binary(), b"\0\xff"),
    ("date", "0001-01-01", pa.date32(), date.min),
    ("time", "01:02:03.5", pa.time64("us"), time(1, 2, 3, 500000)),
    ("timestamp", str(MOMENT), pa.timestamp("us"), MOMENT),
    ("timestamptz", f"{MOMENT}+00", pa.timestamp("us", "UTC"), MOMENT.replace(tzinfo=UTC)),
    ("interval", "2 days 3 hours", pa.duration("us"), timedelta(days=2, hours=3)),
    ("uuid", UUID, pa.string(), UUID),
    ("inet", "10.0.0.1/8", pa.string(), "10.0.0.1/8"),
    ("json", '{"a":1}', pa.string(), '{"a":1}'),
    ("jsonb", '"text"', pa.string(), '"text"'),
    ("mood", "glad", pa.string(), "glad"),
    ("integer[]", "{1,NULL}", pa.list_(pa.int32()), [1, None]),
    ("numeric[]", "{1.5,20.0}", pa.list_(pa.decimal128(38, 1)), [Decimal("1.5"), Decimal(20)]),
    ("uuid[]", f"{{{UUID}}}", pa.list_(pa.string()), [UUID]),
    ("jsonb[]", '{"[1]"}', pa.list_(pa.string()), ["[1]"]),
    ("timestamp[]", "{}", pa.list_(pa.timestamp("us")), []),
]
ALL_TYPES = [
    "CREATE TYPE mood AS ENUM ('sad', 'glad')",
    f"CREATE TABLE t ({', '.join(f'c{at} {kind}' for at, (kind, *_) in enumerate(VALUES))})",
    f"INSERT INTO t VALUES ({', '.join(f'$${text}$$' for _, text, *_ in VALUES)})",
    "INSERT INTO t DEFAULT VALUES",
    "CREATE TABLE u AS SELECT * FROM t WHERE false",
]


@pytest.fixture(params=["embedded", "remote"])
def con(request):
    with served_database() as address:
        target = f"exdb://{address}/" if request.param == "remote" else None
        with closing(exdbsql.connect(target)) as connection:
            connection.autocommit = True
            yield connection


def test_every_type_survives_a_round_trip(con):
    for statement in ALL_TYPES:
        con.execute(statement)
    table = con.cursor(exdbsql.dict_row).execute("SELECT * FROM t").fetch_arrow_table()
    assert table.schema.types == [kind for _, _, kind, _ in VALUES]
    assert [column.to_pylist() for column in table.columns] == [[value, None] for *_, value in VALUES]
    assert con.cursor().insert_arrow("u", table).rowcount == 2
    assert con.execute("SELECT * FROM u").fetchall() == con.execute("SELECT * FROM t").fetchall()
    assert con.execute("SELECT * FROM t WHERE false").fetch_arrow_table().shape == (0, len(VALUES))


def test_record_batches_take_the_remaining_rows(con):
    cursor = con.execute("SELECT n, n / 8.0 AS eighth FROM generate_series(0, 25000) n")
    assert cursor.fetchone()[0] == 0
    batches = list(cursor.fetch_record_batch(10_000))
    assert [len(batch) for batch in batches] == [10_000, 10_000, 5000] and cursor.fetchall() == []
    reader = cursor.execute("SELECT n FROM generate_series(1, 25000) n").fetch_record_batch(1000)
    assert cursor.execute("SELECT 1").fetchall() == [(1,)]
    assert reader.read_all().column("n").to_pylist() == list(range(1, 25001))
    assert pl.from_arrow(pa.Table.from_batches(batches))["eighth"].sum() == Decimal(25000 * 25001) / 16


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("'infinity'::date", "infinite"),
        ("ARRAY['-infinity'::timestamp]", "infinite"),
        ("'NaN'::numeric(5, 2)", "NaN"),
        ("1e80", "81 digits"),
        ("interval '1 month'", "has months"),
        ("ARRAY[[1], [2]]", "multidimensional"),
    ],
)
def test_a_value_that_arrow_cannot_hold_is_an_error(con, value, reason):
    with pytest.raises(exdbsql.DataError, match=f'column "v" cannot be converted to Arrow: .*{reason}'):
        con.execute(f"SELECT {value} AS v").fetch_arrow_table()


@pytest.mark.parametrize(
    ("kind", "array"),
    [
        ("timestamp", pa.array([None, 1_001], pa.timestamp("ns"))),
        ("timestamptz", pa.array([-1], pa.timestamp("ns", "UTC")).dictionary_encode()),
        ("timestamp[]", pa.array([[1]], pa.list_(pa.timestamp("ns")))),
        ("jsonb", pa.array([{"at": 1}], pa.struct({"at": pa.timestamp("ns")}))),
        ("time", pa.array([1], pa.time64("ns"))),
        ("interval", pa.array([1], pa.duration("ns"))),
        ("interval", pa.array([(0, 0, 1)], pa.month_day_nano_interval())),
    ],
)
def test_nanoseconds_are_refused(con, kind, array):
    con.execute(f"CREATE TABLE t (v {kind})")
    with pytest.raises(exdbsql.DataError, match=r'column "v" .* nanoseconds; round it'):
        con.cursor().insert_arrow("t", pa.table({"v": array}))


@pytest.mark.parametrize(
    ("kind", "array", "expected"),
    [
        ("timestamp", pa.array([1_000], pa.timestamp("ns")), "1970-01-01 00:00:00.000001"),
        ("timestamptz", pa.array([1], pa.timestamp("s", "Asia/Tokyo")), "1970-01-01 00:00:01+00"),
        ("timestamp[]", pa.array([[1_000]], pa.list_(pa.timestamp("ns"))), '{"1970-01-01 00:00:00.000001"}'),
        ("date", pa.array([86_400_000], pa.date64()), "1970-01-02"),
        ("time", pa.array([1_000], pa.time64("ns")), "00:00:00.000001"),
        ("interval", pa.array([(14, 2, 3_000)], pa.month_day_nano_interval()), str(Interval(14, 2, 3))),
        ("numeric", pa.array([2**64 - 1], pa.uint64()), str(2**64 - 1)),
        ("text", pa.array(["a"]).dictionary_encode(), "a"),
        ("text", pa.array(["a"], pa.string_view()), "a"),
        ("integer", pa.nulls(1), None),
        ("uuid", pa.array([bytes(16)], pa.uuid()), "00000000-0000-0000-0000-000000000000"),
        ("jsonb", pa.array([{"a": [1], "b": None}]), '{"a": [1], "b": null}'),
        ("jsonb", pa.array([[("k", 1)]], pa.map_(pa.string(), pa.int8())), '{"k": 1}'),
    ],
)
def test_other_arrow_types_are_inserted(con, kind, array, expected):
    con.execute(f"CREATE TABLE t (v {kind})")
    con.cursor().insert_arrow("t", pa.table({"v": array}))
    assert con.execute("SELECT v::text FROM t").fetchall() == [(expected,)]


def test_data_frames_are_inserted_by_column_name(con):
    con.execute('CREATE SCHEMA "My Shop"')
    con.execute('CREATE TABLE "My Shop"."a.b" (id serial, name text, "Size" integer)')
    data = {"Size": [1, 2], "NAME": ["x", None]}
    with duckdb.connect() as duck:
        sources = [pd.DataFrame(data, index=[7, 3]), pl.DataFrame(data), duck.from_arrow(pa.table(data))]
        for source in (*sources, pa.record_batch(data)):
            con.cursor().insert_arrow("a.b", source, schema="My Shop")
    assert con.execute('SELECT * FROM "My Shop"."a.b"').fetchall() == [
        (n, "x", 1) if n % 2 else (n, None, 2) for n in range(1, 9)
    ]


def test_a_named_range_index_fills_its_column(con):
    con.execute("CREATE TABLE t (id serial, v integer)")
    for name in ("id", "other"):
        con.cursor().insert_arrow("t", pd.DataFrame({"v": [7, 8]}, pd.RangeIndex(100, 102, name=name)))
    assert con.execute("SELECT * FROM t ORDER BY id").fetchall() == [(1, 7), (2, 8), (100, 7), (101, 8)]
    frame = pd.DataFrame({"v": [2, 1]}, pd.RangeIndex(200, 202, name="id"))
    con.cursor().insert_arrow("t", pa.table(frame).sort_by("v"))
    assert con.execute("SELECT id FROM t WHERE v < 3 ORDER BY v").fetchall() == [(3,), (4,)]


def test_a_relation_with_a_column_named_index_is_read_once(con):
    con.execute("CREATE TABLE t (index bigint)")
    with duckdb.connect() as duck:
        con.cursor().insert_arrow("t", duck.sql("SELECT range AS index FROM range(5000)"))
    assert con.execute("SELECT count(*) FROM t").fetchone() == (5000,)


def test_a_failed_insert_loads_nothing(con):
    con.execute("CREATE TEMPORARY TABLE t (id smallint PRIMARY KEY)")
    for data, message in [
        (pa.table({"id": [*range(5000), 0]}), "duplicate key"),
        (pa.table({"id": [*range(5000), 2**20]}), "out of range"),
        (pa.table({"id": [1], "other": [1]}), 'column "other" of relation "t" does not exist'),
        (pa.table({"id": pa.array([2**62], pa.timestamp("s"))}), "cannot be converted"),
        (pa.table([[1], [2]], ["id", "id"]), "several columns"),
        (pd.DataFrame({"id": [1, "x"]}), "cannot be read as an Arrow table"),
        ([(1,)], "expected an Arrow table"),
    ]:
        with pytest.raises(exdbsql.Error, match=message):
            con.cursor().insert_arrow("t", data)
    assert con.execute("SELECT count(*) FROM t").fetchone() == (0,)


def test_asyncio():
    async def run(target):
        async with await exdbsql.connect_async(target) as con:
            cursor = await con.execute("CREATE TABLE t (n bigint)")
            await cursor.insert_arrow("t", data := pa.table({"n": range(5000)}))
            assert await (await cursor.execute("SELECT * FROM t")).fetch_arrow_table() == data
            await cursor.execute("SELECT * FROM t")
            assert [len(batch) async for batch in cursor.fetch_record_batch(3000)] == [3000, 2000]

    with served_database() as address:
        for target in (None, f"exdb://{address}/"):
            asyncio.run(run(target))


@pytest.fixture(params=["embedded", "remote"])
def shell(request, tmp_path):
    def run(*commands):
        arguments = [EXDBSQL, "shell", target, "--format", "csv", *(part for one in commands for part in ("-c", one))]
        return forked.run(arguments, cwd=tmp_path, stderr=subprocess.STDOUT)

    with served_database() as address:
        target = f"exdb://{address}/" if request.param == "remote" else "./data"
        yield run


def test_parquet_round_trip(shell, tmp_path):
    done = shell(
        *ALL_TYPES,
        *(f"ALTER TABLE {name} ADD twice integer GENERATED ALWAYS AS (2 * c2) STORED" for name in "tu"),
        "\\copy public.t TO 'all types.parquet' (FORMAT parquet)",
        "\\copy u FROM 'all types.parquet' WITH (FORMAT 'parquet')",
    )
    assert done.returncode == 0, done.stdout
    assert pq.read_schema(tmp_path / "all types.parquet").types == [kind for _, _, kind, _ in VALUES]
    assert shell("SELECT * FROM u").stdout == shell("SELECT * FROM t").stdout


def test_parquet_files_of_other_programs(shell, tmp_path):
    frame = pd.DataFrame({"VendorID": [2, 1], "at": pd.to_datetime(["2024-01-01", None]), "fare": [1.25, 7]}, [5, 3])
    frame.to_parquet(tmp_path / "pandas.pq")
    pl.from_pandas(frame).write_parquet(tmp_path / "polars.pq")
    with duckdb.connect() as duck:
        duck.from_df(frame).write_parquet(str(tmp_path / "duckdb.pq"))
        done = shell(
            "CREATE TABLE trip (fare numeric(6, 2), at timestamp, VendorID integer)",
            "\\copy trip FROM pandas.pq (FORMAT parquet)",
            "\\copy trip FROM polars.pq (FORMAT parquet) WHERE fare > 5",
            "\\copy trip (vendorid, fare) FROM duckdb.pq (FORMAT parquet)",
            "\\copy (SELECT vendorid, sum(fare), count(at) FROM trip GROUP BY 1 ORDER BY 1) TO out.pq (FORMAT parquet)",
        )
        assert done.returncode == 0, done.stdout
        assert duck.read_parquet(str(tmp_path / "out.pq")).fetchall() == [(1, 21, 0), (2, Decimal("2.5"), 1)]


def test_parquet_with_a_named_range_index(shell, tmp_path):
    pd.DataFrame({"v": [7, 8]}, pd.RangeIndex(100, 102, name="ID")).to_parquet(tmp_path / "a.pq")
    copies = [f"\\copy t {columns} FROM a.pq (FORMAT parquet)" for columns in ("", "(id)", "(v)")]
    done = shell("CREATE TABLE t (id serial, v integer)", *copies, "SELECT * FROM t ORDER BY id, v")
    assert done.stdout.split()[-6:] == ["1,7", "2,8", "100,7", "100,", "101,8", "101,"]


def test_parquet_errors_change_nothing(shell, tmp_path):
    shell("CREATE TABLE t (id integer)", "INSERT INTO t VALUES (1)", "\\copy t TO good (FORMAT parquet)")
    good = (tmp_path / "good").read_bytes()
    (tmp_path / "short").write_bytes(good[:-9])
    (tmp_path / "flipped").write_bytes(good.replace(b"\1\0\0\0", b"\2\0\0\0", 1))
    for command, message in [
        ("\\copy t FROM short (FORMAT parquet)", "cannot read the Parquet file"),
        ("\\copy t FROM flipped (FORMAT parquet)", "checksum"),
        ("\\copy t (other) FROM good (FORMAT parquet)", 'the file has no column "other"'),
        ("\\copy t FROM good (FORMAT parquet, HEADER)", "takes no other options"),
        ("\\copy t TO STDOUT (FORMAT parquet)", "needs a file name"),
        ("\\copy (DELETE FROM t) TO good (FORMAT parquet)", "RETURNING"),
        ("\\copy (DROP TABLE t) TO good (FORMAT parquet)", "RETURNING"),
        ("\\copy (SELECT 'infinity'::date) TO good (FORMAT parquet)", "infinite"),
        ("\\copy t FROM missing.parquet", "without the option (FORMAT parquet)"),
        ("COPY t TO 'good' (FORMAT parquet)", "\\copy reads and writes Parquet"),
    ]:
        done = shell(command)
        assert done.returncode and message in done.stdout, done.stdout
    assert (tmp_path / "good").read_bytes() == good and shell("TABLE t").stdout.split() == ["id", "1"]
