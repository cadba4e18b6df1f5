"""A value of NumPy or pandas behaves exactly like the standard value that it stands for."""

from datetime import UTC, date, datetime, timedelta

import numpy as np
import pandas as pd
import pytest

import exdbsql
from exdbsql.schema.values.interval import Interval

from .served_database import served_database

MOMENT = datetime(2024, 2, 29, 1, 2, 3, 456789)
NANOSECONDS = "2024-02-29T01:02:03.456789999"
CASES = [
    *[("integer", np.dtype(code).type(7), 7) for code in np.typecodes["AllInteger"]],
    *[("float8", np.dtype(code).type(1.5), 1.5) for code in np.typecodes["Float"]],
    ("numeric", np.uint64(2**64 - 1), 2**64 - 1),
    ("numeric", np.float64(0.1), 0.1),
    ("real", np.float32(0.1), 0.10000000149011612),
    ("float8", np.float32("nan"), float("nan")),
    ("text", np.int64(7), 7),
    ("boolean", np.True_, True),
    ("text", np.str_("é"), "é"),
    ("bytea", np.bytes_(b"a"), b"a"),
    ("date", np.datetime64("2024-02"), date(2024, 2, 1)),
    ("timestamp", np.datetime64(NANOSECONDS), MOMENT),
    ("timestamp", pd.Timestamp(NANOSECONDS), MOMENT),
    ("timestamptz", pd.Timestamp(NANOSECONDS, tz="UTC").tz_convert("Asia/Tokyo"), MOMENT.replace(tzinfo=UTC)),
    ("interval", np.timedelta64(-90, "m"), timedelta(minutes=-90)),
    ("interval", np.timedelta64(2, "Y"), Interval(months=24)),
    ("interval", pd.Timedelta(1999, "ns"), timedelta(microseconds=1)),
    ("integer", np.array(3), 3),
    ("integer[]", np.arange(4).reshape(2, 2), [[0, 1], [2, 3]]),
    ("integer[]", [np.int8(1), pd.NA], [1, None]),
    ("integer[]", pd.Series([1, None], dtype="Int64"), [1, None]),
    ("integer[]", np.ma.array([1, 2], mask=[False, True]), [1, None]),
    ("text[]", pd.Series(["a", "a"]).unique(), ["a"]),
    ("timestamp[]", np.array([NANOSECONDS, "NaT"], dtype="datetime64[ns]"), [MOMENT, None]),
    ("jsonb", {"a": [np.int64(1), np.float64(0.5), pd.NA], "b": np.arange(2)}, {"a": [1, 0.5, None], "b": [0, 1]}),
    *[
        (kind, missing, None)
        for kind in ("integer", "text", "timestamp")
        for missing in (pd.NA, pd.NaT, np.datetime64("NaT", "ns"), np.timedelta64("NaT", "s"), np.ma.masked)
    ],
]


@pytest.fixture(scope="module", params=["embedded", "remote"])
def connection(request):
    with (
        served_database() as address,
        exdbsql.connect(f"exdb://{address}/" if request.param == "remote" else None) as con,
    ):
        yield con


@pytest.fixture
def con(connection):
    connection.autocommit = True
    yield connection
    connection.rollback()
    connection.execute("DROP TABLE IF EXISTS t")


def answers(con, value):
    con.execute("DELETE FROM t")
    for key in range(3):
        con.execute("INSERT INTO t VALUES (?, ?)", (key, value))
    con.executemany("INSERT INTO t VALUES (?, ?)", [(3, value), (4, None)])
    con.executemany("INSERT INTO t VALUES (:id, :v)", [{"id": 5, "v": value}])
    con.executemany("UPDATE t SET v = ? WHERE id = ?", [(value, 4)])
    with con.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write_row((6, value))
    queries = ["SELECT ?", "SELECT ? IS NULL FROM t WHERE id = 1", "SELECT id, v, v = ? FROM t ORDER BY id"]
    return repr([con.execute(sql, (value,)).fetchall() for sql in queries * 3])


@pytest.mark.parametrize(("kind", "value", "standard"), CASES, ids=repr)
def test_same_answers_as_the_standard_value(con, kind, value, standard):
    con.execute(f"CREATE TABLE t (id integer PRIMARY KEY, v {kind})")
    assert answers(con, value) == answers(con, standard)


def test_arrays_as_parameter_rows(con):
    con.execute("CREATE TABLE t (a integer, b integer)")
    sql, frame = "INSERT INTO t VALUES (?, ?)", pd.DataFrame({"a": [1, 1], "b": [2, 2]})
    con.execute(sql, frame.to_numpy()[0])
    con.execute(sql, frame.iloc[0])
    for rows in (frame.values, list(frame.values), frame.to_records(index=False), frame.itertuples(index=False)):
        con.executemany(sql, rows)
    assert con.execute("SELECT * FROM t").fetchall() == [(1, 2)] * 10
    assert con.execute("SELECT ? + ?", np.array([1, 2])).fetchall() == [(3,)]


@pytest.mark.parametrize(
    ("value", "sqlstate"),
    [
        (np.datetime64("12000-01-01"), "22008"),
        (pd.Timestamp(np.datetime64("12000-01-01")), "22008"),
        (np.timedelta64(2**40, "D"), "22008"),
        (np.complex64(1), "42804"),
        (pd.NA, "23502"),
    ],
    ids=range(5),
)
@pytest.mark.parametrize("many", [False, True])
def test_an_invalid_value_fails_the_transaction(con, value, sqlstate, many):
    con.execute("CREATE TABLE t (v text NOT NULL)")
    con.execute("BEGIN")
    run, parameters = (con.executemany, [(value,)]) if many else (con.execute, (value,))
    with pytest.raises(exdbsql.Error) as caught:
        run("INSERT INTO t VALUES (?)", parameters)
    assert (caught.value.sqlstate, con.transaction_state) == (sqlstate, "failed")
