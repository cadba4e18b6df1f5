"""Stored definitions ignore the session's time zone. Parameters and COPY follow it."""

import copy
import pickle
from contextlib import closing
from datetime import UTC, date, datetime
from ipaddress import ip_address, ip_interface

import pytest

import exdbsql

EVENING = datetime(2025, 3, 4, 20, tzinfo=UTC)
RESTORING = "SET exdbsql.check_new_expressions = off"
TOKYO = "SET TIME ZONE 'Asia/Tokyo'"


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        yield connection


def test_restored_generated_columns_use_utc_unlike_checks(con):
    con.execute(RESTORING)
    con.execute(
        "CREATE TABLE t (at timestamptz CHECK (extract(hour FROM at) = 5), day date GENERATED ALWAYS AS (at) STORED, "
        "since text GENERATED ALWAYS AS ((at - '2025-03-04')::text) STORED, first timestamptz DEFAULT '2025-03-04 20:00')"
    )
    con.execute(TOKYO)
    con.execute("SET intervalstyle = iso_8601")
    con.execute("INSERT INTO t (at) VALUES (?)", (EVENING,))
    assert con.execute("SELECT day, since, first FROM t").fetchall() == [(date(2025, 3, 4), "20:00:00", EVENING)]
    digest = con.execute("SELECT table_digest('t')").fetchall()
    con.execute("RESET ALL")
    assert con.execute("SELECT table_digest('t')").fetchall() == digest


@pytest.mark.parametrize(
    ("index", "condition", "in_tokyo", "in_utc"),
    [
        ("((at::date))", "at::date = '2025-03-05'", 1, 0),
        ("((at::date))", "at::date = '2025-03-04'", 0, 1),
        ("(n) WHERE at > '2025-03-05'", "n = 1 AND at > '2025-03-05'", 1, 0),
        ("(n) WHERE at < '2025-03-05'", "n = 1 AND at < '2025-03-05'", 0, 1),
        ("(n) WHERE extract(day FROM at) = 5", "n = 1 AND extract(day FROM at) = 5", 1, 0),
    ],
)
def test_an_index_does_not_change_results(con, index, condition, in_tokyo, in_utc):
    con.execute("CREATE TABLE t (n int, at timestamptz)")
    con.execute(RESTORING)
    con.execute(f"CREATE INDEX ON t {index}")
    con.execute(TOKYO)
    con.execute("INSERT INTO t VALUES (1, ?)", (EVENING,))
    query = f"SELECT count(*) FROM t WHERE {condition}"
    assert con.execute(query).fetchone() == (in_tokyo,)
    con.execute("RESET timezone")
    assert con.execute(query).fetchone() == (in_utc,)


def test_other_expression_indexes_are_still_found(con):
    con.execute("CREATE TABLE t (s text, n int)")
    con.execute("CREATE UNIQUE INDEX ON t (left(s, 2)) WHERE n > 0")
    con.execute(TOKYO)
    insert = "INSERT INTO t VALUES ('abc', 1), ('abd', 1) ON CONFLICT (left(s, 2)) WHERE n > 0 DO NOTHING"
    assert con.execute(insert).rowcount == 1


def test_parameters_and_copy(con, tmp_path):
    con.execute("CREATE TABLE t (at timestamptz, local timestamp, day date)")
    con.execute(TOKYO)
    morning = datetime(2025, 3, 5, 5)
    con.executemany("INSERT INTO t VALUES (?, ?, ?)", [(morning, EVENING, EVENING)] * 50)
    (tmp_path / "in").write_text("2025-03-05 05:00:00\t2025-03-05 05:00:00\t2025-03-05\n" * 50)
    con.execute(f"COPY t FROM '{tmp_path / 'in'}'")
    assert con.execute("SELECT DISTINCT * FROM t").fetchall() == [(EVENING, morning, morning.date())]
    con.execute("INSERT INTO t VALUES ('infinity', '-infinity', 'infinity')")
    con.execute(f"COPY t TO '{tmp_path / 'out'}'")
    assert set((tmp_path / "out").read_text().splitlines()) == {
        "2025-03-05 05:00:00+09\t2025-03-05 05:00:00\t2025-03-05",
        "infinity\t-infinity\tinfinity",
    }
    con.execute(f"COPY t FROM '{tmp_path / 'out'}'")
    assert con.execute("SELECT count(*) FROM t WHERE at = 'infinity'").fetchone() == (2,)


def test_results_can_be_copied_and_passed_back(con):
    row = con.execute("SELECT 'infinity'::date, '-infinity'::timestamptz, '::1/64'::inet").fetchone()
    assert pickle.loads(pickle.dumps(row)) == copy.deepcopy(row) == con.execute("SELECT ?, ?, ?", row).fetchone() == row
    assert row[0] > date.max
    assert con.execute("SELECT ? << ?", (ip_address("10.0.0.1"), ip_interface("10.0.0.9/8"))).fetchone() == (True,)


def test_statement_timeout_ends_pg_sleep(con):
    con.execute("SET statement_timeout = 50")
    with pytest.raises(exdbsql.Error) as raised:
        con.execute("SELECT pg_sleep_until('infinity')")
    assert raised.value.sqlstate == "57014"


def test_a_cached_plan_reads_current_settings(con):
    for name in "ab":
        con.execute(f"SET application_name = {name}")
        assert con.execute("SELECT setting FROM pg_settings WHERE name = 'application_name'").fetchall() == [(name,)]


def test_a_definition_keeps_the_offset_of_its_time_with_time_zone(con):
    con.execute("SET TIME ZONE 'Asia/Tokyo'")
    con.execute("CREATE TABLE shift (z timetz DEFAULT '10:00', t time DEFAULT '10:00', s text DEFAULT '10:00')")
    con.execute("CREATE VIEW shifts AS SELECT '10:00'::timetz::text AS own, z::text, t::text, s FROM shift")
    con.execute("SET TIME ZONE 'UTC'")
    con.execute("INSERT INTO shift DEFAULT VALUES")
    assert con.execute("TABLE shifts").fetchall() == [("10:00:00+09", "10:00:00+09", "10:00:00", "10:00")]
