"""Databases and schemas: separation, privileges, storage and the choice of a database."""

import subprocess
import sys
from contextlib import closing

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.ddl.resolution import resolved_ddl
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.lexer.stored_names import stored_name
from exdbsql.schema.model.dictionary import RESERVED_SCHEMAS
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.types import codec
from exdbsql.session import databases

OBJECTS = """CREATE SCHEMA s; CREATE TYPE s.e AS ENUM ('x'); CREATE TABLE t (id serial PRIMARY KEY, e s.e DEFAULT 'x');
CREATE VIEW s.v AS SELECT public.t.id, 'x'::s.e, current_database() AS db FROM public.t; INSERT INTO t DEFAULT VALUES"""


def run(con, script):
    """The rows of the last statement, or the SQLSTATE of the first error."""
    con.autocommit = True
    try:
        return [list(con.session.execute(sql).rows or ()) for sql in script.split(";")][-1]
    except exdbsql.Error as error:
        assert "\x01" not in str(error)
        return error.sqlstate


@pytest.fixture
def db():
    with Database("main", Engine(Dictionary(), debug=True)) as made:
        assert run(made.connect(), "CREATE DATABASE shop; CREATE USER ann; CREATE TABLE only_main (a int)") == []
        with made.connect("shop") as shop:
            assert run(shop, OBJECTS) == []
        yield made


def test_databases_are_separate(db):
    main, shop = db.connect(), db.connect("shop")
    assert run(main, f"{OBJECTS}; UPDATE t SET id = 7") == []
    for _ in range(3):
        assert (run(main, "SELECT id FROM t"), run(shop, "SELECT id FROM t")) == ([(7,)], [(1,)])
    assert run(shop, "SELECT e::text, db FROM shop.s.v") == [("x", "shop")]
    for sql in ("SELECT * FROM", "TRUNCATE", "DROP TABLE", "CREATE VIEW w AS SELECT * FROM", "SHOW COLUMNS FROM"):
        assert run(shop, f"{sql} only_main") == run(shop, f"{sql} public.only_main") == "42P01"
        assert run(main, f'{sql} "{stored_name("shop", "public", "t")}"') == "0A000"
    assert run(shop, "SHOW TABLES") == [("t", "replicated", 2, 1)]
    with pytest.raises(exdbsql.IntegrityError) as caught:
        shop.execute("INSERT INTO t VALUES (1)")
    assert (caught.value.table, caught.value.constraint) == ("t", "t_pkey")


@pytest.mark.parametrize("default", ["main", "postgres"])
def test_pg_database_lists_each_taken_name_once(default):
    with Database(default, Engine(Dictionary())) as db:
        con = db.connect("postgres")
        for name in (default, "postgres", "template0", "template1"):
            assert run(con, f"CREATE DATABASE {name}") == "42P04"
            listed = f"""SELECT datallowconn, datistemplate, pg_database_size(oid), pg_database_size(datname)
            FROM pg_database WHERE datname = '{name}'"""
            assert run(con, listed) == [(name != "template0", name.startswith("template"), 0, 0)]


def test_an_embedded_connection_has_the_settings_of_its_database_and_role(tmp_path):
    show = "SELECT current_setting('timezone'), current_setting('lock_timeout'), to_char(to_timestamp(0), 'HH24')"
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert run(con, "ALTER DATABASE db SET timezone = 'Asia/Tokyo'; ALTER DATABASE db SET lock_timeout = 1") == []
        assert run(con, f"ALTER ROLE exdb SET lock_timeout = '2s'; {show}") == [("UTC", "0", "00")]
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert run(con, show) == run(con, f"SET timezone = 'UTC'; RESET ALL; {show}") == [("Asia/Tokyo", "2s", "09")]


def test_rename_configure_and_drop(db, monkeypatch):
    monkeypatch.setattr(databases, "CLOSE_WAIT_S", 0)
    main = db.connect()
    assert run(main, "CREATE DATABASE main") == run(main, "CREATE DATABASE shop") == "42P04"
    assert run(db.connect(), "BEGIN; CREATE DATABASE x") == "25001"
    assert run(main, "ALTER DATABASE shop SET nothing = 1") == "42704"
    assert run(main, "ALTER DATABASE shop SET search_path = s, public; ALTER DATABASE shop RENAME TO store") == []
    store = db.connect("store")
    assert run(store, "INSERT INTO t DEFAULT VALUES; SELECT max(id), max(db) FROM v") == [(2, "store")]
    assert run(main, "DROP DATABASE store") == run(store, "DROP DATABASE store") == "55006"
    assert run(main, "DROP DATABASE store WITH (FORCE); DROP DATABASE IF EXISTS store") == []
    assert store.transaction_state == "disconnected"
    assert db.dictionary.to_sql() == "CREATE TABLE only_main (\n    a integer\n);"
    with pytest.raises(exdbsql.OperationalError, match='database "store" does not exist'):
        db.connect("store")


def test_privileges(db):
    admin, ann = db.connect("shop"), db.connect("shop")
    assert run(ann, "SET ROLE ann") == []
    for sql, grant in [
        ("SELECT id FROM t", "GRANT SELECT ON ALL TABLES IN SCHEMA public TO ann; GRANT SELECT ON s.v TO ann"),
        ("SELECT id FROM s.v", "GRANT USAGE ON SCHEMA s TO ann"),
        ("CREATE TABLE s.own AS SELECT 1", "GRANT CREATE ON SCHEMA s TO ann"),
        ("CREATE SCHEMA AUTHORIZATION ann", "GRANT CREATE ON DATABASE shop TO ann"),
        ("ALTER TABLE s.own SET SCHEMA public", "GRANT CREATE ON SCHEMA public TO ann"),
        ("ALTER SCHEMA s RENAME TO r", "ALTER SCHEMA s OWNER TO ann"),
        ("CREATE DATABASE hers", "ALTER ROLE ann CREATEDB"),
    ]:
        assert run(ann, sql) == "42501", sql
        assert run(admin, grant) == []
        assert isinstance(run(ann, sql), list), sql
    assert run(ann, "SELECT current_schema") == [("ann",)]
    assert run(admin, "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ann; CREATE TABLE later (a int)") == []
    assert run(ann, "SELECT * FROM later") == []
    main = db.connect()
    assert run(main, "CREATE TABLE later (a int); DROP OWNED BY ann; SET ROLE ann") == []
    assert run(main, "SELECT * FROM later") == run(main, "DROP DATABASE shop (FORCE)") == "42501"
    assert run(ann, "SELECT * FROM own") == [(1,)]
    assert run(admin, "REVOKE CONNECT ON DATABASE shop FROM PUBLIC") == []
    with pytest.raises(exdbsql.OperationalError, match='permission denied for database "shop"'):
        db.open_session().log_in("ann", "shop")


def test_a_cached_plan_follows_a_new_table_earlier_in_the_path(db):
    reader = db.connect("shop")
    assert run(reader, "SET search_path = s, public;SELECT id FROM t;SELECT id FROM t") == [(1,)]
    assert run(db.connect("shop"), "CREATE TABLE s.t AS SELECT 2 AS id") == []
    assert run(reader, "SELECT id FROM t") == [(2,)]


def test_stored_forms(db):
    known = db.dictionary
    assert dictionary_from_wire(Dictionary, codec.unpack(codec.pack(dictionary_to_wire(known)))) == known
    assert Dictionary().with_all(parse_ddl(known.to_sql())).digest() == known.digest()
    text = "CREATE VIEW public.w AS SELECT a::text, nextval('public.q') FROM public.only_main"
    assert resolved_ddl(text, Names(known))[0] == text


def test_a_start_up_schema_with_schemas():
    assert exdbsql.load_dictionary(OBJECTS + ";").schemas - RESERVED_SCHEMAS == {"public", "s"}


@pytest.mark.slow
def test_the_shell_changes_the_database_of_a_folder(tmp_path):
    def shell(script):
        command = [
            sys.executable,
            "-c",
            "from exdbsql.shell.cli import main; main()",
            "shell",
            str(tmp_path / "data"),
            "-f",
            "-",
        ]
        return subprocess.run(command, input=script, text=True, capture_output=True, check=True).stdout

    shell(
        f'CREATE DATABASE shop;\n\\c "shop";\n{OBJECTS};\nCOPY t (id) FROM STDIN;\n5\n\\.\nALTER TABLE t SET SCHEMA s;\n'
    )
    assert "6\tshop" in shell('\\c "shop"\nSELECT sum(id), max(db) FROM s.v;\n')


def test_a_computed_sequence_name_stays_in_its_database(db):
    assert run(db.connect(), "CREATE SEQUENCE t_id_seq START 100") == []
    script = "CREATE TABLE n (a int DEFAULT nextval('t_id' || '_seq')); INSERT INTO n DEFAULT VALUES RETURNING a"
    assert run(db.connect("shop"), script) == [(2,)]


TABLES = "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE schemaname = 'public'"


@pytest.mark.parametrize("name", ["postgres", "template1"])
def test_a_system_database_has_its_own_tables(db, name):
    con = db.connect(name)
    assert run(con, "CREATE TABLE own (a int); SELECT current_database()") == [(name,)]
    assert run(con, TABLES) == [("own",)]
    assert run(con, "DROP SCHEMA public CASCADE") == []
    assert run(db.connect(), TABLES) == [("only_main",)]


def test_template0_accepts_no_connections(db):
    with pytest.raises(exdbsql.OperationalError, match='"template0" is not currently accepting connections'):
        db.connect("template0")
    assert run(db.connect(), "DROP DATABASE template0") == run(db.connect(), "DROP DATABASE template1") == "42809"


def test_a_new_database_is_a_copy_of_template1(db):
    assert run(db.connect("template1"), "CREATE TABLE kept AS SELECT 7; SELECT lo_create(9) > 0") == [(True,)]
    assert run(db.connect(), "CREATE DATABASE a OWNER ann; CREATE DATABASE b TEMPLATE template0") == []
    assert run(db.connect("a"), "SELECT *, (SELECT count(*) FROM pg_largeobject_metadata) FROM kept") == [(7, 1)]
    assert run(db.connect("a"), "SET ROLE ann; DROP SCHEMA public CASCADE") == []
    assert run(db.connect("b"), TABLES) == [(None,)]


@pytest.mark.parametrize(
    "change",
    [
        "DROP DATABASE postgres",
        "DROP DATABASE postgres; CREATE DATABASE postgres",
        "ALTER DATABASE postgres RENAME TO former; CREATE DATABASE postgres",
        "ALTER DATABASE postgres SET work_mem = '9MB'; COMMENT ON DATABASE postgres IS 'x'",
        "ALTER DATABASE template1 RENAME TO former; CREATE DATABASE template1 TEMPLATE template0",
        "ALTER DATABASE template1 IS_TEMPLATE false; DROP DATABASE template1",
    ],
)
def test_a_changed_system_database_is_stored(db, change):
    assert run(db.connect(), change) == []
    assert run(db.connect(), "SELECT count(*) = count(DISTINCT oid) FROM pg_database") == [(True,)]
    known = db.dictionary
    stored = dictionary_from_wire(Dictionary, codec.unpack(codec.pack(dictionary_to_wire(known))))
    assert (stored, stored.aliases) == (known, set())
    assert Dictionary().with_all(parse_ddl(known.to_sql())).to_sql() == known.to_sql()


@pytest.mark.parametrize("name", ["postgres", "template1"])
def test_the_default_database_may_have_a_reserved_name(name):
    with Database(name, Engine(Dictionary())) as db:
        assert run(db.connect(), "CREATE TABLE t (a int); CREATE USER ann; CREATE DATABASE other") == []
        assert (run(db.connect(name), TABLES), run(db.connect("other"), TABLES)) == ([("t",)], [(None,)])
        assert run(db.connect(), f"GRANT CREATE ON DATABASE {name} TO ann; SET ROLE ann; CREATE SCHEMA s") == []


@pytest.mark.parametrize(
    ("options", "is_honoured"),
    [
        ("ENCODING 'UTF-8' LOCALE 'C' LOCALE_PROVIDER libc", True),
        ("LC_COLLATE = 'POSIX' LC_CTYPE = 'C.UTF-8' ENCODING DEFAULT", True),
        ("LOCALE_PROVIDER builtin BUILTIN_LOCALE 'C.UTF-8'", True),
        ("LOCALE 'en_US.UTF-8'", False),
        ("LC_COLLATE 'de_DE'", False),
        ("LC_CTYPE 'tr_TR.UTF-8'", False),
        ("LOCALE_PROVIDER icu LOCALE 'C'", False),
        ("ICU_LOCALE 'sv'", False),
        ("ENCODING 'LATIN1'", False),
        ("ENCODING 'SQL_ASCII'", False),
    ],
)
def test_a_locale_is_honoured_or_refused(db, options, is_honoured):
    assert run(db.connect(), f"CREATE DATABASE d TEMPLATE template0 {options}") == ([] if is_honoured else "0A000")
    assert db.dictionary.has_database("d") == is_honoured


@pytest.mark.parametrize(("option", "hint"), [("ENCODING 'SQL_ASCII'", "'UTF8'"), ("LOCALE 'de_DE'", "COLLATE")])
def test_the_hint_fits_the_refused_option(db, option, hint):
    con = db.connect()
    con.autocommit = True
    with pytest.raises(exdbsql.NotSupportedError, match=hint):
        con.execute(f"CREATE DATABASE d {option}")


IN_LOCALE = """CREATE DOMAIN word AS text CHECK (VALUE ~ '^\\w+$');
CREATE FUNCTION low(x text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower(x) FROM (SELECT) s';
CREATE TABLE w (a text, d text DEFAULT lower('ÉA'), g text GENERATED ALWAYS AS (low(a)) STORED, o word,
  u text GENERATED ALWAYS AS (upper(a COLLATE "und-x-icu")) STORED);
CREATE TABLE k (a text); CREATE UNIQUE INDEX ON k (low(a)); INSERT INTO k VALUES ('é'), ('É');
CREATE UNIQUE INDEX ON w (lower(a)); CREATE VIEW v AS SELECT upper(a) FROM w;
CREATE MATERIALIZED VIEW m AS SELECT initcap('éa'); INSERT INTO w (a, o) VALUES ('Éé', 'a');
ALTER TABLE w ADD b text DEFAULT upper('éa'); REFRESH MATERIALIZED VIEW m"""
LOCALE_RESULTS = {
    "SELECT d, g, u, b, upper, initcap FROM w, v, m": [("Éa", "Éé", "ÉÉ", "éA", "Éé", "éA")],
    "SELECT 'É' ILIKE 'é', 'é' ~ '\\w', lower('É' COLLATE \"default\"), 'a'::word": [(False, False, "É", "a")],
    "SELECT count(*) FROM w WHERE lower(a) = 'Éé'": [(1,)],
    "BEGIN; INSERT INTO w (a) VALUES ('éé') ON CONFLICT (lower(a)) DO NOTHING; SELECT count(*) FROM w": [(2,)],
    "SELECT a FROM k WHERE low(a) = 'É'": [("É",)],
    "SELECT 'é'::word": "23514",
    "INSERT INTO w (o) VALUES ('é')": "23514",
    "CREATE TEMP TABLE x (g text GENERATED ALWAYS AS (lower('É')) STORED); INSERT INTO x DEFAULT VALUES; TABLE x": [
        ("É",)
    ],
    "SELECT datctype, current_setting('lc_ctype') FROM pg_database WHERE datname = current_database()": [("C", "C")],
}


def test_the_locale_c_knows_only_ascii(db):
    main = db.connect()
    assert run(main, "CREATE DATABASE c TEMPLATE template0 LOCALE 'C.UTF-8' LC_CTYPE 'POSIX'") == []
    with db.connect("c") as con:
        assert run(con, IN_LOCALE) == []
    assert run(main, "CREATE DATABASE copy TEMPLATE c LOCALE 'C.UTF-8'") == "22023"
    assert run(main, "CREATE DATABASE copy TEMPLATE c; ALTER DATABASE c RENAME TO moved") == []
    for name in ("copy", "moved"):
        for script, expected in LOCALE_RESULTS.items():
            with db.connect(name) as con:
                assert run(con, script) == expected, script
    assert dictionary_from_wire(Dictionary, dictionary_to_wire(db.dictionary)).ctype_of("moved") == "C"
    assert run(main, "DROP DATABASE moved; CREATE DATABASE moved") == []
    query = "SELECT datctype, lower('É') FROM pg_database WHERE datname = current_database()"
    assert run(main, query) == run(db.connect("moved"), query) == [("C.UTF-8", "é")]


def test_the_type_name_has_the_locale_c(db):
    query = """CREATE TABLE n AS SELECT 'É'::name AS a; SELECT lower(a), lower(a::text), lower(a || 'É'), a ~* 'é',
        lower(a COLLATE "default"), lower('É'::name), lower(b) FROM n, (SELECT a::text FROM n) s (b)"""
    assert run(db.connect(), query) == [("É", "É", "ÉÉ", False, "é", "É", "É")]
