"""Routines and triggers as definitions: privileges, notices, scripts, recovery and concurrent changes.

The transcript ``routine_definitions`` has PostgreSQL's answers to single statements.
"""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.api import load_dictionary
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.bound.dump_script import DumpScript
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.lexer.statements import split_statements

from ..durable import opened, state_after_crash, state_of

KEEP = "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'"
WATCH = "CREATE TRIGGER watch BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION keep()"
ONE = "CREATE FUNCTION one(int) RETURNS int IMMUTABLE RETURN 1"
EVERYTHING = f"""
CREATE SCHEMA "odd; schema"; CREATE ROLE ann; SET search_path = public, "odd; schema";
CREATE FUNCTION "odd; schema".positive("in" int) RETURNS boolean IMMUTABLE STRICT COST 2.5 RETURN "in" > 0;
CREATE DOMAIN amount AS int CHECK (positive(VALUE));
CREATE FUNCTION first(amount, VARIADIC rest text[] DEFAULT '{{}}') RETURNS amount IMMUTABLE RETURN $1;
CREATE TABLE a (id int PRIMARY KEY, n amount DEFAULT first(3), up int REFERENCES a);
CREATE FUNCTION first(a) RETURNS TABLE (id int, "double" text) ROWS 5 BEGIN ATOMIC SELECT $1.id, 'x;'; END;
CREATE FUNCTION is_free(k int) RETURNS boolean STABLE RETURN NOT EXISTS (SELECT FROM a WHERE id = k);
ALTER TABLE a ADD CHECK (is_free(-1)); CREATE VIEW v AS SELECT first(n) FROM a;
CREATE PROCEDURE p(INOUT x v) SECURITY DEFINER SET search_path = "odd; schema", "$user" SET work_mem = '5MB'
    LANGUAGE plpgsql AS E'BEGIN -- $$ $_$ \\\\ ''\\r\\n /* "\\001\\001x\\001y" */ END';
CREATE FUNCTION dollar() RETURNS int LANGUAGE sql AS 'SELECT 1 AS a$';
CREATE FUNCTION bump(int) RETURNS int RETURN $1 + 1; CREATE AGGREGATE tally(*) (SFUNC = bump, STYPE = int, INITCOND = 0);
{KEEP}; CREATE TRIGGER "B" AFTER UPDATE OF n ON a FOR EACH ROW WHEN (positive(new.n)) EXECUTE FUNCTION keep('$$', 1);
CREATE TRIGGER c AFTER UPDATE ON a REFERENCING OLD TABLE o NEW TABLE n EXECUTE FUNCTION keep();
CREATE CONSTRAINT TRIGGER d AFTER DELETE ON a INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION keep();
CREATE TRIGGER e INSTEAD OF INSERT ON v FOR EACH ROW EXECUTE FUNCTION keep();
ALTER TABLE a DISABLE TRIGGER ALL, ENABLE REPLICA TRIGGER c, ENABLE TRIGGER d;
COMMENT ON TRIGGER c ON a IS 'it''s'; COMMENT ON AGGREGATE tally(*) IS 'rows'; COMMENT ON FUNCTION positive IS '>';
ALTER PROCEDURE p OWNER TO ann; REVOKE ALL ON FUNCTION positive, tally FROM PUBLIC; ALTER AGGREGATE tally(*) OWNER TO ann;
ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC
"""


def run(con, script):
    """The rows of the last statement, or the SQLSTATE of the first error."""
    try:
        for text, _ in split_statements(script):
            cursor = con.execute(text)
    except exdbsql.Error as error:
        return error.sqlstate
    return cursor.fetchall() if cursor.description else None


def connected(database):
    con = database.connect()
    con.autocommit = True
    return con


def test_definitions_survive_every_form_that_carries_them(tmp_path, database):
    with opened(tmp_path / "db") as source, connected(source) as con, connected(database) as copy:
        assert run(con, EVERYTHING) is None
        made = source.dictionary
        assert state_after_crash(tmp_path / "db") == state_of(source)
        assert dictionary_from_wire(Dictionary, dictionary_to_wire(made)) == made
        assert canonical(made).difference(made) == []
        dump = DumpScript(made, "")
        script = "\n".join([*dump.before_rows(), *dump.after_rows({})])
        emptied = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC"
        assert run(copy, f"{emptied}; CREATE ROLE ann; {script}") is None
        assert database.dictionary.difference(made) == []
        assert database.dictionary.access == made.access
        run(copy, "ALTER FUNCTION bump STRICT; DROP TRIGGER d ON a")
        assert [line.partition(":")[0] for line in database.dictionary.difference(made)] == [
            "function bump(integer)",
            "trigger d on a",
        ]
        assert database.dictionary.digest() != made.digest()


def test_a_database_takes_its_routines_along(database):
    with connected(database) as con:
        run(con, f"CREATE DATABASE shop; {ONE}")
        with closing(database.connect("shop")) as shop:
            assert run(shop, "CREATE VIEW v AS SELECT one(1)") == "42883"
            shop.rollback()
            assert run(shop, f"{EVERYTHING}; COMMIT") is None
        assert run(con, "ALTER DATABASE shop RENAME TO store") is None
        with closing(database.connect("store")) as store:
            assert run(store, "INSERT INTO a (id) VALUES (1); SELECT *, (SELECT tally(*) FROM a) FROM v") == [(3, 1)]
        assert run(con, "DROP DATABASE store; DROP ROLE ann") is None
        assert (list(database.dictionary.routines), list(database.dictionary.triggers)) == (["one"], [])


def test_privileges(database):
    steps = [
        (f"CREATE ROLE ann; CREATE ROLE bob; {KEEP}; {ONE}; SET ROLE ann; SELECT one(1)", [(1,)]),
        ("CREATE FUNCTION mine() RETURNS int RETURN 1", "42501"),
        *((text, "42501") for text in ("DROP FUNCTION one", "ALTER FUNCTION one STRICT", WATCH)),
        ("RESET ROLE; REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC; GRANT TRIGGER ON t TO ann", None),
        ("GRANT CREATE ON SCHEMA public TO ann; GRANT SELECT ON FUNCTION one TO ann", "0LP01"),
        ("GRANT ALL ON FUNCTION absent() TO ann", "42883"),
        ("GRANT EXECUTE ON FUNCTION pg_catalog.lower(text), upper(text) TO ann; SET ROLE ann", None),
        *((text, "42501") for text in ("SELECT one(1)", WATCH, ONE.replace("CREATE", "CREATE OR REPLACE"))),
        ("CREATE FUNCTION mine() RETURNS int LEAKPROOF RETURN 1", "42501"),
        (f"RESET ROLE; GRANT EXECUTE ON ROUTINE keep, one(int) TO ann; SET ROLE ann; {WATCH}", None),
        ("DROP TRIGGER watch ON t", "42501"),
        ("CREATE FUNCTION pg_temp.who() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user'", None),
        ("SELECT pg_temp.who()", [("ann",)]),
        ("DROP FUNCTION pg_temp.who; ALTER DEFAULT PRIVILEGES REVOKE ALL ON FUNCTIONS FROM PUBLIC", None),
        ("CREATE FUNCTION mine() RETURNS int RETURN 2; CREATE VIEW hers AS SELECT mine()", None),
        ("SET ROLE bob; SELECT mine()", "42501"),
        ("RESET ROLE; ALTER FUNCTION one RENAME TO uno; SET ROLE ann; SELECT uno(1)", [(1,)]),
        ("RESET ROLE; DROP ROLE ann", "2BP01"),
        ("REASSIGN OWNED BY ann TO bob; DROP OWNED BY ann; DROP ROLE ann; SET ROLE bob; SELECT mine()", [(2,)]),
        ("RESET ROLE; CREATE VIEW other AS SELECT mine(); DROP OWNED BY bob", "2BP01"),
        ("DROP VIEW other; DROP OWNED BY bob; DROP ROLE bob; SELECT mine()", "42883"),
    ]
    with connected(database) as con:
        for script, expected in steps:
            assert run(con, script) == expected, script


@pytest.mark.parametrize(
    ("script", "notice"),
    [
        ("DROP FUNCTION IF EXISTS f(text)", "function f(text) does not exist, skipping"),
        ("DROP PROCEDURE IF EXISTS s.f", 'schema "s" does not exist, skipping'),
        ("DROP ROUTINE IF EXISTS f(absent)", 'type "absent" does not exist, skipping'),
        ("DROP TRIGGER IF EXISTS x ON t", 'trigger "x" for relation "t" does not exist, skipping'),
        (f"{KEEP}; {WATCH}; DROP FUNCTION keep CASCADE", "drop cascades to trigger watch on table t"),
    ],
)
def test_notices(database, script, notice):
    with connected(database) as con:
        assert run(con, script) is None
        assert con.take_notices() == [f"NOTICE: {notice}"]


@pytest.mark.parametrize(
    "script",
    [
        "CREATE FUNCTION f() RETURNS int LANGUAGE c AS 'library', 'f'",
        "CREATE FUNCTION f() RETURNS int AS 'return 1' LANGUAGE plpython3u",
        "CREATE TEMP TABLE s (a int); CREATE FUNCTION f(s) RETURNS int RETURN 1",
    ],
)
def test_refusals(database, script):
    with connected(database) as con:
        assert run(con, script) == "0A000"


@pytest.fixture(params=["standalone", "cluster"])
def pair(request):
    is_alone = request.param == "standalone"
    databases = [request.getfixturevalue("database")] * 2 if is_alone else request.getfixturevalue("nodes")[:2]
    with connected(databases[0]) as one, connected(databases[1]) as other:
        assert run(one, f"{KEEP}; {ONE}; CREATE FUNCTION two(int) RETURNS int IMMUTABLE RETURN 2") is None
        yield one, other


@pytest.mark.sampled
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (WATCH, "DROP FUNCTION keep", "40001"),
        (WATCH, "DROP TABLE t", "40001"),
        ("CREATE VIEW v AS SELECT one(1)", "ALTER FUNCTION one RENAME TO uno", "40001"),
        ("CREATE FUNCTION f(t) RETURNS int RETURN 1", "DROP TABLE t", "40001"),
        ("CREATE INDEX ON t (one(id))", "CREATE OR REPLACE FUNCTION two(int) RETURNS int RETURN 3", "40001"),
        ("CREATE VIEW v AS SELECT one(1)", "CREATE OR REPLACE FUNCTION one(int) RETURNS int IMMUTABLE RETURN 3", None),
        (WATCH, "DROP FUNCTION two", None),
    ],
)
def test_concurrent_ddl(pair, first, second, expected, reverse):
    one, other = pair
    first, second = (second, first) if reverse else (first, second)
    assert run(one, f"CREATE TABLE own (a int); BEGIN; INSERT INTO own VALUES (1); {first}") is None
    assert run(other, second) is None
    assert run(one, "COMMIT") == expected


def test_an_optimistic_writer_cannot_bypass_a_new_trigger(pair):
    one, other = pair
    run(one, "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO t (id) VALUES (1)")
    assert run(other, WATCH) is None
    assert run(one, "SELECT count(*) FROM t; COMMIT") == "40001"
    assert run(one, "ROLLBACK; SELECT count(*) FROM t") == [(0,)]


def test_create_trigger_waits_for_a_writer_that_takes_locks(database):
    with connected(database) as one, connected(database) as other:
        run(one, f"{KEEP}; SET row_locks = wait; BEGIN; INSERT INTO t (id) VALUES (1)")
        assert run(other, f"SET row_locks = wait; SET lock_timeout = 10; {WATCH}") == "55P03"
        assert run(one, "COMMIT") is run(other, f"RESET lock_timeout; {WATCH}") is None


def test_line_endings_of_a_start_up_schema_do_not_change_a_body(tmp_path):
    for name, ending in (("unix.sql", "\n"), ("windows.sql", "\r\n")):
        (tmp_path / name).write_bytes(KEEP.replace("BEGIN ", f"BEGIN{ending}").encode())
        assert load_dictionary(tmp_path / name).routines["keep"][0].body == "BEGIN\nRETURN NEW; END"


@pytest.mark.parametrize(
    "statement",
    [
        "SET plpgsql.extra_errors = 'too_many_rows'",
        "CREATE FUNCTION f() RETURNS int SET plpgsql.extra_errors = 'all' RETURN 1",
    ],
)
def test_extra_errors_are_refused(statement):
    with closing(exdbsql.connect()) as con:
        assert run(con, statement) == "0A000"


def test_a_body_that_returns_the_rows_of_a_table_follows_its_columns():
    with closing(exdbsql.connect()) as connection:
        connection.execute("CREATE TABLE t AS SELECT 1 AS a")
        connection.execute("CREATE FUNCTION f() RETURNS SETOF t BEGIN ATOMIC SELECT * FROM t; END")
        connection.execute("ALTER TABLE t ADD b int DEFAULT 2")
        assert connection.execute("SELECT * FROM f()").fetchall() == [(1, 2)]


@pytest.mark.parametrize(
    ("query", "result"), [("SELECT x::text FROM t x", "(1,)"), ("SELECT (SELECT x FROM t u) FROM u", "1")]
)
def test_a_new_column_hides_no_name_of_a_body(query, result):
    with closing(exdbsql.connect()) as connection:
        for sql in ("TABLE t (a int)", "TABLE u (x text)", f"FUNCTION f() RETURNS text RETURN ({query})"):
            connection.execute(f"CREATE {sql}")
        for table in "tu":
            connection.execute(f"INSERT INTO {table} VALUES (1)")
        connection.execute("ALTER TABLE t ADD x text")
        assert connection.execute("SELECT f()").fetchone() == (result,)
