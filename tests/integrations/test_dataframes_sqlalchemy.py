"""pandas and polars through the SQLAlchemy dialect."""

from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import numpy as np
import pandas as pd
import polars as pl
import pytest
import sqlalchemy as sa

from .served_database import served_database

MOMENT = datetime(2024, 2, 29, 1, 2, 3, 456789)


@pytest.fixture(params=["embedded", "remote"])
def engine(request):
    with served_database() as address:
        engine = sa.create_engine(f"exdbsql://{address}" if request.param == "remote" else "exdbsql://")
        yield engine
        engine.dispose()


def values(frame):
    return frame.astype(object).where(frame.notna(), None).to_dict("list")


@pytest.mark.parametrize("options", [{}, {"method": "multi"}, {"chunksize": 1}])
def test_pandas_round_trip(engine, options):
    integers = ("int8", "int16", "int32", "int64", "uint8", "uint16", "uint32")
    frame = pd.DataFrame(
        {
            **{kind: np.array([np.iinfo(kind).min, np.iinfo(kind).max], kind) for kind in integers},
            **{kind: pd.array([1, None], kind) for kind in ("Int64", "Float64", "boolean", "int64[pyarrow]")},
            "float32": np.array([1.5, np.nan], "float32"),
            "float64": [0.1, -np.inf],
            "bool": [True, False],
            'Share (%) "a" ? $1 :x': ["é'%s", None],
            "category": pd.Categorical(["a", None]),
            "timestamp": pd.to_datetime([MOMENT, None]),
            "zoned": pd.to_datetime([MOMENT, None]).tz_localize("Asia/Tokyo"),
            "date": [date(2024, 2, 29), None],
            "time": [time(1, 2, 3), None],
            "nothing": [None, None],
        }
    )
    assert frame.to_sql("frame", engine, **options) == 2
    assert values(pd.read_sql("SELECT * FROM frame", engine, index_col="index")) == values(frame)
    table = pd.read_sql_table("frame", engine, index_col="index")
    assert values(table) == values(frame.assign(date=pd.to_datetime(frame["date"])))


def test_pandas_explicit_types(engine):
    frame = pd.DataFrame({"j": [{"a": [0.5]}], "a": [np.arange(2)], "b": [b"\0\xff"], "n": [Decimal("1.10")]})
    types = {"j": sa.JSON, "a": sa.ARRAY(sa.Integer), "b": sa.LargeBinary, "n": sa.Numeric(5, 2)}
    frame.to_sql("frame", engine, index=False, dtype=types)
    assert values(pd.read_sql("SELECT * FROM frame", engine, coerce_float=False)) == values(frame) | {"a": [[0, 1]]}


def test_pandas_replace_append_and_chunks(engine):
    for if_exists, method in (("fail", None), ("replace", None), ("append", "multi")):
        pd.DataFrame({"n": range(3000)}).to_sql("frame", engine, if_exists=if_exists, method=method)
    chunks = pd.read_sql("SELECT * FROM frame WHERE n >= ?", engine, params=(np.int64(500),), chunksize=2000)
    assert list(map(len, chunks)) == [2000, 2000, 1000]


def test_polars_round_trip(engine):
    first = [2**40, 0.1, True, "é", date(2024, 2, 29), MOMENT, MOMENT.replace(tzinfo=UTC), time(1, 2, 3)]
    frame = pl.DataFrame({type(value).__name__ + str(i): [value, None] for i, value in enumerate(first)})
    assert frame.write_database("frame", engine) == 2
    found = pl.read_database("SELECT * FROM frame", engine)
    assert (found.schema, found.rows()) == (frame.schema, frame.rows())


def test_columns_without_a_sql_type_are_stored_as_text(engine):
    pl.DataFrame({"a": [b"\xff"], "b": [["x", None]], "c": [{"k": [1]}]}).write_database("frame", engine)
    assert pl.read_database("SELECT * FROM frame", engine).rows() == [("\\xff", "{x,NULL}", '{"k": [1]}')]


def test_pandas_reports_the_cause_of_a_failure(engine):
    with pytest.raises((pd.errors.DatabaseError, sa.exc.DataError)) as caught:
        pd.DataFrame({"n": ["1", "x"]}).to_sql("frame", engine, dtype=sa.Integer)
    assert "invalid input syntax" in str(caught.value.__cause__)
    assert not sa.inspect(engine).has_table("frame")


def test_polars_reads_every_type(engine):
    sql = """SELECT 1.10::numeric(5, 2) a, 1.5 b, ARRAY[1] c, '{"a": 1}'::jsonb d, interval '1 day' e, 'x'::bytea f,
        1.5::real g, 1::smallint h, ARRAY['a'] i, 'x'::char j, '::1'::inet k, ARRAY[0.5]::float8[] l"""
    expected = (Decimal("1.10"), 1.5, [1], {"a": 1}, timedelta(1), b"x", 1.5, 1, ["a"], "x", "::1", [0.5])
    assert pl.read_database(sql, engine).rows() == [expected]


def test_polars_does_not_take_the_name_of_an_enum_for_a_number(engine):
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TYPE intent AS ENUM ('buy')")
    assert pl.read_database("SELECT 'buy'::intent a, '{buy}'::intent[] b", engine).rows() == [("buy", ["buy"])]


def test_polars_with_a_url(tmp_path):
    url = f"exdbsql:///{tmp_path}"
    pl.DataFrame({"n": [1]}).write_database("frame", url)
    assert values(pd.read_sql_table("frame", url)) == {"n": [1]}
