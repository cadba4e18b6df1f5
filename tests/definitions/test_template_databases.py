"""CREATE DATABASE ... TEMPLATE copies definitions, rows, sequences and large objects."""

import json
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.shell.execution.dump import write_dump
from tests.exdbsql.real_nodes import nodes

TRANSCRIPTS = sorted((Path(__file__).parent.parent / "differential" / "transcripts").glob("*.jsonl"))
RESPELLED = {
    "case_under_the_c_collation",
    "collations_in_routines",
    "dependencies",
    "long_names",
    "types_of_other_roles",
}
"""Their dumps spell some expressions differently in the default database."""


def dump(connection):
    parts = []
    write_dump(connection, parts.append, lambda done, total: None)
    return Counter(b"".join(parts).decode().replace("public.", "").splitlines())  # The default database omits it.


def connect(database, name):
    connection = database.connect(name)
    connection.autocommit = True
    return closing(connection)


def run(connection, script):
    for statement in split_statements(script):
        connection.execute(statement.text)


def state_of(connection, statement):
    with pytest.raises(exdbsql.Error) as caught:
        connection.execute(statement)
    return caught.value.sqlstate


@pytest.mark.sampled
@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_a_copy_has_the_dump_of_its_template(path):
    template = "other" if len(path.stem) % 2 or path.stem in RESPELLED else "main"
    with Database("main", Engine(exdbsql.Dictionary(), debug=True)) as database, connect(database, None) as admin:
        admin.execute("CREATE DATABASE other")
        with connect(database, template) as con:
            for statement, _ in map(json.loads, path.read_text().splitlines()):
                with suppress(exdbsql.Error):
                    con.execute(statement)
        with connect(database, template) as con:
            before = dump(con)
            admin.execute(f"CREATE DATABASE copy TEMPLATE {template}")
            with connect(database, "copy") as copy:
                assert dump(copy) == before
            admin.execute("DROP DATABASE copy")
            assert dump(con) == before


SHOP = """
CREATE TYPE size AS ENUM ('s', 'l');
CREATE TABLE item (id serial PRIMARY KEY, size size, picture oid);
CREATE TABLE sale (id int GENERATED ALWAYS AS IDENTITY, item int) WITH (storage = disk);
CREATE DISTRIBUTED TABLE visit (id int PRIMARY KEY, first int REFERENCES visit);
INSERT INTO item (size, picture) VALUES ('l', lo_from_bytea(0, 'photo')), ('s', NULL);
INSERT INTO sale (item) SELECT 1 + g % 3 FROM generate_series(1, 3000) g;
INSERT INTO visit VALUES (1, 1);
ALTER TABLE sale ADD FOREIGN KEY (item) REFERENCES item NOT VALID;
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE assert_failure; END';
CREATE TRIGGER closed BEFORE INSERT ON sale FOR EACH ROW EXECUTE FUNCTION refuse();
ALTER DATABASE shop SET app.owner = 'shop'
"""
CONTENTS = """
    SELECT (SELECT count(*) FROM sale), string_agg(size::text, '' ORDER BY size), lo_get(max(picture)),
        current_setting('app.owner', true) FROM item"""


@pytest.mark.slow
@pytest.mark.parametrize("locks", ["wait", "optimistic"])
def test_a_copy_reaches_all_nodes_and_is_independent(tmp_path, locks):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster, cluster.connect(1) as admin:
        run(admin, f"SET synchronous_commit = all; SET row_locks = {locks}")
        admin.execute("CREATE DATABASE shop")
        with connect(cluster.databases[1], "shop") as shop:
            run(shop, SHOP)
            run(shop, "BEGIN; DELETE FROM sale")
            admin.execute("CREATE DATABASE copy TEMPLATE shop")
            run(shop, "COMMIT; SELECT lo_unlink(picture) FROM item")
        admin.execute("DROP DATABASE shop")
        cluster.crash(2)
        cluster.start(2)
        cluster.ready()
        for node in range(3):
            with connect(cluster.databases[node], "copy") as copy:
                assert copy.execute(CONTENTS).fetchall() == [(3000, "sl", b"photo", None)]
                assert copy.execute("TABLE visit").fetchall() == [(1, 1)] * (node == 1)
                assert copy.execute("SELECT nextval('item_id_seq') > 2").fetchone() == (True,)
                assert state_of(copy, "INSERT INTO sale (item) VALUES (1)") == "P0004"
                assert state_of(copy, "DELETE FROM item") == "23503"


def test_only_the_owner_copies_a_database_and_privileges_stay():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, "CREATE ROLE ann CREATEDB; CREATE ROLE bob CREATEDB")
        admin.execute("CREATE DATABASE shop OWNER ann")
        with connect(database, "shop") as shop:
            shop.execute("CREATE TABLE secret AS SELECT 1 AS a")
        admin.execute("SET ROLE bob")
        states = [state_of(admin, f"CREATE DATABASE copy TEMPLATE {name}") for name in ("shop", "main", "absent")]
        assert states == ["42501", "42501", "3D000"]
        admin.execute("SET ROLE ann")
        admin.execute("CREATE DATABASE copy TEMPLATE 'shop'")
        admin.execute("RESET ROLE")
        admin.execute("CREATE DATABASE gift OWNER bob TEMPLATE shop")
        for name, role in ("copy", "ann"), ("gift", "bob"):
            with connect(database, name) as copy:
                run(copy, f"SET ROLE {role}; CREATE TABLE own (a int)")
                assert state_of(copy, "TABLE secret") == "42501"


OBJECTS = """
CREATE SCHEMA first; ALTER SCHEMA first RENAME TO app;
CREATE TABLE app.t (a int); CREATE VIEW app.v AS TABLE app.t; CREATE TYPE app.e AS ENUM ('a');
CREATE FUNCTION app.f(int) RETURNS int RETURN 1; CREATE FUNCTION app.f(app.e) RETURNS int RETURN 2;
CREATE FUNCTION app.g(app.e) RETURNS int RETURN 3; CREATE OPERATOR app.!!! (RIGHTARG = app.e, FUNCTION = app.g);
CREATE COLLATION app.c FROM "C";
CREATE TEXT SEARCH CONFIGURATION app.own (COPY = french); CREATE TEXT SEARCH DICTIONARY app.own (TEMPLATE = simple)
"""
NAMES = {
    "regclass": ["app.t", "app.v", "pg_class", "99999"],
    "regtype": ["app.e", "app.e[]", "app.t", "app.v[]", "integer"],
    "regproc": ["app.g"],
    "regprocedure": ["app.f(integer)", "app.f(app.e)"],
    "regoper": ["app.!!!"],
    "regoperator": ["app.!!!(NONE,app.e)"],
    "regcollation": ["app.c", '"C"'],
    "regnamespace": ["app", "public"],
    "regrole": ["exdb"],
    "regconfig": ["app.own", "french"],
    "regdictionary": ["app.own", "simple"],
}


@pytest.mark.parametrize("template", ["main", "other"])
@pytest.mark.parametrize("kind", NAMES)
def test_values_of_oid_alias_types_name_the_copies(kind, template):
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("CREATE DATABASE other")
        with connect(database, template) as con:
            run(con, f"{OBJECTS}; CREATE DOMAIN d AS {kind}; CREATE TYPE pair AS (n int, many {kind}[])")
            con.execute(f"CREATE TABLE link (one d PRIMARY KEY, pairs pair[], absent {kind})")
            for name in NAMES[kind]:
                con.execute(f"INSERT INTO link VALUES ('{name}', ARRAY[(1, ARRAY['{name}'::{kind}])::pair, NULL])")
        admin.execute("CREATE DATABASE copy TEMPLATE " + template)
        with connect(database, "copy") as copy:
            for name in NAMES[kind]:
                query = f"SELECT one::text, (pairs[1]).many[1] = one FROM link WHERE one = '{name}'::{kind}"
                assert copy.execute(query).fetchall() == [(name, True)]


def test_values_of_regclass_name_the_copies():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, "CREATE TABLE old (id serial, target regclass PRIMARY KEY, others regclass[], n oid)")
        run(admin, "ALTER TABLE old RENAME TO link; CREATE TABLE note (target regclass REFERENCES link)")
        run(
            admin,
            "INSERT INTO link VALUES (1, 'link', '{{old_pkey,NULL},{old_id_seq,pg_class}}', 7), (2, 'note', NULL, 8)",
        )
        run(admin, "INSERT INTO note VALUES ('link'); CREATE DATABASE copy TEMPLATE main")
        query = (
            "SELECT target::text, others::text, n FROM link JOIN note USING (target) WHERE target = 'link'::regclass"
        )
        with connect(database, "copy") as copy:
            assert copy.execute(query).fetchall() == [("link", "{{old_pkey,NULL},{old_id_seq,pg_class}}", 7)]


def test_expressions_agree_with_the_new_oids():
    script = """
        CREATE TABLE link (
            target regclass CHECK (target::oid > 0) CHECK (target::text LIKE 'l%') CHECK (target = 'link'::regclass),
            n int, twice int GENERATED ALWAYS AS (2 * n) STORED
        ) PARTITION BY LIST (n);
        CREATE TABLE part PARTITION OF link FOR VALUES IN (1);
        INSERT INTO link VALUES ('link', 1);
        ALTER TABLE link ADD CHECK (target IS NULL) NOT VALID"""
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, f"{script}; CREATE DATABASE copy TEMPLATE main")
        with connect(database, "copy") as copy:
            assert copy.execute("SELECT target::text, twice FROM link").fetchall() == [("link", 2)]


def test_a_generated_column_that_reads_a_new_oid_prevents_the_copy():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, "CREATE TABLE link (target regclass, o oid GENERATED ALWAYS AS (target::oid) STORED)")
        run(admin, "INSERT INTO link VALUES ('pg_class'); CREATE DATABASE kept TEMPLATE main")
        admin.execute("INSERT INTO link VALUES ('link')")
        assert state_of(admin, "CREATE DATABASE copy TEMPLATE main") == "0A000"


def test_a_record_keeps_its_domains_and_documents_beside_an_oid():
    script = """
        CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE entry AS (n positive, r regclass, j jsonb);
        CREATE TABLE link (e entry[]); INSERT INTO link VALUES (ARRAY[(1, 'link', '"text"')::entry])"""
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        run(admin, f"{script}; CREATE DATABASE copy TEMPLATE main")
        with connect(database, "copy") as copy:
            found = copy.execute("SELECT (e[1]).n, (e[1]).r::text, (e[1]).j::text FROM link").fetchall()
            assert found == [(1, "link", '"text"')]


@pytest.mark.parametrize(
    "definition",
    [
        "CREATE TABLE link (target regclass CHECK (target::oid = {0}))",
        "CREATE TABLE link (r regclass) PARTITION BY LIST (r); CREATE TABLE p PARTITION OF link FOR VALUES IN ('{0}')",
    ],
)
def test_a_constraint_on_the_number_of_an_oid_prevents_the_copy(definition):
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("CREATE TABLE t (a int)")
        run(admin, definition.format(*admin.execute("SELECT 't'::regclass::oid").fetchone()))
        admin.execute("INSERT INTO link VALUES ('t')")
        assert state_of(admin, "CREATE DATABASE copy TEMPLATE main") == "23514"
        assert state_of(admin, "DROP DATABASE copy") == "3D000"


def test_stored_settings_have_the_spelling_of_postgresql():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("ALTER DATABASE main SET timezone = 'UTC'")
        assert admin.execute("SELECT setconfig::text FROM pg_db_role_setting").fetchall() == [("{TimeZone=UTC}",)]


FLAGS = "SELECT datname, datistemplate, datallowconn FROM pg_database WHERE oid > 16384 ORDER BY 1"


def test_the_options_of_a_database():
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("CREATE DATABASE model IS_TEMPLATE = 'ON' ALLOW_CONNECTIONS 0 CONNECTION LIMIT -1")
        run(admin, "CREATE ROLE ann CREATEDB; CREATE TEMPORARY TABLE scratch (a int); DISCARD TEMP")
        refused = {
            "DROP DATABASE model WITH (FORCE)": "42809",
            "ALTER DATABASE model IS_TEMPLATE 'yes'": "42601",
            "ALTER DATABASE model IS_TEMPLATE true IS_TEMPLATE false": "42601",
            "ALTER DATABASE model ENCODING utf8": "42601",
            "ALTER DATABASE model CONNECTION LIMIT 50": "0A000",
            "ALTER DATABASE model SET TABLESPACE pg_default": "0A000",
            "ALTER DATABASE main ALLOW_CONNECTIONS false": "22023",
            "ALTER DATABASE absent REFRESH COLLATION VERSION": "3D000",
        }
        assert {one: state_of(admin, one) for one in refused} == refused
        run(admin, "SET ROLE ann; CREATE DATABASE copy TEMPLATE model")
        assert state_of(admin, "ALTER DATABASE model IS_TEMPLATE false") == "42501"
        run(admin, "RESET ROLE; BEGIN; ALTER DATABASE model IS_TEMPLATE false; ROLLBACK")
        run(admin, "ALTER DATABASE model RENAME TO old; ALTER DATABASE old RESET ALL; ALTER DATABASE copy SET a.b = 1")
        run(admin, "ALTER DATABASE copy REFRESH COLLATION VERSION; ALTER DATABASE old CONNECTION LIMIT DEFAULT")
        assert admin.execute(FLAGS).fetchall() == [("copy", False, True), ("old", True, False)]
        with connect(database, "copy") as copy:
            admin.execute("ALTER DATABASE copy WITH ALLOW_CONNECTIONS false")
            assert copy.execute("SHOW a.b").fetchall() == [("1",)]
            assert state_of(copy, "ALTER DATABASE main ALLOW_CONNECTIONS false") == "0A000"
        run(admin, "ALTER DATABASE old IS_TEMPLATE DEFAULT; DROP DATABASE old; CREATE DATABASE old")
        assert admin.execute(FLAGS).fetchall() == [("copy", False, False), ("old", False, True)]


@pytest.mark.parametrize("change", ["DROP DATABASE model", "ALTER DATABASE model RENAME TO other"])
def test_an_option_does_not_outlive_its_database(change):
    with Database("main", Engine(exdbsql.Dictionary())) as database, connect(database, None) as admin:
        admin.execute("CREATE DATABASE model")
        with connect(database, None) as con:
            run(con, "SET row_locks = optimistic; BEGIN; ALTER DATABASE model IS_TEMPLATE true")
            run(admin, f"SET row_locks = optimistic; {change}")
            assert state_of(con, "COMMIT") == "3D000"


@pytest.mark.parametrize("last", ["SELECT", "CHECKPOINT"])
def test_the_options_reach_all_nodes_and_survive_a_crash(tmp_path, last):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster, cluster.connect(1) as admin:
        run(admin, "SET synchronous_commit = all")
        run(admin, "CREATE DATABASE model IS_TEMPLATE true; ALTER DATABASE model ALLOW_CONNECTIONS false")
        with cluster.connect(2) as con:
            con.execute(last)
        cluster.crash(2)
        cluster.start(2)
        cluster.ready()
        for node in range(3):
            with connect(cluster.databases[node], None) as con:
                assert con.execute(FLAGS).fetchall() == [("model", True, False)]
            with pytest.raises(exdbsql.OperationalError, match="not currently accepting") as caught:
                cluster.databases[node].connect("model")
            assert caught.value.sqlstate == "55000"
