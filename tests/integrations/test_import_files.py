"""Imports Parquet files, and the files that pandas and DuckDB write."""

from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq
import pytest

from exdbsql import DataError
from imported_files import imported
from random_tables import check_round_trips


@pytest.mark.parametrize(
    ("value", "kind", "sql_type", "stored"),
    [
        (2**64 - 1, pa.uint64(), "numeric(20,0)", str(2**64 - 1)),
        (2**32 - 1, pa.uint32(), "bigint", str(2**32 - 1)),
        (Decimal("1e-10"), pa.decimal256(50, 10), "numeric(50,10)", "0.0000000001"),
        (0.1 + 0.2, pa.float64(), "double precision", "0.30000000000000004"),
        (float("-inf"), pa.float32(), "real", "-Infinity"),
        ("a\t\\N\n", pa.dictionary(pa.int8(), pa.string()), "text", "a\t\\N\n"),
        (b"\0\xff", pa.binary(), "bytea", "\\x00ff"),
        (None, pa.null(), "text", None),
        (date(1, 2, 3), pa.date32(), "date", "0001-02-03"),
        (1500, pa.time32("ms"), "time without time zone", "00:00:01.5"),
        (-1500, pa.duration("ms"), "interval", "-00:00:01.5"),
        (1000, pa.timestamp("ns", "Asia/Tokyo"), "timestamp with time zone", "1970-01-01 00:00:00.000001+00"),
        (UUID(int=1).bytes, pa.uuid(), "uuid", str(UUID(int=1))),
        (['a"', None, "NULL"], pa.list_(pa.string()), "text[]", '{"a\\"",NULL,"NULL"}'),
        ([[1], [], None], pa.list_(pa.list_(pa.int8())), "jsonb", "[[1], [], null]"),
        ({"a": Decimal("1.10")}, pa.struct({"a": pa.decimal128(3, 2)}), "jsonb", '{"a": 1.10}'),
        ([(1, "x"), (2, None)], pa.map_(pa.int8(), pa.string()), "jsonb", '{"1": "x", "2": null}'),
    ],
)
def test_a_parquet_column_keeps_its_values(tmp_path, value, kind, sql_type, stored):
    pq.write_table(pa.table({"v": pa.array([value, None, value], kind)}), path := tmp_path / "a.parquet")
    assert imported(path) == (["v"], [sql_type], [(stored,), (None,), (stored,)], "")


def test_lost_nanoseconds_are_reported(tmp_path):
    pq.write_table(pa.table({"v": pa.array([1999], pa.timestamp("ns"))}), path := tmp_path / "a.parquet")
    found = imported(path)
    assert found.rows == [("1970-01-01 00:00:00.000002",)]
    assert "nanoseconds are rounded" in found.notes
    assert imported(path, types={"v": "text"})[2:] == ([("1970-01-01 00:00:00.000001999",)], "")


def test_a_late_timestamp_from_spark_does_not_overflow(tmp_path):
    table = pa.table({"v": [datetime(9999, 12, 31)]})
    pq.write_table(table, tmp_path / "part-00000-c000.snappy.parquet", use_deprecated_int96_timestamps=True)
    (tmp_path / "_SUCCESS").touch()
    assert imported(tmp_path).rows == [("9999-12-31 00:00:00",)]


def test_partition_folders_become_columns(tmp_path):
    table = pa.table({"v": [1, 2], "year": [2024, None], "code": ["01", "a/b"]})
    pq.write_to_dataset(table, tmp_path, partition_cols=["year", "code"])
    assert imported(tmp_path)[1:3] == (["bigint", "bigint", "text"], [("1", "2024", "01"), ("2", None, "a/b")])


def test_parts_may_add_columns_but_not_change_types(tmp_path):
    pq.write_table(pa.table({"a": [1]}), tmp_path / "part.2.parquet")
    pq.write_table(pa.table({"b": ["x"], "a": [2]}), tmp_path / "part.10.parquet")
    assert imported(tmp_path).rows == [("1", None), ("2", "x")]
    pq.write_table(pa.table({"a": [0.5]}), tmp_path / "part.11.parquet")
    with pytest.raises(DataError, match='part.11.parquet, column "a": the type is double'):
        imported(tmp_path)


def test_a_damaged_file_is_named(tmp_path):
    (path := tmp_path / "a.parquet").write_bytes(b"PAR1 and no more")
    with pytest.raises(DataError, match="a.parquet: cannot read the Parquet file"):
        imported(path)


@pytest.mark.parametrize("name", ["a.csv", "a.csv.gz", "a.json", "a.parquet"])
def test_files_from_duckdb(tmp_path, name):
    values = "1 a, '007' b, 1.25 c, true d, timestamp '2024-01-02 03:04:05' e, '' f, NULL g"
    duckdb.connect().execute(f"COPY (SELECT {values}) TO '{tmp_path / name}'")
    assert imported(tmp_path / name).rows == [("1", "007", "1.25", "true", "2024-01-02 03:04:05", "", None)]


def test_files_from_pandas(tmp_path):
    frame = pd.DataFrame({"a": [1.5, None], "b": pd.to_datetime(["2024-01-02", None], utc=True), "c": [True, False]})
    frame.to_csv(tmp_path / "a.csv", index=False)
    frame.to_json(tmp_path / "a.json", orient="records", date_format="iso")
    frame.to_parquet(tmp_path / "a.parquet", index=True)
    for path in tmp_path.iterdir():
        assert imported(path).rows == [("1.5", "2024-01-02 00:00:00+00", "true"), (None, None, "false")]


def frame_of(names, rows):
    return pd.DataFrame(rows, columns=names, dtype=object)


WRITERS = {
    "pandas.csv": lambda path, *table: frame_of(*table).to_csv(path, index=False),
    "pandas.parquet": lambda path, *table: frame_of(*table).to_parquet(path),
    "arrow.csv": lambda path, *table: pyarrow.csv.write_csv(pa.table(frame_of(*table)), path),
    "duckdb.tsv": lambda path, *table: duckdb.from_arrow(pa.table(frame_of(*table))).write_csv(str(path), sep="\t"),
}


@pytest.mark.parametrize("name", WRITERS)
def test_random_tables_keep_their_values(tmp_path, name):
    check_round_trips(tmp_path / name, WRITERS[name], range(60))


def test_a_nested_time_is_never_stored_as_an_error_text(tmp_path):
    kind, path = pa.struct({"t": pa.timestamp("us", "UTC")}), tmp_path / "a.parquet"
    pq.write_table(pa.table({"v": pa.array([{"t": 2**63 - 1}], kind)}), path)
    assert imported(path).rows == [('{"t": "infinity"}',)]
    pq.write_table(pa.table({"v": pa.array([{"t": 2**60}], kind)}), path)
    with pytest.raises(DataError, match='column "v".*out of range'):
        imported(path)


@pytest.mark.parametrize(("count", "notes"), [(1000, 0), (1001, 3)])
def test_lost_nanoseconds_of_int96_are_reported(tmp_path, count, notes):
    kind = pa.timestamp("ns")
    schema = pa.schema({"a": kind, "b": pa.list_(pa.struct({"t": kind})), "c": pa.map_(pa.string(), kind)})
    table = pa.table({"a": [count], "b": [[{"t": count}]], "c": [[("k", count)]]}, schema)
    pq.write_table(table, path := tmp_path / "a.parquet", use_deprecated_int96_timestamps=True)
    assert imported(path).notes.count("nanoseconds of") == notes


def test_parquet_strings_need_a_date_order(tmp_path):
    pq.write_table(pa.table({"v": ["04/03/2024"]}), path := tmp_path / "a.parquet")
    with pytest.raises(DataError, match="ambiguous"):
        imported(path, "v date")
    assert imported(path, "v date", date_order="dmy").rows == [("2024-03-04",)]


def test_a_named_range_index_becomes_a_column(tmp_path):
    frame = pd.DataFrame({"v": range(5000)}, pd.RangeIndex(100, 10100, 2, name="id"))
    frame.to_parquet(tmp_path / "part.0.parquet")
    frame.iloc[[0, 1, 5]].to_parquet(tmp_path / "part.1.parquet")
    (tmp_path / "README.md").touch()
    rows = [(str(n), str(100 + 2 * n)) for n in (*range(5000), 0, 1, 5)]
    assert imported(tmp_path) == (["v", "id"], ["bigint", "bigint"], rows, "")
    pq.write_table(pa.table(frame).slice(7, 1), path := tmp_path / "cut.parquet")
    found = imported(path)
    assert found.rows == [("7",)]
    assert "does not have its values" in found.notes


def test_the_internal_values_of_periods_are_reported(tmp_path):
    pd.DataFrame({"v": pd.period_range("2024-01", periods=1, freq="M")}).to_parquet(path := tmp_path / "a.parquet")
    assert "pandas.period has no SQL form" in imported(path).notes


def test_whole_floats_fill_integer_columns(tmp_path):
    table = pa.table({"a": pa.array([123456792.0, None], pa.float32()), "b": [12345678901.0, -0.0]})
    pq.write_table(table, path := tmp_path / "a.parquet")
    assert imported(path, "a bigint, b bigint").rows == [("123456792", "12345678901"), (None, "0")]
    pq.write_table(pa.table({"a": [1.5]}), path)
    with pytest.raises(DataError, match=r"1\.5"):
        imported(path, "a bigint")


def test_a_map_that_repeats_a_key_is_refused(tmp_path):
    values = pa.array([[("k", 1), ("k", 2)]], pa.map_(pa.string(), pa.int8()))
    pq.write_table(pa.table({"v": values}), path := tmp_path / "a.parquet")
    with pytest.raises(DataError, match='column "v": .* repeats a key'):
        imported(path)


def test_a_lost_time_zone_is_reported(tmp_path):
    pq.write_table(pa.table({"v": pa.array([0], pa.timestamp("ms", "Asia/Tokyo"))}), path := tmp_path / "a.parquet")
    assert "Asia/Tokyo are converted to UTC" in imported(path, "v timestamp").notes
    assert not imported(path, "v timestamptz").notes
