"""A user's objects with the names of later built-in ones keep their meaning in definitions and in string bodies."""

import io

import pytest
import released
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

SCHEMA = """
CREATE TABLE path (w int);
CREATE TYPE money AS ENUM ('cash', 'card');
CREATE DOMAIN xml AS text;
CREATE FUNCTION width(box) RETURNS float8 IMMUTABLE RETURN -1;
CREATE FUNCTION wide(box) RETURNS float8 LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN width($1); END';
CREATE FUNCTION inlined(box) RETURNS float8 LANGUAGE sql IMMUTABLE AS 'SELECT width($1)';
CREATE FUNCTION cash() RETURNS text LANGUAGE plpgsql AS $$ DECLARE m money := 'cash'; BEGIN RETURN m; END $$;
CREATE TABLE t (
    b box CHECK (wide(b) < 0), m money DEFAULT 'card', x xml DEFAULT '<', p path DEFAULT '(1)',
    g float8 GENERATED ALWAYS AS (wide(b)) STORED
);
CREATE INDEX ON t (wide(b));
CREATE INDEX ON t (inlined(b));
CREATE VIEW v AS SELECT width(b), wide(b), cash(), m::text, x, (p).w, g FROM t;
REVOKE EXECUTE ON FUNCTION public.width(box) FROM PUBLIC
"""
STORE = """
with exdbsql.connect(sys.argv[1]) as con:
    for text in sys.argv[2:]:
        con.execute(text)
"""
INSERT = "INSERT INTO t VALUES ('0,0,2,2')"
RIVALS = """
CREATE FUNCTION width(box) RETURNS text RETURN 'own'; CREATE FUNCTION width(int) RETURNS text RETURN 'own';
CREATE FUNCTION circle(text) RETURNS text RETURN 'own'; CREATE FUNCTION uuidv7() RETURNS text RETURN 'own';
CREATE FUNCTION make_interval(days int) RETURNS text RETURN 'own'; CREATE FUNCTION make_date(year text) RETURNS text RETURN 'own'
"""
BOX = "'0,0,2,2'::box"


@pytest.fixture
def con():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        yield connection


def dump_of(con):
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    return script.getvalue().decode()


def assert_ambiguous(con, text):
    with pytest.raises(exdbsql.Error) as raised:
        run_script(con, text)
    assert raised.value.sqlstate == "42725"


@pytest.mark.slow
def test_stored_objects_give_the_same_rows_and_reload(con, tmp_path):
    released.run(STORE, tmp_path, *SCHEMA.split(";\n"), commit=released.LEVEL_5_COMMIT)
    with exdbsql.connect(tmp_path) as upgraded:
        upgraded.autocommit = True
        run_script(con, dump_of(upgraded))
        for one in (upgraded, con):
            one.execute(INSERT)
            assert one.execute("TABLE v").fetchall() == [(-1, -1, "cash", "card", "<", 1, -1)]
            for key in ("wide(b)", "wide(b) + 0", "inlined(b)", "inlined(b) + 0"):
                assert one.execute(f"SELECT count(*) FROM t WHERE {key} = -1").fetchall() == [(1,)]
            allowed = "SELECT has_function_privilege('public', ? || '.width(box)', 'EXECUTE')"
            assert [one.execute(allowed, [name]).fetchone()[0] for name in ("public", "pg_catalog")] == [False, True]


@pytest.mark.parametrize("call", [f"width({BOX})", "circle('0,0,1')", "make_interval(days => 1)"])
def test_a_call_that_fits_both_needs_a_schema(con, call):
    run_script(con, RIVALS)
    for text in ("SELECT {}", "CREATE VIEW v AS SELECT {}", "CREATE FUNCTION f() RETURNS text RETURN {}"):
        assert_ambiguous(con, text.format(call))
    con.execute(f"CREATE VIEW v AS SELECT public.{call} AS own, pg_catalog.{call}::text AS built_in")
    with exdbsql.connect() as restored:
        restored.autocommit = True
        run_script(restored, dump_of(con))
        assert restored.execute("SELECT own, built_in = own FROM v").fetchall() == [("own", False)]


def test_other_calls_mean_the_routine(con):
    run_script(con, RIVALS)
    calls = "width(1), circle('0,0,1'::text), uuidv7(), make_date(year => '1')"
    assert con.execute(f"SELECT {calls}").fetchall() == [("own",) * 4]
    con.execute("SET search_path = public, pg_catalog")
    assert con.execute(f"SELECT width({BOX}), make_interval(days => 1)").fetchall() == [("own", "own")]


@pytest.mark.parametrize(
    "body", [f"sql AS $$ SELECT width({BOX}) $$", f"plpgsql AS $$ BEGIN RETURN width({BOX}); END $$"]
)
def test_another_role_cannot_capture_a_call_in_a_body(con, body):
    run_script(con, f"{RIVALS}; CREATE ROLE other; CREATE FUNCTION f() RETURNS text LANGUAGE {body}")
    assert con.execute("SELECT f()").fetchall() == [("own",)]
    con.execute("ALTER FUNCTION public.width(box) OWNER TO other")
    assert_ambiguous(con, "SELECT f()")
    con.execute("ALTER SCHEMA public OWNER TO other")
    assert con.execute("SELECT f()").fetchall() == [("own",)]
