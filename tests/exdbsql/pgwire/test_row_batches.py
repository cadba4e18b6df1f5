"""The generated and the column-wise row encoders give the same bytes as the interpreted one."""

import cProfile

import pytest

from exdbsql.commands.copy.writing import RowWriter
from exdbsql.commands.syntax.copy_options import CopyOptions
from exdbsql.pgwire import results
from exdbsql.pgwire.results import RowFormat

VALUES = """
    -n, n * 10000000000, n % 2 = 0, n / 3.0, 0.00 * n, n / 7::float8, 1e-9 * n, repeat('é', n * 300), 'a'::char(3),
    date '0099-01-01' + n, timestamp '2020-01-01' + n * interval '1.5 s', timestamptz '2020-01-01' + n * interval '0.25 s',
    'infinity'::timestamptz, md5(n::text)::uuid, ARRAY[md5(n::text)::uuid], jsonb_build_object('ü', n), 'é'::s.uuid,
    'é'::s.date, nullif(n, 2), nullif(n::text, '1')
"""


@pytest.mark.parametrize("limit_bytes", [1, 10**6])
@pytest.mark.parametrize("formats", [b"", b"\0\1"], ids=["text", "binary"])
def test_both_encoders_agree(database, monkeypatch, formats, limit_bytes):
    session = database.open_session()
    for sql in ("CREATE SCHEMA s", "CREATE TYPE s.uuid AS ENUM ('é')", "CREATE TYPE s.date AS ENUM ('é')"):
        session.run(sql)
    session.run("SET TIME ZONE 'Asia/Kolkata'")
    shape, rows, _, _ = session.run(f"SELECT {VALUES} FROM generate_series(0, 4) n")

    def encoded(interpreted_rows):
        monkeypatch.setattr(results, "_INTERPRETED_ROWS", interpreted_rows)
        out, row_format = (
            bytearray(),
            RowFormat(shape.columns, formats, "utf-8", session.date_style, session.check_room),
        )
        return row_format.write(out, rows, 1, 5, limit_bytes), out

    assert encoded(0) == encoded(100)
    assert encoded(0)[0] == (2 if limit_bytes == 1 else 5)


def stored_rows(session, setting):
    session.run(
        "CREATE TABLE sample AS SELECT n, nullif(n % 3, 0)::int2 AS s, n % 2 = 0 AS b, md5(n::text)::uuid AS u, "
        "jsonb_build_object('%s\"', n, 'ü', 'é' || n) AS j, timestamptz '2020-10-25' + n * interval '61.00005 s' AS t, "
        "'é' || n AS v FROM generate_series(1, 1000) n"
    )
    session.run(setting)


@pytest.mark.sampled
@pytest.mark.parametrize("setting", ["TimeZone = 'UTC'", "TimeZone = 'Europe/Berlin'", "DateStyle = 'German'"])
@pytest.mark.parametrize("formats", [b"", b"\0\1"], ids=["text", "binary"])
def test_large_results_are_encoded_alike(database, monkeypatch, formats, setting):
    session = database.open_session()
    for sql in ("CREATE SCHEMA s", "CREATE TYPE s.uuid AS ENUM ('é')", "CREATE TYPE s.date AS ENUM ('é')"):
        session.run(sql)
    stored_rows(session, f"SET {setting}")
    shape, rows, _, _ = session.run(f"SELECT *, NULL::date, n::oid, {VALUES.replace('* 300', '% 150')} FROM sample")

    def encoded(interpreted_rows):
        monkeypatch.setattr(results, "_INTERPRETED_ROWS", interpreted_rows)
        out, row_format = (
            bytearray(),
            RowFormat(shape.columns, formats, "utf-8", session.date_style, session.check_room),
        )
        return row_format.write(out, rows, 1, 900, 10**8), out

    assert encoded(0) == encoded(10**6)


@pytest.mark.parametrize("form", ["text", "csv", "binary"])
def test_copy_calls_no_function_for_each_row(database, form):
    session = database.open_session()
    stored_rows(session, "SET TimeZone = 'UTC'")
    shape, rows, _, _ = session.run("SELECT n, s, b, u, t, v FROM sample")
    writer = RowWriter([c.name for c in shape.columns], [c.sql_type for c in shape.columns], CopyOptions(format=form))

    def calls(count):
        with cProfile.Profile() as profile:
            assert len(next(writer.records([rows[:count]]))) == count
        return sum(entry.callcount for entry in profile.getstats() if not isinstance(entry.code, str))  # not C

    assert calls(100) + 50 > calls(400)
