"""A PostgreSQL script gives the rows that PostgreSQL gives, or the import names the statement that differs."""

import os
import shutil
import subprocess
from contextlib import closing

import psycopg
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main

TABLE = "CREATE TABLE t (id serial PRIMARY KEY, n text UNIQUE); INSERT INTO t (n) VALUES ('a');\n"
B, C = (f"INSERT INTO t (n) VALUES ('{each}');" for each in "bc")
ROUTINE = f"AS $$BEGIN {B} END$$ LANGUAGE plpgsql;"
SCRIPTS = {
    f"BEGIN; {B} ROLLBACK; {C} DELETE FROM t WHERE n = 'a';": [(3, "c")],
    f"BEGIN; {B} SAVEPOINT s; {C} ROLLBACK TO s; {C} ROLLBACK TO SAVEPOINT s; {C} END;": [(1, "a"), (2, "b"), (5, "c")],
    f"BEGIN; SAVEPOINT s; {B} SAVEPOINT s; RELEASE s; ROLLBACK TO s; ROLLBACK AND CHAIN; {C} ABORT;": [(1, "a")],
    f"BEGIN; {B} COMMIT AND CHAIN;\nCOPY t FROM stdin;\n9\tz\n\\.\nROLLBACK;": [(1, "a"), (2, "b")],
    f"BEGIN; CREATE SCHEMA s; SET search_path = s; {TABLE} ROLLBACK;\nCOPY t FROM stdin;\n2\tb\n\\.\n": [
        (1, "a"),
        (2, "b"),
    ],
    f"UPDATE t SET n = 'b'; TRUNCATE t RESTART IDENTITY; {C}": [(1, "c")],
    f"DO $$BEGIN {B} END$$;": [(1, "a"), (2, "b")],
    f"CREATE PROCEDURE p() {ROUTINE} CALL p();": [(1, "a"), (2, "b")],
    f"CREATE FUNCTION f() RETURNS int RETURN 1; DROP FUNCTION f; CREATE FUNCTION f() RETURNS void {ROUTINE} SELECT f();": [
        (1, "a"),
        (2, "b"),
    ],
    "WITH d AS (DELETE FROM t RETURNING n) INSERT INTO t (n) SELECT n || 'x' FROM d;": [(2, "ax")],
    "MERGE INTO t USING (SELECT 1 AS k) s ON id = k WHEN MATCHED THEN UPDATE SET n = 'm';": [(1, "m")],
    "PREPARE p (text) AS INSERT INTO t (n) VALUES ($1); EXECUTE p('b');": [(1, "a"), (2, "b")],
    "INSERT INTO t (n) VALUES ('a') ON CONFLICT (n) DO UPDATE SET n = 'z';": [(1, "z")],
    f"DROP TABLE t; CREATE TABLE t (id serial, n text); {B} ALTER TABLE t ADD k int DEFAULT 3;": [(1, "b", 3)],
    f"DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s; CREATE TABLE s.u (); DROP SCHEMA s CASCADE; {B}": [
        (1, "a"),
        (2, "b"),
    ],
    "ALTER TABLE t RENAME TO u; INSERT INTO u (n) VALUES ('b'); ALTER TABLE u DROP n; SELECT * INTO t FROM u; DROP TABLE u;": [
        (1,),
        (2,),
    ],
    "CREATE TEMP TABLE u AS TABLE t; DROP TABLE t; CREATE TABLE t AS SELECT n FROM u;": [("a",)],
    "COPY t FROM stdin USING DELIMITERS ',' WITH NULL AS '';\n2,\n\\.\n": [(1, "a"), (2, None)],
    f"\\q\n{B}": [(1, "a")],
    f"BEGIN; {B} COMMIT AND CHAIN;": [(1, "a"), (2, "b")],
    f"DROP INDEX IF EXISTS k; CREATE UNIQUE INDEX k ON t ((1)); DROP INDEX IF EXISTS absent, k; {B}": [
        (1, "a"),
        (2, "b"),
    ],
}
DEFAULT = "ALTER TABLE t ALTER n SET DEFAULT textcat(chr(120), chr(121));"  # Only PostgreSQL has this function.
KEY = "CREATE UNIQUE INDEX k ON t (textcat(n, n));"
# The import lists a part of each script, and gives the rows (1, 'a') and (2, 'b'). psql does too, after any errors.
LISTED = {
    f"{DEFAULT} {B}": "SET DEFAULT",
    f"{DEFAULT} INSERT INTO t VALUES (DEFAULT, 'b');": "SET DEFAULT",
    f"{DEFAULT} INSERT INTO t SELECT * FROM (VALUES (2, 'b')) v;": "SET DEFAULT",
    f"{DEFAULT}\nCOPY t FROM stdin;\n2\tb\n\\.\n": "SET DEFAULT",
    f"{DEFAULT} ALTER TABLE t ALTER n SET DEFAULT 'b'; INSERT INTO t DEFAULT VALUES;": "SET DEFAULT",
    f"BEGIN; {DEFAULT} ROLLBACK; INSERT INTO t DEFAULT VALUES; UPDATE t SET n = 'b' WHERE id = 2;": "SET DEFAULT",
    f"ALTER TABLE t ALTER id ADD GENERATED ALWAYS AS IDENTITY; {B}": "already has a default",
    f"{KEY} {B[:-1]} ON CONFLICT (id) DO NOTHING;": "CREATE UNIQUE INDEX",
    f"CREATE UNIQUE INDEX ON absent (n); DO $$DECLARE k int; BEGIN {B[:-1]} ON CONFLICT DO NOTHING RETURNING id INTO k; "
    "END$$;": "CREATE UNIQUE INDEX",
    f"{KEY} CREATE RULE r AS ON DELETE TO t DO {B[:-1]} ON CONFLICT DO NOTHING; {B}": "CREATE RULE",
    f"{KEY} PREPARE p AS {B[:-1]} ON CONFLICT DO NOTHING; {B}": "CREATE UNIQUE INDEX",
    f"ALTER TABLE t ADD PRIMARY KEY (id); {B[:-1]} ON CONFLICT DO NOTHING;": "multiple primary keys",
    f"{B} BEGIN; DELETE FROM t; ALTER TABLE t DROP n;": "the last transaction: it has no COMMIT",
    f"SAVEPOINT s; {B} ROLLBACK TO s;": "it is not in a transaction",
    f"{B} COMMIT PREPARED 'x';": "has not prepared",
    f"{B} BEGIN; UPDATE t SET n = textcat(n, n); ROLLBACK;": "UPDATE t",
    f"CREATE TEMP TABLE u (k int) ON COMMIT DELETE ROWS; {B}": "ON COMMIT DELETE ROWS",
    f"\\if :{{?help}}\n\\quit\n\\endif\n{B}": "line 2: \\if :{?help}: this branch is skipped",
    f"\\if `echo on`\n\\echo loading\n\\endif\n{B}": "\\echo loading",
    f"\\if :{{?seed}}\n\\else\n\\set seed on\n\\endif\n\\if :seed\n{B}\n\\else\n{C}\n\\endif": "line 8: \\else",
    f"\\if no\n\\if 1\n{C}\n\\else\n{C}\n\\endif\n\\elif t\n{B}\n\\elif t\n{C}\n\\endif": "line 10: \\elif t",
    f"\\if false \\echo '\\else' \\q \\endif\n{B}\n  \\if true \\q \\endif\n{C}": "this branch is skipped",
    f"\\if false\n{C} \\else\n{B}\n\\endif": "this branch is skipped",
    f"\\set a off \\set b o n\n\\if :b\n{B}\n\\endif": "\\set b o n",
    f"\\if :{{?SERVER_VERSION_NUM}}\n{B}\n\\endif": "\\endif",
    f"\\set a 1\n\\unset a\n\\if :{{?a}}\nCOPY t FROM stdin;\n3\tc\n\\.\n\\endif\n{B}": "this branch is skipped",
    f"SET TIME ZONE 'Nowhere'; SET datestyle = 'none'; CREATE TABLE u (k timestamptz); {B}": "SET TIME ZONE",
    f"SET TIME ZONE 'posix/UTC'; SET intervalstyle = sql_standard; {B}": "SET intervalstyle",
    f"SET TIME ZONE 'posix/UTC'; CREATE TABLE u (k timestamp without time zone); {B}": "SET TIME ZONE",
    f"SELECT textcat('DELETE FROM t', ''); {B}": "SELECT textcat",
    f"DO $$BEGIN /* ; TRUNCATE t */ RAISE NOTICE '%', textcat('INSERT INTO t', ''); END$$; {B}": "line 2: DO",
    f"DO $$BEGIN ALTER TABLE t ADD k int REFERENCES absent ON UPDATE CASCADE, ALTER n SET NOT NULL; END$$; {B}": "DO",
    f"PREPARE p AS SELECT textcat('', ''); EXECUTE p; PREPARE q AS UPDATE t SET n = textcat(n, n); {B}": "EXECUTE p",
    f"DELETE FROM absent; CREATE TABLE u (n text); UPDATE u SET n = textcat(n, n); {B}": "DELETE FROM absent",
    f"UPDATE pg_index SET indisvalid = true WHERE false; {B}": "UPDATE pg_index",
    f"CREATE TABLE u (k int REFERENCES t); DROP TABLE t; {B}": "DROP TABLE t",
}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(script, *options, code=0):
    accepting = [] if "--strict" in options else ["--accept=all"]  # Most of these scripts lose a statement.
    arguments = ["import", "-", "./db", "--format=postgresql", *accepting, *options]
    result = CliRunner().invoke(main, arguments, input=script, catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def query(sql):
    with closing(exdbsql.connect("./db")) as connection:
        return connection.execute(sql).fetchall()


@pytest.mark.parametrize("script", SCRIPTS, ids=range(len(SCRIPTS)))
def test_statements_run_in_their_order(script):
    assert f"{len(SCRIPTS[script])}  t\nImported" in run(TABLE + script, "--strict")
    assert query("TABLE t ORDER BY 1") == SCRIPTS[script]


@pytest.mark.parametrize("script", LISTED, ids=range(len(LISTED)))
def test_a_refusal_that_changes_no_rows_is_listed(script):
    assert LISTED[script] in run(TABLE + script)
    assert query("TABLE t ORDER BY 1") == [(1, "a"), (2, "b")]


def test_a_refused_default_leaves_the_former_one():
    run(f"{TABLE} {DEFAULT} ALTER TABLE t ALTER id SET DEFAULT textlen('x'); INSERT INTO t VALUES (5, 'b');")
    assert query("INSERT INTO t DEFAULT VALUES RETURNING *") == [(2, None)]


def test_the_former_default_survives_copies_and_new_names():
    run(f"""CREATE TABLE t (n text DEFAULT CASE WHEN random() < 2 THEN 'a' END); {DEFAULT} {DEFAULT}
        CREATE TABLE u (LIKE t INCLUDING ALL);
        ALTER TABLE t RENAME n TO "M m"; ALTER TABLE t RENAME TO "V v"; SET search_path = '';""")
    for table in ("u", '"V v"'):
        assert query(f"INSERT INTO {table} DEFAULT VALUES RETURNING *") == [("a",)]


@pytest.mark.parametrize(
    ("ending", "key"),
    [
        ("SET search_path = ''", 2),
        ("SET ROLE app", 2),
        ("SET SESSION AUTHORIZATION app", 2),
        ("ALTER SEQUENCE t_id_seq RENAME TO s; ALTER TABLE t ALTER id TYPE numeric", 2),
        ("DROP SEQUENCE t_id_seq CASCADE", None),
    ],
)
def test_no_trap_outlasts_the_import(ending, key):
    with closing(exdbsql.connect("./db")) as connection:
        connection.execute("CREATE ROLE app")
        connection.commit()
    run(f"""CREATE TABLE t (id serial, n text); INSERT INTO t DEFAULT VALUES; GRANT SELECT ON t TO app;
        ALTER TABLE t ALTER id DROP NOT NULL; ALTER TABLE t ALTER id SET DEFAULT textlen('x'); {ending};""")
    assert query("INSERT INTO t DEFAULT VALUES RETURNING id") == [(key,)]


def test_deferred_triggers_fire_before_the_traps_are_removed():
    script = f"""{TABLE} {DEFAULT} CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN %s RETURN NEW; END$$;
        CREATE CONSTRAINT TRIGGER g AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f();
        UPDATE t SET n = 'z';"""
    assert "SET DEFAULT textcat" in run(script % "INSERT INTO t DEFAULT VALUES;", code=1)
    run(script % B)
    assert query("TABLE t ORDER BY 1") == [(1, "z"), (2, "b")]


def test_a_partition_keeps_its_own_former_default():
    script = f"""CREATE TABLE t (id int, n text DEFAULT 'a') PARTITION BY LIST (id);
        CREATE TABLE u PARTITION OF t (n DEFAULT 'a refused default') DEFAULT; {DEFAULT}"""
    assert "SET DEFAULT textcat" in run(f"{script} INSERT INTO u VALUES (1);", code=1)
    run(script)
    assert query("INSERT INTO t VALUES (1) RETURNING n") == [("a",)]
    assert query("INSERT INTO u VALUES (1) RETURNING n") == [("a refused default",)]


def test_execute_depends_only_on_the_tables_of_its_own_statement():
    run("CREATE TABLE other (k int);")
    script = f"""CREATE SCHEMA s; SET search_path = s; CREATE TABLE other (); PREPARE p AS DELETE FROM other; EXECUTE p;
        RESET search_path; {TABLE} PREPARE q AS {B} EXECUTE q;"""
    run(script, "--strict")
    assert query("TABLE t ORDER BY 1") == [(1, "a"), (2, "b")]


def test_a_script_that_ends_in_its_first_transaction_is_incomplete():
    assert "has no COMMIT" in run("BEGIN; CREATE SCHEMA s;", code=1)


@pytest.mark.slow
@pytest.mark.skipif(not (os.environ.get("EXDBSQL_POSTGRESQL") and shutil.which("psql")), reason="needs PostgreSQL")
def test_postgresql_gives_the_same_rows():
    server, name = os.environ["EXDBSQL_POSTGRESQL"], f"script_order_{os.getpid()}"
    place = psycopg.conninfo.make_conninfo(server, dbname=name)
    with psycopg.connect(server, autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name}")
        try:
            for script, rows in (SCRIPTS | {each: [(1, "a"), (2, "b")] for each in LISTED}).items():
                command = ["psql", "-Xq", f"-vON_ERROR_STOP={script in SCRIPTS}", place]
                subprocess.run(command, input=TABLE + script, text=True, check=True)
                with psycopg.connect(place) as source:
                    assert source.execute("TABLE t ORDER BY 1").fetchall() == rows, script
                    source.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        finally:
            admin.execute(f"DROP DATABASE {name}")


def test_the_report_counts_the_rows_that_statements_make():
    output = run(
        f"""{TABLE}CREATE TABLE u AS TABLE t; CREATE TABLE log (n text); INSERT INTO log VALUES ('');
        CREATE FUNCTION f() RETURNS trigger AS $$BEGIN INSERT INTO log VALUES (NEW.n); RETURN NEW; END$$ LANGUAGE plpgsql;
        CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION f(); {B} {C}
        CREATE TABLE p (k int) PARTITION BY LIST (k); CREATE TABLE q PARTITION OF p DEFAULT; INSERT INTO p VALUES (1);"""
    )
    assert {"3  t", "1  u", "3  log", "0  p", "1  q", "Imported 8 rows into 5 tables."} <= set(output.splitlines())


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("SET TIME ZONE 'posix/Europe/Berlin'; CREATE TABLE u (k timestamptz);", "SET TIME ZONE"),
        ("SELECT set_config('TimeZone', 'posix/CET', false); CREATE TABLE u (k time with time zone);", "posix/CET"),
        ("CREATE TEMP TABLE t (k int) ON COMMIT DELETE ROWS; DELETE FROM t;", "ON COMMIT DELETE ROWS"),
        ("CREATE TABLE u (k interval); SET intervalstyle = sql_standard;", "SET intervalstyle"),
        ("""SET TIME ZONE 'posix/CET'; CREATE TABLE u (k pg_catalog."timestamptz");""", "SET TIME ZONE"),
        ("DO $$BEGIN EXECUTE format('UPDATE %I SET n = missing()', 't'); END$$;", "line 2: DO "),
        ("DO $$BEGIN IF true THEN UPDATE ONLY public.t AS x SET n = missing(); END IF; END$$;", "line 2: DO "),
        ("PREPARE p AS DELETE FROM t WHERE missing(); EXECUTE p;", "function missing does not exist"),
        ("CREATE VIEW v AS SELECT id, missing() FROM t; DELETE FROM v;", "line 2: DELETE FROM v: "),
        ("TRUNCATE absent, t;", "line 2: TRUNCATE absent, t: "),
        ("UPDATE t SET n = missing();", "line 2: UPDATE t SET n = missing(): "),
        ("DO $$BEGIN INSERT INTO t VALUES (missing()); END$$;", "line 2: DO "),
        (f"{DEFAULT} INSERT INTO t VALUES (2);", "SET DEFAULT textcat(chr(120), chr(121)): function textcat"),
        (f"{DEFAULT} {B} INSERT INTO t VALUES (7, DEFAULT);", "SET DEFAULT textcat"),
        (f"{DEFAULT} ALTER TABLE t RENAME n TO m;\nCOPY t (id) FROM stdin;\n2\n\\.\n", "SET DEFAULT textcat"),
        (f"{DEFAULT} UPDATE t SET n = DEFAULT;", "SET DEFAULT textcat"),
        (f"{DEFAULT} CREATE PROCEDURE p() LANGUAGE sql AS 'INSERT INTO t VALUES (2)'; CALL p();", "DEFAULT textcat"),
        (f"{DEFAULT} CREATE TABLE u (LIKE t INCLUDING DEFAULTS); INSERT INTO u VALUES (2);", "SET DEFAULT textcat"),
        (
            f"ALTER TABLE t RENAME TO u; {DEFAULT.replace(' t ', ' u ')} INSERT INTO u VALUES (2);",
            "SET DEFAULT textcat",
        ),
        (f"{KEY} DO $$BEGIN {B[:-1]} ON CONFLICT DO NOTHING; END$$;", "CREATE UNIQUE INDEX"),
        ("CREATE TEMP VIEW v AS SELECT id, missing() FROM t; DELETE FROM v;", "line 2: DELETE FROM v: "),
        (f"CREATE UNIQUE INDEX ON t (missing(n)); {B[:-1]} ON CONFLICT DO NOTHING;", "CREATE UNIQUE INDEX"),
        ("CREATE TEMP TABLE u (k int) ON COMMIT DELETE ROWS; INSERT INTO u VALUES (1);", "ON COMMIT DELETE ROWS"),
        (f"BEGIN; {B}", "has no COMMIT"),
        ("BEGIN; CREATE TABLE u ();", "has no COMMIT"),
        ("BEGIN; ROLLBACK TO s; COMMIT;", "ROLLBACK TO s: the savepoint does not exist"),
        ("BEGIN; PREPARE TRANSACTION 'x';", "does not run PREPARE TRANSACTION"),
        ("\\if false", "its last \\if has no \\endif"),
        (f"\\if `true`\n{B}\n\\endif", "line 3: an import cannot compute the condition"),
        (f"SELECT 1 / 0;\n\\if :ERROR\n{B}\n\\endif", "line 4: an import cannot compute the condition"),
        (f"\\i settings.sql\n\\if :seed\n\\else\n{B}\n\\endif", "line 5: an import cannot compute the condition"),
        ("DO $$BEGIN DELETE FROM other; END$$;", "does not create the table other"),
        ("UPDATE other SET k = 2;", "UPDATE other SET k = 2: the script does not create the table other"),
        ("WITH d AS (DELETE FROM ONLY public.other) SELECT 1;", "does not create the table public.other"),
        ("CREATE TABLE u AS WITH d AS (DELETE FROM other RETURNING k) TABLE d;", "does not create the table other"),
        (
            """CREATE SCHEMA s; SET search_path = s; CREATE TABLE s.other ();
            PREPARE p AS DELETE FROM other; RESET search_path; EXECUTE p;""",
            "EXECUTE p: the script does not create the table other",
        ),
        (
            """CREATE SCHEMA s; SET search_path = s, public;
            DO $$BEGIN CREATE TABLE other (k int); CREATE INDEX ON other (k); END$$; INSERT INTO other VALUES (2);""",
            "INSERT: the script does not create the table other",
        ),
        ("TRUNCATE TABLE t, other;", "does not create the table other"),
        ("DROP TABLE t, other;", "DROP TABLE t, other: it would also drop"),
        ("DROP SCHEMA public CASCADE;", "it would also drop"),
    ],
)
def test_a_statement_that_cannot_have_its_effect_stops_the_import(script, message):
    run("CREATE TABLE other (k int); INSERT INTO other VALUES (1);")
    assert message in run(TABLE + script, code=1)
    assert query("SELECT k, to_regclass('t') FROM other") == [(1, None)]


@pytest.mark.parametrize(
    ("script", "note"),
    [
        ("SELECT setval('absent', 2);", "sequence absent: "),
        ("SELECT missing();", "line 2: SELECT missing(): "),
        ("DO $$BEGIN CREATE EXTENSION missing; END$$;", "line 2: DO "),
        ("ALTER TABLE t ADD k missing;", "line 2: ALTER TABLE t ADD k missing: "),
        ("CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION missing();", "CREATE TRIGGER g"),
        ("CREATE RULE r AS ON INSERT TO t WHERE false DO INSTEAD NOTHING; DROP RULE r ON t;", "DROP RULE"),
        ("DISCARD ALL;", "DISCARD ALL: "),
        ("\\i more.sql", "more.sql: an import runs no backslash commands"),
        ("DELETE FROM t WHERE false; ALTER TABLE other DROP k;", "does not create this object"),
        ("CREATE UNIQUE INDEX ON ONLY public.other (k);", "does not create this object"),
        ("DO $$BEGIN CREATE POLICY p ON other USING (false); END$$;", "does not create this object"),
        ("CREATE TRIGGER g BEFORE UPDATE OF k ON other EXECUTE FUNCTION f();", "does not create this object"),
        ("ALTER INDEX other_k_key RENAME TO mine;", "does not create this object"),
        ("ALTER TYPE pair DROP ATTRIBUTE a CASCADE;", "does not create this object"),
        ("DO $$BEGIN EXECUTE 'DROP TABLE other'; END$$;", "it would also drop"),
        ("DO $$BEGIN CREATE ROLE more SUPERUSER; END$$;", "does not change roles"),
        ("DO $$BEGIN ALTER ROLE app PASSWORD 'a'; END$$;", "does not change roles"),
        ("GRANT exdb TO app;", "does not change roles"),
        ("DO $$BEGIN COPY t TO '{folder}/written'; END$$;", "permission denied"),
    ],
)
def test_other_refused_statements_are_listed(script, note, tmp_path):
    run("CREATE TYPE pair AS (a int, b int); CREATE TABLE other (k pair UNIQUE); INSERT INTO other VALUES ('(1,2)');")
    with closing(exdbsql.connect("./db")) as connection:
        connection.execute("CREATE ROLE app")
        connection.commit()
    kept = "SELECT k::text, r::text, pg_has_role(r.oid, 'exdb', 'member') FROM other, pg_authid r ORDER BY 2"
    before = query(kept)
    assert note in run(f"{TABLE}{script.format(folder=tmp_path)}\n{B}")
    assert query("TABLE t ORDER BY 1") == [(1, "a"), (2, "b")]
    assert query(kept) == before
    assert not (tmp_path / "written").exists()


def test_a_table_of_the_target_can_hide_that_of_the_script():
    run("CREATE SCHEMA s; CREATE TABLE s.t (n text);")
    output = run(f"{TABLE} SET search_path = s, public; CREATE INDEX ON t (n); ALTER TABLE t ADD UNIQUE (n);")
    assert output.count("does not create this object") == 2
    assert query("SELECT indexname FROM pg_indexes WHERE schemaname = 's'") == []


def test_statements_without_an_effect_on_rows_stop_nothing():
    run("CREATE SCHEMA s; CREATE TABLE s.other (k int);")
    script = f"""{TABLE}DROP SCHEMA IF EXISTS s CASCADE; DROP INDEX absent; DROP TABLE IF EXISTS type; ANALYZE;
        CREATE TABLE type (type int); ALTER TABLE public.type OWNER TO nobody; SELECT count(*) FROM t;
        CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION missing(); BEGIN; SAVEPOINT s; {B} COMMIT;
        UPDATE pg_catalog.pg_class SET reltriggers = 0; SELECT * FROM pg_catalog.pg_restore_relation_stats('a');"""
    for options in ((), ("--replace",), ("--replace", "--data-only")):
        assert "The row counts match" in run(script, *options)
        assert query("SELECT n FROM t ORDER BY n") == [("a",), ("b",)]
    assert query("TABLE s.other") == []


def test_the_drops_of_a_clean_dump_do_not_run():
    view = "CREATE OR REPLACE VIEW public.v AS\nSELECT\n    NULL::integer AS id;"
    run(f"{view} DROP VIEW public.v; DROP TABLE public.t; {TABLE} CREATE VIEW public.v AS TABLE t;", "--strict")
    assert query("TABLE v") == [(1, "a")]


def test_existing_tables_take_only_new_rows():
    run(f"CREATE TABLE u (n text); {TABLE} ALTER TABLE t ADD k int REFERENCES t;")
    for script in (f"{B} DELETE FROM t", f"BEGIN; {B} ROLLBACK", f"{B} CREATE TABLE w AS TABLE t"):
        assert "--append run only COPY and INSERT" in run(f"{script};", "--append", code=1)
    for script in ("DELETE FROM t;", "INSERT INTO u SELECT n FROM t WHERE false; SELECT upper(n) FROM t;"):
        assert "--append run only COPY and INSERT" in run(script, "--append")
    script = f"""INSERT INTO u VALUES ('first'); {B} INSERT INTO u SELECT n FROM t;
        INSERT INTO t (n) VALUES ('a') ON CONFLICT (n) DO UPDATE SET n = 'z';"""
    assert "Imported 4 rows" in run(script, "--append")
    assert query("TABLE u ORDER BY 1") == [("a",), ("b",), ("first",)]


def test_the_actions_of_a_foreign_key_are_no_update():
    run(TABLE)
    key = "ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES t ON UPDATE CASCADE ON DELETE SET NULL"
    run(f"{B} DO $$ BEGIN {key}; EXCEPTION WHEN duplicate_object THEN NULL; END $$;", "--append")
    assert query("SELECT n FROM t ORDER BY n") == [("a",), ("b",)]


def test_a_dump_of_exdbsql_keeps_its_large_objects_and_checks():
    run(
        """CREATE TABLE t (k timestamptz CHECK (k::date > '2000-01-01')); INSERT INTO t VALUES (now());
        SELECT lo_from_bytea(9, 'ab');"""
    )
    dump = CliRunner().invoke(main, ["dump", "./db"]).output
    assert "\nDO " in dump
    for options in (("--replace",), ("--replace", "--data-only")):
        assert "The row counts match" in run(dump, "--strict", *options)
        assert query("SELECT lo_get(9), convalidated FROM pg_constraint WHERE conrelid = 't'::regclass") == [
            (b"ab", True)
        ]


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT setval('other_id_seq', 50);",
        "SELECT pg_catalog.setval('public.other_id_seq', 50, false);",
        "SELECT setval(CAST('\"other_id_seq\"' AS regclass), max(id) + 49) FROM t;",
        "SELECT setval(pg_catalog.pg_get_serial_sequence('Other', 'id'), 50);",
        "SELECT set_config('my.setting', '', false), setval('other_id_seq'::regclass, 50);",
        "SELECT 1, setval('other_id_seq', 50);",
        "SELECT setval(pg_get_serial_sequence(quote_ident('other'), 'id'), 50);",
        "SELECT setval('public.' || 'other_id_seq', 50);",
        "DO $$BEGIN PERFORM setval('other_id_seq', 50); END$$;",
        "BEGIN; SELECT setval('other_id_seq', 50); ROLLBACK;",
    ],
)
def test_a_script_sets_only_its_own_sequences(statement):
    run("CREATE TABLE other (id serial);")
    report = run(f"{TABLE}{statement} SELECT setval(pg_get_serial_sequence('t', 'id'), 7);")
    assert query("SELECT nextval('other_id_seq'), nextval('t_id_seq')") == [(1, 8)]
    assert "the script does not create this object" in report


@pytest.mark.parametrize("name", ["'other' || '_x'", "'other' || chr(95) || 'x'"])
def test_a_computed_sequence_name_may_begin_with_a_name_of_the_target(name):
    run("CREATE TABLE other (id serial);")
    run(f"{TABLE}CREATE SEQUENCE other_x; SELECT setval({name}, 5);")
    assert query("SELECT nextval('other_x')") == [(6,)]


def test_a_write_that_sets_a_sequence_of_the_target_names_it():
    run("CREATE TABLE other (id serial);")
    block = "DO $$BEGIN DELETE FROM t; PERFORM setval('other_id_seq', 50); END$$;"
    assert "does not create the sequence other_id_seq" in run(f"{TABLE}{block}", code=1)
    assert query("SELECT nextval('other_id_seq')") == [(1,)]
