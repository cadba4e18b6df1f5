"""DDL warns if a table will store other data than in PostgreSQL."""

import pytest

import exdbsql

CASES = {
    "CREATE TABLE n (a bpchar PRIMARY KEY)": None,
    "CREATE TABLE n (a bpchar UNIQUE DEFERRABLE)": "trailing spaces",
    "ALTER TABLE t ADD b bpchar REFERENCES t (k)": "trailing spaces",
    "CREATE TABLE n (a bpchar, b char(3) PRIMARY KEY, c char)": None,
    "ALTER TABLE t ADD b bpchar[]": None,
    "ALTER TABLE t ALTER a TYPE bpchar": "trailing spaces",
    "ALTER TABLE t ALTER a TYPE bigint": None,
    "ALTER TABLE t RENAME d TO e": None,
    "CREATE TABLE IF NOT EXISTS t (a bpchar PRIMARY KEY)": None,
}


@pytest.mark.parametrize(("statement", "expected"), CASES.items())
def test_only_a_new_difference_gives_a_warning(statement, expected):
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE t (a int PRIMARY KEY, d date, k bpchar UNIQUE)")
        con.take_notices()
        con.execute(statement)
        warnings = [one for one in con.take_notices() if one.startswith("WARNING")]
    assert len(warnings) == bool(expected)
    assert all(expected in one for one in warnings)
