"""``exdbsql import`` loads all of a source or nothing, and overwrites only on request."""

import gzip
import os
import random
import shutil
import subprocess
from contextlib import closing
from pathlib import Path
from urllib.parse import quote, urlencode

import psycopg
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from exdbsql.shell.importing.copy_text import encode_lines, field
from exdbsql.shell.importing.loading.loader import load
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.postgresql.parameters import split_password
from exdbsql.shell.importing.sources import detect_format
from exdbsql.shell.importing.steps import Name, Plan, Table
from exdbsql.shell.importing.tolerance import Tolerance

HEAD, END = "--\n-- PostgreSQL database dump\n", "\n-- PostgreSQL database dump complete\n"
TABLE = "CREATE TABLE t (id serial PRIMARY KEY, n integer NOT NULL);\n"
ROWS = "COPY t (id, n) FROM stdin;\n1\t10\n2\t20\n\\.\n"
CYCLE = """CREATE TABLE hen (id serial PRIMARY KEY, egg integer);
CREATE TABLE "Egg" ("henId" integer REFERENCES hen, id integer PRIMARY KEY);
ALTER TABLE hen ADD FOREIGN KEY (egg) REFERENCES "Egg";"""
TRIGGER = """CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.n = 0; RETURN NEW; END$$;
CREATE TRIGGER zero BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f();"""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def command(*arguments, code=0, stdin=None):
    result = CliRunner().invoke(main, ["import", *arguments], input=stdin, catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def run(script, *options, code=0):
    Path("d.sql").write_text(HEAD + script + END, encoding="utf-8")
    return command("d.sql", "db", *options, code=code)


def query(*statements):
    with closing(exdbsql.connect("./db")) as connection:
        connection.autocommit = True
        return [list(connection.session.execute(sql).rows or ()) for sql in statements][-1]


def test_replace_brings_back_every_kind_of_object():
    script = f"""CREATE SCHEMA s; CREATE TYPE s.e AS ENUM ('a'); CREATE TABLE s.u (e s.e); {TABLE}{ROWS}{TRIGGER}
        CREATE FUNCTION g(a int[] DEFAULT ARRAY[1, 2]) RETURNS SETOF t LANGUAGE sql AS 'SELECT * FROM t';
        CREATE VIEW v AS SELECT * FROM g(); INSERT INTO s.u VALUES ('a'); SELECT pg_catalog.setval('t_id_seq', 7, true);
        SELECT lo_create('9'); BEGIN; SELECT lo_open('9', 131072); SELECT lowrite(0, 'ab'); SELECT lo_close(0); COMMIT;"""
    assert "Imported 3 rows into 2 tables" in run(script, "--strict")
    assert "--replace" in run(script, code=1)
    run(script.replace("\t20", "\t30"), "--replace", "--strict")
    assert query("SELECT sum(n), nextval('t_id_seq'), lo_get(9) FROM v") == [(40, 8, b"ab")]


@pytest.mark.parametrize(("row", "column"), [("2\tx", "n"), ("1\t5", "id"), ("2\t\\N", "n")])
def test_a_bad_row_is_located_and_the_old_table_stays(row, column):
    run(TABLE + ROWS)
    output = run(TABLE + "COMMIT;" + ROWS.replace("2\t20", row), "--replace", code=1)
    assert f"d.sql, line 6, column {column}: " in output
    assert query("SELECT sum(n) FROM t") == [(30,)]


def test_an_interrupt_imports_nothing(monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(Target, "count", interrupt)
    assert "nothing was imported" in run(TABLE + ROWS, code=130)
    assert query("SELECT to_regclass('t')") == [(None,)]


@pytest.mark.parametrize(
    "setup",
    [
        TABLE + "CREATE VIEW mine AS SELECT * FROM t;",
        TABLE + "CREATE TABLE mine (id integer REFERENCES t);",
        "CREATE TABLE t (id integer) PARTITION BY LIST (id); CREATE TABLE mine PARTITION OF t DEFAULT;",
    ],
)
def test_replace_does_not_cascade(setup):
    run(setup)
    assert "mine" in run(TABLE, "--replace", code=1)


def test_replace_lists_the_grants_that_it_loses():
    grant = "GRANT SELECT ON t TO PUBLIC;"
    run(TABLE + grant)
    run(TABLE + grant, "--replace", "--strict")
    assert "public.t: has lost its former grants" in run(TABLE, "--replace", "--accept=privileges")


@pytest.mark.parametrize(("kind", "name"), [("LOCAL", "t"), ("DISTRIBUTED", 's."T t"')])
def test_replace_refuses_a_table_with_the_rows_of_other_nodes(kind, name):
    query("CREATE SCHEMA s", f"CREATE {kind} TABLE {name} (id integer PRIMARY KEY)")
    assert "the rows of every node" in run(f"CREATE TABLE {name} (id integer);", "--replace", code=1)


def test_a_dump_changes_no_other_table_and_no_file():
    run(TABLE + ROWS)
    output = run(
        """DROP TABLE t; ALTER TABLE t DROP n;\n\\! touch out
        CREATE FUNCTION w() RETURNS int LANGUAGE plpgsql AS $$BEGIN COPY t TO 'out'; RETURN 1; END$$;
        CREATE MATERIALIZED VIEW m AS SELECT w();""",
        "--accept=statements,rules,definitions",
    )
    assert all(part in output for part in ("\\! touch out", "materialized view m"))
    assert "does not create the table t" in run("DELETE FROM t;", code=1)
    assert "only COPY ... FROM stdin" in run("COPY t TO 'out';", code=1)
    assert "--data-only" in run("INSERT INTO t VALUES (3, 3);", code=1)
    assert query("SELECT sum(n) FROM t") == [(30,)]
    assert not Path("out").exists()


def test_refused_definitions_are_listed_and_open_no_table():
    query("CREATE ROLE reader")
    script = f"""{TABLE}{ROWS}ALTER TABLE t ADD CHECK (n < 15); GRANT SELECT ON t TO reader;
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY a ON t USING (true);
        CREATE POLICY b ON t AS RESTRICTIVE USING (missing());"""
    run(script, code=1)
    output = run(script, "--accept=rules")
    assert "NOT VALID" in output
    assert "hides all rows" in output
    assert query("SET ROLE reader", "SELECT * FROM t") == []
    run(TABLE + ROWS + "GRANT SELECT ON t TO reader;", "--replace", "--accept=rules")
    assert query("SET ROLE reader", "SELECT * FROM t") == []


def test_data_only_loads_a_cycle_and_checks_it():
    run(CYCLE)
    rows = "COPY egg (id, henid) FROM stdin;\n1\t5\n\\.\nCOPY hen (id, egg) FROM stdin;\n5\t1\n\\.\n"
    for orphan in (rows.replace("1\t5", "1\t6"), rows.replace("5\t1", "5\t2")):
        assert "foreign key" in run(orphan, "--data-only", code=1)
    run(rows, "--data-only")
    assert "--append" in run(rows, "--data-only", code=1)
    run(rows.replace("5", "3"), "--data-only", "--replace")
    assert query("""SELECT "henId", nextval('hen_id_seq') FROM "Egg" """) == [(3, 6)]
    assert query("SELECT conname FROM pg_constraint WHERE condeferrable OR NOT convalidated") == []


def test_triggers_fire_only_for_appended_rows():
    run(TABLE + TRIGGER)
    assert "did not fire" in run(ROWS, "--data-only")
    run("INSERT INTO t (n) VALUES (30);", "--append")
    assert query("SELECT * FROM t ORDER BY id") == [(1, 10), (2, 20), (3, 0)]


def test_a_dry_run_prints_a_script_and_creates_nothing():
    script = run(TABLE + ROWS + "VACUUM;", "--dry-run")
    assert "--   VACUUM" in script
    assert not Path("db").exists()
    assert "0 rows into 1 table" in run(script, "--strict")


def test_a_compressed_pipe():
    packed = gzip.compress((HEAD + TABLE + ROWS + END).encode())
    assert "cannot decompress" in command("-", "db", stdin=packed[:-9], code=1)
    assert "standard input is incomplete" in command("-", "db", stdin=HEAD + TABLE + ROWS, code=1)
    assert "2 rows" in command("-", "db", stdin=packed)


def test_an_option_of_another_format_is_refused():
    assert "--delimiter does not apply" in run(TABLE, "--delimiter", ";", code=1)


def test_text_is_unchanged_and_the_count_is_compared():
    rows = [("\ufeffa",), ("\\.",), ("\\N",), ("",), (None,), ("\t\r\né",)]
    lines = [field(value) for (value,) in rows]
    table = Table(Name(None, "t"), "CREATE TABLE t (a text)", ["a"], lambda _: encode_lines(lines), str, row_count=7)
    with closing(exdbsql.connect()) as connection:
        with pytest.raises(exdbsql.DataError, match="7 rows for t, but the table gained 6"):
            load(connection, Plan(tables=[table]), Tolerance())
        assert connection.execute("SELECT a FROM t").fetchall() == rows


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("PRAGMA foreign_keys=OFF;\nINSERT INTO t VALUES ('AUTO_INCREMENT');", "sqlite"),
        ("/*M!999999\\- enable the sandbox mode */\n", "mysql"),
        ("CREATE TABLE `t` (a int) ENGINE=InnoDB;", "mysql"),
        (HEAD + "\\restrict a\n", "postgresql"),
        ("drop table a;\ncreate table a (\n  id  serial primary key, t text);", "postgresql"),
        ("SET search_path TO a;\nCREATE TABLE t (a text DEFAULT 'AUTO_INCREMENT');", "postgresql"),
        ("BEGIN TRANSACTION;\nCREATE TYPE e AS ENUM ('a');", "postgresql"),
        ("CREATE TABLE t (a text);\nCOPY t FROM stdin;\nAUTO_INCREMENT\n\\.\n", "postgresql"),
        ("CREATE TABLE t (a int(11)); -- a::text\nINSERT INTO t VALUES ('it\\'s $$', 'a::b');", "mysql"),
        ("create table t (a enum('x'));", "mysql"),
        ("CREATE TABLE `t` (a int);", "mysql"),
        ("CREATE TABLE `t` (a integer primary key autoincrement);", "sqlite"),
        ("BEGIN TRANSACTION;\nCREATE TABLE `t` (a int(11), b uuid);", "sqlite"),
        ("BEGIN TRANSACTION;\nCREATE TABLE t (a INTEGER AUTO_INCREMENT);", "sqlite"),
        ("# it's mine\nCREATE TABLE t (a int);\nDELIMITER $$\nCREATE PROCEDURE p() BEGIN END$$", "mysql"),
        ("begin,set\n1,AUTO_INCREMENT\n", "csv"),
    ],
)
def test_detection(text, expected):
    Path("source").write_text(text, encoding="utf-8")
    assert detect_format(Path("source")) == expected


@pytest.mark.parametrize(
    ("url", "address", "password"),
    [
        ("u:a%2F?b@h:1/d", "u@h:1/d", "a/?b"),
        ("u@h/d?password=a+b&sslmode=require", "u@h/d?sslmode=require", "a+b"),
        ("h:1/d?user=a@b", "h:1/d?user=a@b", ""),
    ],
)
def test_the_password_leaves_the_url(url, address, password):
    assert split_password(f"postgresql://{url}") == (f"postgresql://{address}", password)


@pytest.mark.skipif(os.name != "posix", reason="needs a shell script")
def test_pg_dump_is_missing_or_fails_midway(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    url = f"postgresql://u:secret@/d?host={tmp_path}"
    assert "pg_dump is not in PATH" in command(url, "db", code=1)
    script = f'#!/bin/sh\necho "{TABLE}COPY t FROM stdin;"; echo "version mismatch ${{#PGPASSWORD}} $*" >&2; exit 1'
    Path("pg_dump").write_text(script, encoding="utf-8")
    Path("pg_dump").chmod(0o700)
    output = command(url, "db", code=1)
    assert "version mismatch 6" in output
    assert f"keepalives_count=3&host={tmp_path}" in output
    assert "secret" not in output
    assert not Path("db").exists()


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("pg_dump"), reason="needs pg_dump")
def test_through_a_server_and_pg_dump(exdbsql_url):
    command("-", exdbsql_url, stdin=HEAD + TABLE + ROWS + TRIGGER + END)
    command(exdbsql_url, "db", "--strict")
    assert query("SELECT sum(n) FROM t") == [(30,)]


@pytest.mark.parametrize("error", [None, exdbsql.DataError("damaged"), OSError("unreadable"), KeyboardInterrupt()])
def test_a_source_is_read_while_the_server_works(exdbsql_url, error):
    def read(_types):
        yield from encode_lines(f"{n}\t" + "x" * 50_000 * n for n in range(5))
        if error:
            raise error

    plan = Plan(tables=[Table(Name(None, "t"), "CREATE TABLE t (n integer, s text)", ["n", "s"], read, str)])
    with closing(exdbsql.connect(exdbsql_url)) as connection:
        if error:
            with pytest.raises(type(error)) as caught:
                load(connection, plan, Tolerance())
            assert caught.value is error
            connection.rollback()
            assert connection.execute("SELECT to_regclass('t')").fetchall() == [(None,)]
        else:
            load(connection, plan, Tolerance())
            assert connection.execute("SELECT count(*) FROM t WHERE length(s) = 50000 * n").fetchall() == [(5,)]


def test_a_file_without_a_header_is_appended_by_position():
    run(TABLE + ROWS)
    command("-", "db", "--append", "--table", "t", "--no-header", stdin="7,70\n")
    assert query("SELECT n, nextval('t_id_seq') FROM t WHERE id = 7") == [(70, 8)]


def test_the_target_computes_its_generated_columns():
    query("CREATE TABLE t (a integer, g integer GENERATED ALWAYS AS (a * 2) STORED, b text)")
    Path("t.csv").write_text('a,g,b\n1,9,"x\ty"\n2,4,\n')
    assert 'column "g": the target computes it' in command("t.csv", "db", "--append", "--accept=values")
    assert query("SELECT * FROM t") == [(1, 2, "x\ty"), (2, 4, None)]
    Path("t.csv").write_text("g\n1\n")
    assert "only generated columns" in command("t.csv", "db", "--append", code=1)


@pytest.mark.parametrize(
    ("head", "end", "is_guessed"),
    [
        ("SET standard_conforming_strings = off;\nSET escape_string_warning = off;", END, False),
        ("SET client_encoding = 'UNICODE';\nSET check_function_bodies = false;", END, True),
        ("-- TOC entry 2 (OID 17)", "", True),
    ],
)
def test_dumps_of_old_versions(head, end, is_guessed):
    script = r"""
CREATE PROCEDURAL LANGUAGE plpgsql;
CREATE TABLE t (id serial, "it's" text DEFAULT 'd\\') WITHOUT OIDS; -- it's
\connect - someone
INSERT INTO t VALUES (1, 'a\'; \\\101'), (2, 'b;
\\c\'
'), (3, $x$
'\n$x$), (4, E'\\');
COPY "t" FROM stdin;
5	'\\
\.
SELECT setval ('"t_id_seq"', 9, 'f');
"""
    Path("d.sql").write_text(HEAD + head + script + end, encoding="utf-8")
    assert (
        "backslashes start escapes" in command("d.sql", "db", "--accept=owners" + ",guesses" * is_guessed)
    ) == is_guessed
    found = query("INSERT INTO t DEFAULT VALUES", "TABLE t")
    assert dict(found) == {1: "a'; \\A", 2: "b;\n\\c'\n", 3: "\n'\\n", 4: "\\", 5: "'\\", 9: "d\\"}


@pytest.mark.slow
@pytest.mark.skipif(not (os.environ.get("EXDBSQL_POSTGRESQL") and shutil.which("pg_dump")), reason="needs PostgreSQL")
@pytest.mark.parametrize("standard", ["on", "off"])
@pytest.mark.parametrize("flag", ["--no-owner", "--inserts", "--format=custom"])
def test_random_rows_survive_pg_dump(standard, flag):
    rng, server, table = random.Random(flag), os.environ["EXDBSQL_POSTGRESQL"], f"round_trip_{os.getpid()}"
    pieces = [*"an'\"\\\n\r\t;é😀", "$$", "--", "/*", "\n\\.\n", "\\N"]
    rows = [(n, "".join(rng.choices(pieces, k=n % 12)), rng.randbytes(n % 5), rng.random()) for n in range(200)]
    environment = os.environ | {"PGOPTIONS": f"-c standard_conforming_strings={standard} -c bytea_output=escape"}
    with psycopg.connect(server) as source:
        source.execute(f"CREATE TABLE {table} (n int, t text, b bytea, f float8)")
        source.cursor().executemany(f"INSERT INTO {table} VALUES (%s, %s, %s, %s)", rows)
        source.commit()
        dump = subprocess.run(["pg_dump", flag, "-t", table, "-f", "d", server], env=environment, check=False)
        source.execute(f"DROP TABLE {table}")
    dump.check_returncode()
    command("d", "db")
    assert query(f"SELECT * FROM {table} ORDER BY n") == rows


def test_views_are_refreshed_in_order():
    script = f"""{TABLE}CREATE MATERIALIZED VIEW z AS SELECT sum(n) FROM t WITH NO DATA;
        CREATE MATERIALIZED VIEW "A" AS TABLE z WITH NO DATA; CREATE MATERIALIZED VIEW empty AS TABLE t WITH NO DATA;
        {ROWS}REFRESH MATERIALIZED VIEW z; REFRESH MATERIALIZED VIEW public."A";"""
    run(script, "--strict")
    assert query('TABLE "A"') == [(30,)]
    run(script.replace("\t20", "\t30") + "REFRESH MATERIALIZED VIEW absent;", "--data-only", "--replace", "--strict")
    assert query('TABLE "A"') == [(40,)]
    assert query("SELECT matviewname FROM pg_matviews WHERE NOT ispopulated") == [("empty",)]


def test_a_refresh_uses_the_zone_of_the_target(exdbsql_url):
    view = "CREATE MATERIALIZED VIEW m AS SELECT to_char(to_timestamp(0), 'HH24') WITH NO DATA;"
    later = "CREATE TABLE later AS SELECT current_setting('TimeZone');"
    with psycopg.connect(exdbsql_url, autocommit=True) as target:
        target.execute(f"""ALTER DATABASE "{target.info.dbname}" SET timezone = 'Asia/Tokyo'""")
        command("-", exdbsql_url, stdin=f"{HEAD}{TABLE}{view}REFRESH MATERIALIZED VIEW m;{later}{END}")
        assert target.execute("SELECT * FROM m, later").fetchall() == [("09", "UTC")]


@pytest.mark.slow
@pytest.mark.skipif(not (os.environ.get("EXDBSQL_POSTGRESQL") and shutil.which("pg_dump")), reason="needs PostgreSQL")
def test_the_settings_of_the_source_database_are_reported():
    server, name = os.environ["EXDBSQL_POSTGRESQL"], f"settings {os.getpid()}"
    url = "postgresql://?" + urlencode(psycopg.conninfo.conninfo_to_dict(server, dbname=name), quote_via=quote)
    with psycopg.connect(server, autocommit=True) as admin:
        admin.execute(f'CREATE DATABASE "{name}"')
        try:
            admin.execute(f"""COMMENT ON DATABASE "{name}" IS 'shop'""")
            command(url, "db", "--strict")
            with psycopg.connect(url) as source:
                source.execute(f"""{TABLE}ALTER DATABASE "{name}" SET timezone = 'Asia/Tokyo'""")
                source.execute(f'REVOKE ALL ON DATABASE "{name}" FROM PUBLIC')
            subprocess.run(["pg_dump", "--format=custom", "-f", "d", url], check=True)
            for output in (command(url, "db", code=1), command("d", "db", "--accept=definitions,privileges")):
                assert f'ALTER DATABASE "{name}" SET "TimeZone"' in output
                assert "FROM PUBLIC: an import changes only the contents" in output
        finally:
            admin.execute(f'DROP DATABASE "{name}"')


def test_a_script_can_change_the_privileges_on_its_database():
    run(f"{TABLE}REVOKE ALL ON DATABASE db FROM PUBLIC;", "--strict")
    assert query("SELECT has_database_privilege('public', 'db', 'CONNECT')") == [(False,)]
