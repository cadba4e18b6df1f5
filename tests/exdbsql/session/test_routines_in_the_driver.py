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


def test_a_routine_is_compiled_once_for_each_role(con, monkeypatch):
    con.autocommit = True
    for name, security, body in (("f", "INVOKER", "(SELECT count(*) FROM t)"), ("g", "DEFINER", "f()")):
        con.execute(
            f"CREATE FUNCTION {name}() RETURNS bigint SECURITY {security} LANGUAGE plpgsql AS 'BEGIN RETURN {body}; END'"
        )
    for sql in ("CREATE ROLE guest", "SET TimeZone = 'Asia/Tokyo'", "SET ROLE guest", "SELECT g()", "SELECT g()"):
        con.execute(sql)
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied for table t"):
        con.execute("SELECT f()")
    monkeypatch.delattr("exdbsql.session.routines.host.compile_routine")
    assert con.execute("SELECT g()").fetchall() == [(0,)]


@pytest.mark.parametrize("options", ["", pytest.param("SECURITY DEFINER SET lock_timeout = 1", marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    "step", ["n := f(n - 1)", "EXECUTE 'SELECT f($1)' USING n - 1", "INSERT INTO scratch VALUES (n - 1)"]
)
def test_the_depth_limit_is_the_stated_one(database, options, step):
    with database.connect() as con:
        con.autocommit = True
        con.execute("SET row_locks = wait")
        body = f"$$BEGIN IF n > 1 THEN {step}; END IF; RETURN 0; END$$"
        con.execute(f"CREATE FUNCTION f(n integer) RETURNS integer {options} LANGUAGE plpgsql AS {body}")
        con.execute(
            "CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM f(NEW.id); RETURN NULL; END'"
        )
        con.execute("CREATE TRIGGER g BEFORE INSERT ON scratch FOR EACH ROW EXECUTE FUNCTION g()")
        most = 500 if "INSERT" in step else 1000
        assert con.execute(f"SELECT f({most})").fetchall() == [(0,)]
        with pytest.raises(exdbsql.OperationalError, match="stack depth limit exceeded"):
            con.execute(f"SELECT f({most + 1})")
