"""Extensions in the dictionary. The transcript ``extensions`` compares the statements with PostgreSQL."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.api import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.bound.dump_script import DumpScript
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.dictionary_wire import dictionary_for_client, dictionary_from_wire, dictionary_to_wire

SCHEMA = """
CREATE SCHEMA ext;
CREATE EXTENSION citext SCHEMA ext; CREATE EXTENSION "uuid-ossp"; COMMENT ON EXTENSION citext IS 'it''s text';
CREATE TABLE t (id uuid DEFAULT public.uuid_nil(), c ext.citext CHECK (c <> 'pg_catalog.citext'::ext.citext), r daterange)
"""


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        yield made


def run(con, script):
    for statement in script.split(";"):
        cursor = con.execute(statement)
    return cursor.fetchall() if cursor.description else None


def failure(con, statement):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(statement)
    return caught.value


def test_errors_name_the_extension(con):
    for statement in ("SELECT 'a'::hstore", "SELECT akeys('')", "CREATE TABLE t (h hstore[])"):
        assert "CREATE EXTENSION hstore" in failure(con, statement).hint
    error = failure(con, "CREATE EXTENSION IF NOT EXISTS postgis")
    assert error.sqlstate == "0A000" and '"postgis"' in error.message and "pg_trgm" in error.hint
    run(con, "CREATE EXTENSION hstore; CREATE TABLE t (h hstore)")
    assert failure(con, "DROP EXTENSION hstore").detail == "column h of table t depends on extension hstore"
    assert failure(con, "ALTER EXTENSION hstore ADD TABLE t").sqlstate == "0A000"


def test_a_schema_survives_its_script_and_its_wire_form(con):
    dictionary = load_dictionary(SCHEMA)
    assert dictionary_from_wire(Dictionary, dictionary_to_wire(dictionary)) == dictionary
    assert dictionary_from_wire(Dictionary, dictionary_for_client(dictionary)) == dictionary
    assert canonical(dictionary).difference(dictionary) == []
    assert "extension citext" in load_dictionary("CREATE EXTENSION citext").difference(load_dictionary(""))[0]
    for statement in DumpScript(dictionary, "").before_rows():
        con.execute(statement)
    assert run(con, "SELECT obj_description(oid, 'pg_extension') FROM pg_extension WHERE extname = 'citext'") == [
        ("it's text",)
    ]
    assert run(con, "INSERT INTO t (c) VALUES ('a') RETURNING c = 'A'") == [(True,)]
    assert failure(con, "INSERT INTO t (c) VALUES ('PG_catalog.citext')").sqlstate == "23514"
    assert load_dictionary("CREATE TABLE t (c citext)").seed.refusal.message == 'type "citext" does not exist'


def test_the_catalogs_qualify_the_members_that_a_schema_file_names():
    schema = load_dictionary("CREATE EXTENSION hstore; CREATE VIEW v AS SELECT akeys('a=>1'::hstore) AS k")
    with Database("d", Engine(schema)) as database, closing(database.connect()) as con:
        ((text,),) = run(con, "SET search_path = ''; SELECT pg_get_viewdef('public.v')")
        assert text == " SELECT public.akeys('a=>1'::public.hstore) AS k;"


def test_a_core_function_keeps_its_schema_beside_an_overload(con):
    run(con, "CREATE EXTENSION citext; CREATE VIEW v AS SELECT pg_catalog.max(1) AS m")
    assert "pg_catalog.max(1)" in run(con, "SET search_path = ''; SELECT pg_get_viewdef('public.v')")[0][0]


def test_the_owner_needs_the_privilege_to_create(con):
    run(con, "CREATE ROLE ann; CREATE ROLE bob; CREATE DATABASE d OWNER ann; CREATE EXTENSION hstore; SET ROLE ann")
    for statement in ("CREATE EXTENSION citext", "DROP EXTENSION hstore", "COMMENT ON EXTENSION hstore IS ''"):
        assert failure(con, statement).sqlstate == "42501"
    (database,) = run(con, "RESET ROLE; SELECT current_database()")[0]
    run(con, f'GRANT CREATE ON DATABASE "{database}" TO ann; SET ROLE ann; CREATE EXTENSION citext; RESET ROLE')
    owner = "SELECT pg_get_userbyid(extowner) FROM pg_extension WHERE extname = 'citext'"
    assert run(con, f"REASSIGN OWNED BY ann TO bob; {owner}") == [("bob",)]
    assert "extension citext" in failure(con, "DROP ROLE bob").detail
    assert run(con, f"DROP OWNED BY bob; {owner}") == []


def test_each_database_has_its_own_extensions(database):
    with closing(database.connect()) as first:
        first.autocommit = True
        run(first, "CREATE DATABASE d; CREATE TYPE citext AS ENUM ('a'); CREATE EXTENSION pg_trgm")
        with closing(database.connect(database="d")) as other:
            other.autocommit = True
            for statement in ("SELECT similarity('a', 'b')", "CREATE TABLE t (s text CHECK (s % 'a'))"):
                assert failure(other, statement).sqlstate == "42883"
            run(other, "CREATE EXTENSION citext; CREATE EXTENSION unaccent SCHEMA pg_catalog")
            run(other, "CREATE TABLE t (c citext DEFAULT unaccent('É')::citext)")
        run(first, "ALTER DATABASE d RENAME TO e")
        with closing(database.connect(database="e")) as other:
            assert run(other, "INSERT INTO t DEFAULT VALUES RETURNING c = 'e'") == [(True,)]
            assert failure(other, "DROP EXTENSION unaccent").sqlstate == "2BP01"
        dictionary = database.engine.dictionary
        assert dictionary_from_wire(Dictionary, dictionary_to_wire(dictionary)) == dictionary
        run(first, "DROP DATABASE e")
        assert list(database.engine.dictionary.extensions) == ["pg_trgm"]


def test_an_index_keeps_the_extension_that_its_routine_calls(con):
    run(con, "CREATE EXTENSION unaccent; CREATE EXTENSION hstore; CREATE TABLE t (s text UNIQUE)")
    con.execute(
        "CREATE FUNCTION f(text) RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT public.unaccent('public.unaccent', $1)$$"
    )
    run(con, "CREATE UNIQUE INDEX i ON t (f(s)); INSERT INTO t VALUES ('é'); DROP EXTENSION hstore")
    assert failure(con, "INSERT INTO t VALUES ('e')").sqlstate == "23505"
    assert failure(con, "DROP EXTENSION unaccent CASCADE").sqlstate == "0A000"
    assert run(con, "DROP INDEX i; DROP EXTENSION unaccent; SELECT s FROM t") == [("é",)]
    assert failure(con, "SELECT f('a')").sqlstate == "42883"


def test_a_drop_conflicts_with_a_use_on_another_node(nodes):
    with closing(nodes[0].connect()) as one, closing(nodes[1].connect()) as other:
        one.execute("CREATE EXTENSION citext")
        one.commit()
        one.execute("DROP EXTENSION citext")
        other.execute("CREATE TABLE used (c citext)")
        other.commit()
        assert failure(one, "COMMIT").sqlstate == "2BP01"
        one.execute("CREATE TABLE late (c citext)")
        run(other, "INSERT INTO used VALUES ('a'); DROP EXTENSION citext CASCADE")
        other.commit()
        assert failure(one, "COMMIT").sqlstate in ("40001", "42704")
        assert run(one, "SELECT used::text, to_regclass('late') FROM used") == [("()", None)]


def test_a_user_s_type_hides_a_built_in_one(tmp_path):
    query = "SELECT own::text, upper(r)::text, pg_typeof(r)::text, 'a'::daterange = own FROM t"
    with closing(exdbsql.connect(tmp_path)) as con:
        con.autocommit = True
        run(con, "CREATE TABLE t (r daterange DEFAULT '[2000-01-01,2000-01-03)'::daterange)")
        run(con, "CREATE TYPE daterange AS ENUM ('a'); ALTER TABLE t ADD own daterange DEFAULT 'a'::daterange")
        for expression in ("lower(own)", "isempty(own)", "own && own", "own = r", "own::pg_catalog.daterange"):
            assert failure(con, f"SELECT {expression} FROM t").sqlstate.startswith("42")
    with closing(exdbsql.connect(tmp_path)) as con:
        assert run(con, f"INSERT INTO t DEFAULT VALUES; {query}") == [("a", "2000-01-03", "pg_catalog.daterange", True)]


def test_a_temporary_table_keeps_the_extension_of_any_database(database):
    with closing(database.connect()) as first:
        first.autocommit = True
        run(first, "CREATE DATABASE d; CREATE EXTENSION hstore; CREATE TABLE kept (h hstore)")
        with closing(database.connect(database="d")) as other:
            other.autocommit = True
            run(other, "CREATE EXTENSION hstore; CREATE TEMP TABLE t AS SELECT 1 AS a, ''::hstore AS h")
            assert failure(other, "DROP EXTENSION hstore").sqlstate == "2BP01"
            assert run(other, "DROP EXTENSION hstore CASCADE; TABLE t") == [(1,)]
        assert run(first, "SELECT h FROM kept") == []


def test_a_temporary_table_outlasts_the_extension_of_another_database(database):
    with closing(database.connect()) as first:
        first.autocommit = True
        run(first, "CREATE DATABASE d; CREATE EXTENSION citext; CREATE TEMP TABLE t AS SELECT 1, 'a'::citext")
        with closing(database.connect(database="d")) as other:
            other.autocommit = True
            run(other, "CREATE EXTENSION citext")
        assert run(first, "DROP DATABASE d; SELECT t::text FROM t") == [("(1,a)",)]
