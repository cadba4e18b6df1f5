"""DDL outdates exactly the plans that depend on what it changes."""

import gc
import weakref
from contextlib import closing
from contextvars import Context

import pytest

import exdbsql
from exdbsql.engine.query import compilation
from exdbsql.engine.query.catalog.readers import CatalogReader
from exdbsql.engine.query.semantics import plan_dependencies
from exdbsql.engine.routines.plpgsql import LONG_BODY
from exdbsql.schema.lexer.stored_names import temporary_name
from exdbsql.schema.model.names.search_path import SearchPath

SCHEMA = """
CREATE ROLE ann; CREATE SCHEMA first; GRANT ALL ON SCHEMA first TO ann;
CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE DOMAIN small AS int CHECK (value < 10); CREATE SEQUENCE s;
CREATE TABLE p (id int PRIMARY KEY, n int); INSERT INTO p VALUES (1, 10), (2, 20), (3, 30), (4, 40), (5, 50);
CREATE TABLE c (id serial PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE, n bigint DEFAULT nextval('s'));
CREATE TABLE other (id int PRIMARY KEY); CREATE VIEW v AS SELECT n FROM p WHERE id = 1;
GRANT ALL ON p, c, v TO ann; GRANT ALL ON SEQUENCE s, c_id_seq TO ann; SET search_path = first, public
"""
STATEMENTS = [
    ("SELECT n FROM p WHERE id = ?", (1,)),
    ("SELECT n FROM p WHERE id = ?", (1.0,)),
    ("SELECT * FROM v JOIN p USING (n)", ()),
    ("INSERT INTO c (p) VALUES (?)", (1,)),
    ("UPDATE p SET n = ? WHERE id = 2", (20,)),
    ("DELETE FROM p WHERE id = ?", (9,)),
    ("SELECT 'ok'::mood, 1::small, nextval('s')", ()),
    ("SELECT currval('s'), format_type(atttypid, NULL) FROM pg_attribute WHERE attrelid = to_regclass('p')", ()),
]


@pytest.fixture
def con(database):
    with database.connect() as con:
        con.autocommit = True
        run(con, SCHEMA)
        yield con


def run(con, script):
    for statement in script.split(";"):
        con.execute(statement)


def repeat(con, sql, parameters=()):
    """The result of the last of enough runs to compile the short forms."""
    for _ in range(3):
        cursor = con.execute(sql, parameters)
    return cursor.fetchall() if cursor.description else None


@pytest.mark.sampled
@pytest.mark.parametrize("role", ["exdb", "ann"])
@pytest.mark.parametrize(
    "ddl",
    [
        "CREATE TABLE x (id serial PRIMARY KEY); CREATE INDEX ON x (id); ALTER TABLE x ADD n int; DROP TABLE x",
        "ALTER TABLE other ADD CHECK (id > 0); CREATE VIEW w AS TABLE p; COMMENT ON TABLE p IS 'parents'",
        "CREATE ROLE bob; GRANT SELECT ON p TO bob; CREATE SCHEMA unused; CREATE TYPE unused.mood AS ENUM ()",
    ],
)
def test_unrelated_ddl_compiles_nothing(con, monkeypatch, role, ddl):
    con.execute(f"SET ROLE {role}")
    for statement in STATEMENTS:
        repeat(con, *statement)
    run(con, f"RESET ROLE; {ddl}; SET ROLE {role}")
    for compiler in ("bind_statement", "compile_statement"):
        monkeypatch.setattr(compilation, compiler, None)
    assert [repeat(con, *statement) for statement in STATEMENTS][:3] == [[(10,)], [(10,)], [(10, 1)]]


def test_a_schema_that_is_repeated_in_the_path_compiles_nothing(con, monkeypatch):
    repeat(con, "TABLE v")
    con.execute("SET search_path = first, first, public, first")
    monkeypatch.setattr(compilation, "bind_statement", None)
    assert repeat(con, "TABLE v") == [(10,)]
    assert repeat(con, "SHOW search_path") == [("first, first, public, first",)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("query", "ddl", "expected"),
    [
        ("SELECT * FROM p WHERE id = 1", "ALTER TABLE p ADD x int DEFAULT 7", [(1, 10, 7)]),
        ("SELECT count(*) FROM p", "CREATE TABLE first.p (id int)", [(0,)]),
        ("SELECT count(*) FROM p", "CREATE TEMP TABLE p (id int)", [(0,)]),
        ("SELECT count(*) FROM p", "CREATE VIEW first.p AS SELECT 1", [(1,)]),
        ("SELECT count(*) FROM other", "DROP TABLE other; CREATE VIEW other AS SELECT 1", [(1,)]),
        ("SELECT n FROM v", "CREATE OR REPLACE VIEW public.v AS SELECT n FROM p WHERE id = 2", [(20,)]),
        ("SELECT enum_last(NULL::mood)::text", "ALTER TYPE mood ADD VALUE 'glad'", [("glad",)]),
        ("SELECT enum_last(NULL::mood)::text", "CREATE TYPE first.mood AS ENUM ('new')", [("new",)]),
        ("SELECT nextval('s') > 99", "CREATE SEQUENCE first.s START 100", [(True,)]),
        ("SELECT nextval('' || 's') > 99", "CREATE SEQUENCE first.s START 100", [(True,)]),
        ("SELECT current_schemas(false)::text", "DROP SCHEMA first", [("{public}",)]),
        ("SELECT count(*) FROM pg_class WHERE relname = 'fresh'", "CREATE TABLE fresh ()", [(1,)]),
        ("SELECT to_regclass('fresh') IS NULL", "CREATE TABLE fresh ()", [(False,)]),
        ("SELECT has_table_privilege('ann', 'other', 'SELECT')", "GRANT SELECT ON other TO ann", [(True,)]),
        ("INSERT INTO c (p) VALUES (1) RETURNING n > 99", "ALTER SEQUENCE s RESTART 100", [(True,)]),
    ],
)
def test_related_ddl_changes_the_result(con, query, ddl, expected):
    assert repeat(con, query) != expected
    run(con, ddl)
    assert repeat(con, query) == expected


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("statement", "ddl", "sqlstate"),
    [
        ("SELECT 5::small", "ALTER DOMAIN small ADD CHECK (value < 3)", "23514"),
        ("INSERT INTO c (p) VALUES (1)", "DELETE FROM c; CREATE UNIQUE INDEX ON c (p)", "23505"),
        ("UPDATE p SET n = 20 WHERE id = 1", "UPDATE p SET n = 1 WHERE id = 1; CREATE UNIQUE INDEX ON p (n)", "23505"),
        (
            "DELETE FROM p WHERE id = 5",
            "INSERT INTO p VALUES (5); CREATE TABLE d (p int REFERENCES p); INSERT INTO d VALUES (5)",
            "23503",
        ),
        (
            "DELETE FROM p WHERE id = 5",
            (
                "INSERT INTO p VALUES (5); INSERT INTO c VALUES (99, 5); CREATE TABLE d (c int REFERENCES c);"
                "INSERT INTO d VALUES (99)"
            ),
            "23503",
        ),
        ("SELECT n FROM p WHERE id = 1", "REVOKE SELECT ON p FROM ann", "42501"),
        ("SELECT n FROM p WHERE id = 1", "REVOKE USAGE ON SCHEMA public FROM public", "42P01"),
        ("INSERT INTO c (p) VALUES (1)", "REVOKE ALL ON SEQUENCE s FROM ann", "42501"),
        ("SELECT n FROM v", "CREATE ROLE bob; ALTER VIEW v OWNER TO bob", "42501"),
        ("SELECT n FROM v", "REVOKE SELECT ON p FROM ann; ALTER VIEW v SET (security_invoker = true)", "42501"),
    ],
)
def test_related_ddl_is_enforced(con, statement, ddl, sqlstate):
    con.execute("SET ROLE ann")
    repeat(con, statement)
    run(con, f"RESET ROLE; {ddl}; SET ROLE ann")
    with pytest.raises(exdbsql.Error) as raised:
        repeat(con, statement)
    assert raised.value.sqlstate == sqlstate


def test_a_new_index_is_used(con):
    explain = "EXPLAIN SELECT id FROM p WHERE n = 10"
    assert "by_n" not in str(repeat(con, explain))
    con.execute("CREATE INDEX by_n ON p (n)")
    assert "by_n" in str(repeat(con, explain))


def test_plans_do_not_keep_the_rows_of_a_dropped_table(con, database):
    con.execute("CREATE INDEX by_id ON other (id)")
    index = weakref.ref(database.engine.tables["other"].indexes["by_id"])
    for statement in [*STATEMENTS, ("SELECT * FROM other", ()), ("SELECT count(*) FROM pg_class", ())]:
        repeat(con, *statement)
    con.execute("DROP TABLE other")
    gc.collect()
    assert index() is None


@pytest.mark.parametrize(
    ("sql", "expected", "most"),
    [
        ("SELECT count(*) FROM pg_class WHERE relname = 'beside1'", [(1,)], 1),
        ("SELECT n FROM v" + " " * 20_000, [(10,)], 1),
        ("SELECT missing FROM p", "42703", 4),
    ],
    ids=["catalog", "long", "invalid"],
)
def test_planning_ends_beside_continuous_ddl(con, database, monkeypatch, sql, expected, most):
    bind, attempts = compilation.bind_statement, []

    def disturbed(*arguments):
        attempts.append(None)
        if len(attempts) < 20:
            Context().run(other.execute, f"CREATE TABLE beside{len(attempts)} ()")
        return bind(*arguments)

    with database.connect() as other:
        other.autocommit = True
        con.execute("SET row_locks = wait")
        monkeypatch.setattr(compilation, "bind_statement", disturbed)
        try:
            outcome = con.execute(sql).fetchall()
        except exdbsql.Error as error:
            outcome = error.sqlstate
    assert outcome == expected
    assert len(attempts) <= most


@pytest.mark.parametrize(
    "ddl", ["SELECT 1", "CREATE TABLE x ()", "CREATE TEMP TABLE x ()", "BEGIN; ALTER TABLE other ADD n int"]
)
def test_another_session_compiles_nothing_for_a_known_routine(con, database, monkeypatch, ddl):
    con.execute(
        """CREATE FUNCTION f(wanted int) RETURNS int LANGUAGE plpgsql AS
        'DECLARE r record; BEGIN SELECT * INTO r FROM p WHERE id = wanted; RETURN r.n + 1; END'"""
    )
    assert repeat(con, "SELECT f(1)") == [(11,)]
    with database.connect() as other:
        other.autocommit = True
        run(other, f"SET search_path = first, public; {ddl}")
        monkeypatch.delattr(compilation, "bind_statement")
        monkeypatch.delattr("exdbsql.engine.routines.plpgsql.parse_body")
        monkeypatch.delattr("exdbsql.engine.routines.inputs.bind_expression")
        assert repeat(other, "SELECT f(2)") == [(21,)]


@pytest.mark.parametrize("start", ["SELECT 1", "BEGIN", "CREATE TEMP TABLE own ()"])
def test_inherited_states_equal_fresh_ones(con, start):
    script = f"""{start}; RESET search_path; CREATE INDEX i ON p (n); ALTER TABLE p ADD CONSTRAINT k UNIQUE (n);
        CREATE TABLE q (n int REFERENCES p) PARTITION BY LIST (n); CREATE TABLE e PARTITION OF q DEFAULT;
        ALTER TABLE q DETACH PARTITION e; DROP TABLE q, e; ALTER TABLE p DROP CONSTRAINT k; DROP INDEX i;
        ALTER SEQUENCE s OWNED BY other.id; ALTER SEQUENCE s OWNED BY NONE; REVOKE ALL ON SEQUENCE s FROM ann;
        CREATE FUNCTION f() RETURNS int RETURN 1; ALTER FUNCTION f OWNER TO ann; ALTER VIEW v OWNER TO ann;
        ALTER VIEW v SET (security_barrier); CREATE POLICY own ON p USING (true); ALTER TABLE p OWNER TO ann;
        CREATE TRIGGER g BEFORE UPDATE ON p FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
        ALTER TYPE mood ADD VALUE 'glad'; ALTER TYPE mood RENAME TO e; REVOKE USAGE ON SCHEMA public FROM public;
        ALTER ROLE ann SUPERUSER; ROLLBACK"""
    names, path = [*"cefikpqsv", "mood", "other"], SearchPath(user="ann")
    for ddl in script.split(";"):
        con.execute(ddl)
        inherited = plan_dependencies.name_states(con._session.dictionary, path)
        fresh = plan_dependencies.NameStates(inherited.names)
        assert [name for name in names if inherited[name] != fresh[name]] == [], ddl


def define_long_function(con, statements):
    body = f"DECLARE r refcursor; x int := 1; BEGIN {statements}; {' ' * LONG_BODY} END"
    con.execute(f"CREATE FUNCTION public.f() RETURNS int LANGUAGE plpgsql AS '{body}'")


def test_a_call_after_unrelated_ddl_examines_and_prepares_nothing(con, monkeypatch):
    define_long_function(con, "x := x + 1; RETURN x + n FROM v")
    repeat(con, "SELECT f()")
    run(con, "DROP TABLE other; CREATE TABLE other (id serial PRIMARY KEY); GRANT SELECT ON other TO ann")
    monkeypatch.delattr(plan_dependencies, "_state")
    monkeypatch.delattr("exdbsql.engine.routines.embedded.VisibleVariables")
    assert repeat(con, "SELECT f()") == [(12,)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("statements", "ddl", "expected"),
    [
        ("RETURN count(*) FROM p", "REVOKE SELECT ON p FROM ann", "42501"),
        ("FOR x IN TABLE v LOOP END LOOP; RETURN x", "REVOKE SELECT ON v FROM ann", "42501"),
        ("OPEN r FOR TABLE v; RETURN 1", "REVOKE SELECT ON v FROM ann", "42501"),
        ("RETURN g()", "REVOKE EXECUTE ON FUNCTION g FROM public", "42501"),
        ("RETURN g()", "CREATE FUNCTION first.g() RETURNS int RETURN 7", 7),
        ("RETURN sqrt(x)", "CREATE FUNCTION sqrt(int) RETURNS int RETURN 7", 7),
        ("RETURN count(*) FROM p", "ALTER TABLE p ENABLE ROW LEVEL SECURITY", 0),
        ("RETURN count(*) FROM p", "SET ROLE ann; CREATE TEMP TABLE p ()", 0),
        ("RETURN count(*) FROM p", "SET ROLE ann; BEGIN; CREATE TABLE first.p ()", 0),
        ("RETURN max(x) FROM p", "ALTER TABLE p ADD x int", "42702"),
    ],
)
def test_the_prepared_parts_of_a_routine_follow_ddl(con, statements, ddl, expected):
    define_long_function(con, statements)
    run(con, "CREATE FUNCTION public.g() RETURNS int RETURN 1; SET ROLE ann")
    assert repeat(con, "SELECT f()") != [(expected,)]
    run(con, f"RESET ROLE; {ddl}; SET ROLE ann")
    for _ in range(2):
        try:
            (outcome,) = con.execute("SELECT f()").fetchone()
        except exdbsql.Error as error:
            outcome = error.sqlstate
        assert outcome == expected


@pytest.mark.parametrize("path", ["first, public", "public"])
def test_a_call_releases_the_dropped_table_of_a_statement_that_it_does_not_reach(con, database, path):
    con.execute("CREATE INDEX by_id ON other (id)")
    index = weakref.ref(database.engine.tables["other"].indexes["by_id"])
    define_long_function(con, "IF EXISTS (TABLE p) THEN PERFORM FROM other; PERFORM FROM c; END IF; RETURN 1")
    run(con, "BEGIN; CREATE TABLE x (); SELECT f(); COMMIT; DELETE FROM p; DROP TABLE other")
    run(con, f"SET search_path = {path}; SELECT f()")
    gc.collect()
    assert index() is None


def test_a_shared_routine_does_not_keep_its_first_session(con, database):
    con.execute("CREATE FUNCTION public.f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN n FROM v; END'")
    with database.connect() as other:
        assert repeat(other, "SELECT f()") == [(10,)]
        host = weakref.ref(other._session.host)
    del other
    gc.collect()
    assert host() is None


def test_a_routine_sees_the_oid_of_an_equal_new_type(con):
    con.execute("CREATE FUNCTION f(anyenum) RETURNS oid LANGUAGE plpgsql AS 'BEGIN RETURN pg_typeof($1); END'")
    for name in ("one", "two"):
        run(con, f"DROP TYPE mood; CREATE TYPE {name} AS ENUM ('ok'); ALTER TYPE {name} RENAME TO mood")
        assert repeat(con, "SELECT f('ok'::mood) = 'mood'::regtype::oid") == [(True,)]


def test_shared_plans_do_not_keep_a_temporary_table(con):
    run(con, "CREATE TEMP TABLE own (id int); CREATE INDEX ON own (id)")
    (index,) = map(weakref.ref, con._session.plans.catalog.table(temporary_name("own")).indexes.values())
    for statement in [*STATEMENTS, ("SELECT * FROM own", ())]:
        repeat(con, *statement)
    con.execute("DROP TABLE own")
    gc.collect()
    assert index() is None


def test_ddl_frees_the_catalog_rows_of_idle_plans():
    def readers():
        gc.collect()
        return sum(type(one) is CatalogReader for one in gc.get_objects())

    with closing(exdbsql.connect()) as connection:
        connection.autocommit, before = True, readers()
        for number in range(10):
            connection.execute(f"SELECT count(*) AS c{number} FROM pg_attribute")
            connection.execute(f"CREATE TABLE t{number} ()")
        connection.execute("SELECT 1")
        assert readers() <= before
