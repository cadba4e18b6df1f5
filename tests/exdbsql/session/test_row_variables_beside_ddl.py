"""A call during which a row type changes converts its rows by column, or fails and changes nothing."""

from contextlib import closing

import pytest

import exdbsql

from .test_concurrent_routines import s as s  # noqa: PLC0414 - the fixture

TABLE = """DROP TABLE IF EXISTS account CASCADE
CREATE TABLE account (id int PRIMARY KEY, legacy int, balance int, branch int)
INSERT INTO account VALUES (1, 0, 5050, 7)
CREATE FUNCTION by_sql() RETURNS account LANGUAGE sql AS 'SELECT * FROM account'
CREATE FUNCTION by_query() RETURNS SETOF account LANGUAGE plpgsql AS 'BEGIN RETURN QUERY TABLE account; END'
CREATE FUNCTION by_output(OUT r account) LANGUAGE plpgsql AS 'BEGIN SELECT * INTO r FROM account; END'
CREATE FUNCTION by_record() RETURNS account LANGUAGE plpgsql AS 'DECLARE r record; BEGIN TABLE account INTO r; RETURN r; END'
""".splitlines()
READS = [
    "SELECT * INTO r FROM account FOR UPDATE",
    "FOR r IN EXECUTE 'TABLE account' LOOP END LOOP",
    "OPEN c FOR TABLE account; FETCH c INTO r; CLOSE c",
    "r := (SELECT ROW(a.*) FROM account a)",
    "SELECT array_agg(a) INTO rows FROM account a; r := rows[1]",
    "SELECT balance INTO r.balance FROM account",
]
CALLS = ["r := by_sql()", "SELECT * INTO r FROM by_query()", "r := by_output()", "r := by_record()"]
CHANGES = {
    "DROP legacy, ADD added int DEFAULT 3": "5060",
    "ALTER balance TYPE numeric(9, 2) USING balance / 100.0": "60.50",
}


def deposit(read):
    change = "UPDATE account SET balance = r.balance + 10"
    return f"DO $$ DECLARE r account%ROWTYPE; rows account[]; c refcursor; BEGIN {read}; {change}; END $$"


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_a_call_that_waits_for_ddl_reads_the_new_columns(s, change):
    for read in READS + CALLS:
        s.run(s.one, *TABLE, "BEGIN", f"ALTER TABLE account {change}")
        if read in READS:  # Outside a block, the node would repeat a failed call.
            s.run(s.two, "BEGIN")
        finish = s.blocked(s.two, deposit(read))
        s.run(s.one, "COMMIT")
        finish()
        assert s.run(s.two, "COMMIT", "SELECT balance::text FROM account") == [(CHANGES[change],)], read


@pytest.mark.slow
def test_a_row_from_before_the_ddl_of_another_session(s):
    insert = "DO $$ DECLARE r account := (2, 1, 100, 8); BEGIN INSERT INTO account SELECT r.*; END $$"
    rows = {"DROP legacy": (2, 100, 8), "ADD n int DEFAULT 3": (2, 1, 100, 8, 3), **dict.fromkeys(CHANGES)}
    for change, row in rows.items():
        s.run(s.one, *TABLE[:3], "BEGIN", f"ALTER TABLE account {change}")
        s.run(s.two, "BEGIN")
        finish = s.blocked(s.two, insert)
        s.run(s.one, "COMMIT")
        if row is None:
            with pytest.raises(exdbsql.ConflictError, match="type account was changed during the call"):
                finish()
        else:
            finish()
        assert s.run(s.two, "ROLLBACK" if row is None else "COMMIT", "TABLE account ORDER BY 1")[1:] == [row] * bool(
            row
        )


@pytest.mark.parametrize("read", ["TABLE account INTO e", "e := (SELECT ROW(a.*) FROM account a)"])
def test_a_record_that_was_read_without_locks(s, read):
    s.become_optimistic()
    s.run(s.one, *TABLE[:3], "SELECT pg_advisory_lock(1)")
    body = f"{read}; PERFORM pg_advisory_xact_lock(1); r := e; INSERT INTO log VALUES (r.balance)"
    finish = s.blocked(s.two, f"DO $$ DECLARE r account; e record; BEGIN {body}; END $$")
    s.run(s.one, "ALTER TABLE account DROP legacy", "SELECT pg_advisory_unlock(1)")
    finish()
    assert s.run(s.two, "TABLE log") == [(5050,)]


@pytest.mark.parametrize(
    ("locks", "insert"),
    [
        ("optimistic", "INSERT INTO account SELECT e.*"),
        ("optimistic", "INSERT INTO account VALUES (e.*)"),
        ("optimistic", "EXECUTE 'INSERT INTO account SELECT ($1).*' USING e"),
        ("optimistic", "MERGE INTO account USING (SELECT) s ON false WHEN NOT MATCHED THEN INSERT VALUES (e.*)"),
        ("wait", "INSERT INTO account SELECT e.*"),
    ],
)
def test_a_record_is_not_inserted_into_moved_columns(s, locks, insert):
    if locks == "optimistic":
        s.become_optimistic()
    s.run(s.one, *TABLE[:3], "SELECT pg_advisory_lock(1)")
    body = f"TABLE account INTO e; e.id := 2; INSERT INTO log VALUES (1); COMMIT; PERFORM pg_advisory_xact_lock(1); {insert}"
    block = f"DO $$ DECLARE e record; BEGIN {body}; END $$"
    finish = s.blocked(s.two, block)
    s.run(s.one, "ALTER TABLE account DROP legacy, ADD n int", "SELECT pg_advisory_unlock(1)")
    with pytest.raises(exdbsql.ConflictError, match="table account was changed during the call"):
        finish()
    assert s.run(s.two, "DELETE FROM log", block, "TABLE account ORDER BY 1") == [(n, 5050, 7, None) for n in (1, 2)]


@pytest.mark.parametrize(("change", "row"), [("DROP legacy, ADD n int", (5050, 7)), ("ADD n int", (0, 5050, 7))])
def test_an_autocommit_call_inserts_its_record_by_column(s, change, row):
    s.become_optimistic()
    s.run(s.one, *TABLE[:3], "SELECT pg_advisory_lock(1)")
    body = "TABLE account INTO e; e.id := 2; PERFORM pg_advisory_xact_lock(1); INSERT INTO account SELECT e.*"
    finish = s.blocked(s.two, f"DO $$ DECLARE e record; BEGIN {body}; END $$")
    s.run(s.one, f"ALTER TABLE account {change}", "SELECT pg_advisory_unlock(1)")
    finish()
    assert s.run(s.two, "SELECT * FROM account WHERE id = 2") == [(2, *row, None)]


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for sql in TABLE[:3]:
            con.execute(sql)
        yield con


@pytest.mark.parametrize(
    "read",
    [
        "OPEN c FOR TABLE account; ALTER TABLE account DROP legacy; FETCH c INTO r",
        "FOR r IN SELECT a.* FROM account a, generate_series(1, 2) LOOP ALTER TABLE account DROP IF EXISTS legacy; END LOOP",
        "ALTER TABLE account RENAME TO a; ALTER TABLE a DROP legacy; TABLE a INTO r; ALTER TABLE a RENAME TO account",
        "TABLE account INTO r; ALTER TABLE account ALTER balance TYPE numeric; rows := ARRAY[r]; r := rows[1]",
    ],
)
def test_ddl_that_postgresql_refuses_or_misreads(con, read):
    con.execute(deposit(read))
    assert con.execute("SELECT balance FROM account").fetchall() == [(5060,)]


@pytest.mark.parametrize(
    "body",
    [
        "ALTER TABLE account DROP legacy, ADD n int; TABLE account INTO r; RETURN NEXT r",
        "ALTER TABLE account DROP legacy, ADD n int; RETURN QUERY TABLE account",
        "ALTER TABLE account ADD n int DEFAULT 1; TABLE account INTO r; RETURN NEXT r",
        "TABLE account INTO r; ALTER TABLE account ALTER balance TYPE real USING 1; INSERT INTO account SELECT r.*",
        "ALTER TABLE account ALTER balance TYPE real USING 1.2; TABLE account INTO r; CASE r.balance WHEN 1 THEN END CASE",
    ],
)
def test_a_value_that_does_not_convert_changes_nothing(con, body):
    con.execute(f"CREATE FUNCTION f() RETURNS SETOF account LANGUAGE plpgsql AS 'DECLARE r account; BEGIN {body}; END'")
    with pytest.raises(exdbsql.ProgrammingError, match="type account was changed during the call"):
        con.execute("SELECT * FROM f()")
    assert con.execute("TABLE account").fetchall() == [(1, 0, 5050, 7)]


@pytest.mark.parametrize(
    ("kind", "ddl", "expected"),
    [
        ("t", "ALTER TABLE t RENAME TO u; ALTER TABLE u DROP a; ALTER TABLE u ADD c int", "(2,)"),
        ("t", "ALTER TABLE t RENAME TO u; CREATE TABLE t (b int)", "(1,2)"),
        ("t", "ALTER TABLE t RENAME TO u; CREATE TABLE t (b int, c int); r := (3, 4); ALTER TABLE t DROP b", "(4)"),
        ("pair", "ALTER TYPE pair RENAME TO u; ALTER TYPE u DROP ATTRIBUTE a", "(2)"),
        ("v", "ALTER VIEW v RENAME TO u; CREATE OR REPLACE VIEW u AS SELECT 1 a, 2 b, 3 c; TABLE u INTO r", "(1,2,3)"),
    ],
)
def test_a_row_follows_its_renamed_type(con, kind, ddl, expected):
    for sql in "TABLE t (a int, b int)", "TYPE pair AS (a int, b int)", "VIEW v AS SELECT 1 a, 2 b":
        con.execute(f"CREATE {sql}")
    body = f"DECLARE r {kind} := (1, 2); BEGIN {ddl}; RETURN r::text; END"
    con.execute(f"CREATE FUNCTION f() RETURNS text LANGUAGE plpgsql AS '{body}'")
    assert con.execute("SELECT f()").fetchall() == [(expected,)]
