"""Routines through the native driver, embedded and remote."""

import pytest

import exdbsql


@pytest.mark.parametrize(
    ("state", "kind"),
    [
        ("40001", exdbsql.OperationalError),
        ("57P01", exdbsql.OperationalError),
        ("08006", exdbsql.OperationalError),
        ("23505", exdbsql.IntegrityError),
        ("P0001", exdbsql.ProgrammingError),
        ("U1234", exdbsql.DatabaseError),
    ],
)
def test_a_raised_error_is_only_an_error(con, state, kind):
    con.autocommit = True
    body = f"RAISE INFO 'a' USING HINT = 'b'; RAISE 'c' USING ERRCODE = '{state}', COLUMN = 'd', TABLE = 'e'"
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(f"DO $$ BEGIN {body}; END $$")
    error = caught.value
    assert (type(error), error.sqlstate, error.column, error.table) == (kind, state, "d", "e")
    assert con.take_notices() == ["INFO: a\nHINT: b"]
    assert con.execute("SELECT 1").fetchall() == [(1,)]


def test_callproc(con):
    con.execute("CREATE PROCEDURE p(a integer, INOUT b integer) LANGUAGE plpgsql AS 'BEGIN b := a + b; END'")
    cursor = con.cursor()
    for name in ("p", "public.p"):
        cursor.callproc(name, (1, 2))
        assert cursor.fetchall() == [(3,)]


def test_scatter_is_refused(con):
    with pytest.raises(exdbsql.OperationalError, match="SCATTER cannot be executed from a function"):
        con.execute("DO $$ BEGIN EXECUTE 'SCATTER d TO ALL'; END $$")


def test_work_mem_limits_a_loop(con):
    con.execute("SET work_mem = '8MB'")
    body = "FOR i IN 1..500000 LOOP BEGIN RAISE NOTICE '%', repeat('x', 2000); EXCEPTION WHEN OTHERS THEN END; END LOOP"
    with pytest.raises(exdbsql.OperationalError) as caught:
        con.execute(f"DO $$ BEGIN {body}; END $$")
    assert caught.value.sqlstate == "53200"
