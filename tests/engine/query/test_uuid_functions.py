"""The UUID functions of PostgreSQL 18. The constants are the examples of RFC 9562."""

from datetime import UTC, datetime
from uuid import UUID

import pytest

import exdbsql
from exdbsql.schema.values import uuids

MOMENT = datetime(2022, 2, 22, 19, 22, 22, tzinfo=UTC)


@pytest.fixture
def con(monkeypatch):
    monkeypatch.setattr(uuids, "_clock", uuids._AscendingClock())
    monkeypatch.setattr(uuids, "time_ns", lambda: int(MOMENT.timestamp()) * 10**9)
    with exdbsql.connect() as con:
        con.autocommit = True
        yield con


@pytest.mark.parametrize(
    ("value", "version", "moment"),
    [
        ("'C232AB00-9414-11EC-B3C8-9F6BDECED846'", 1, MOMENT),
        ("'017F22E2-79B0-7CC3-98C4-DC0C0C07398F'", 7, MOMENT),
        ("'017F22E2-79B0-7CC3-18C4-DC0C0C07398F'", None, None),
        ("uuidv4()", 4, None),
        ("uuidv7()", 7, MOMENT),
        ("uuidv7('-1 year 1 hour')", 7, MOMENT.replace(year=2021, hour=20)),
        ("uuidv7(shift => '1 day')", 7, MOMENT.replace(day=23)),
        ("uuidv7(NULL)", None, None),
    ],
)
def test_version_and_timestamp(con, value, version, moment):
    query = f"SELECT uuid_extract_version({value}), uuid_extract_timestamp({value})"
    assert con.execute(query).fetchone() == (version, moment)


def test_values_ascend_while_the_clock_stands(con):
    con.execute("CREATE TABLE t (id uuid PRIMARY KEY DEFAULT uuidv7(), n int)")
    con.execute("INSERT INTO t (n) SELECT generate_series(0, 4999)")
    assert [n for (n,) in con.execute("SELECT n FROM t ORDER BY id")] == list(range(5000))


@pytest.mark.parametrize("call", ["uuidv7('-60 years')", "uuidv7('9000 years')"])
def test_a_time_out_of_range(con, call):
    with pytest.raises(exdbsql.DataError, match="out of range"):
        con.execute(f"SELECT {call}")


def test_a_users_function_takes_precedence_but_captures_no_stored_call(con):
    own = UUID(int=1)
    con.execute("CREATE TABLE t (earlier uuid DEFAULT uuidv7())")
    con.execute(f"CREATE FUNCTION uuidv7(timestamptz = now()) RETURNS uuid LANGUAGE sql RETURN '{own}'::uuid")
    con.execute("ALTER TABLE t ADD later uuid DEFAULT uuidv7()")
    earlier, later = con.execute("INSERT INTO t DEFAULT VALUES RETURNING *").fetchone()
    assert (earlier.version, later) == (7, own)
    assert con.execute("SELECT uuidv7(), uuidv7('2020-01-01')").fetchone() == (own, own)
    built_in = con.execute("SELECT pg_catalog.uuidv7(), uuidv7(interval '1 day')").fetchone()
    assert [value.version for value in built_in] == [7, 7]
