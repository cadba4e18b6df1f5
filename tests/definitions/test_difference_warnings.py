"""DDL warns if a table will store other data than in PostgreSQL."""

import pytest

import exdbsql

CASES = {
    "CREATE TABLE n (a bpchar PRIMARY KEY)": "trailing spaces",
    "CREATE TABLE n (a bpchar, b char(3) PRIMARY KEY, c char)": None,
    "ALTER TABLE t ADD b bpchar[]": "trailing spaces",
    "ALTER TABLE t ALTER a TYPE bpchar": "trailing spaces",
    "ALTER TABLE t ALTER a TYPE int USING a + 1, ALTER a TYPE int USING a * 10": "result of the first",
    "ALTER TABLE t ALTER a TYPE bigint": None,
    "CREATE TEMP TABLE n (a date DEFAULT 'today'::date + 1)": "reads 'today'",
    "ALTER TABLE t ALTER d SET DEFAULT 'now'::timestamp": "reads 'now'",
    "CREATE TABLE n (a date DEFAULT 'today', b text DEFAULT upper('now'), c date DEFAULT 'now'::text::date)": None,
    "CREATE TABLE n (a int REFERENCES off)": 'changes of "off"',
    "ALTER TABLE off ADD FOREIGN KEY (a) REFERENCES t": 'changes of "off"',
    "CREATE TABLE n (a int REFERENCES t)": None,
    "ALTER TABLE off ADD b int": None,
    "ALTER TABLE t RENAME d TO e": None,
    "CREATE TABLE IF NOT EXISTS t (a bpchar PRIMARY KEY)": None,
}


@pytest.mark.parametrize(("statement", "expected"), CASES.items())
def test_only_a_new_difference_gives_a_warning(statement, expected):
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE t (a int PRIMARY KEY, d date DEFAULT 'today'::date, k bpchar UNIQUE)")
        con.execute("CREATE TABLE off (a int PRIMARY KEY REFERENCES off)")
        con.execute("ALTER TABLE off DISABLE TRIGGER ALL")
        con.take_notices()
        con.execute(statement)
        warnings = [one for one in con.take_notices() if one.startswith("WARNING")]
    assert len(warnings) == bool(expected)
    assert all(expected in one for one in warnings)
