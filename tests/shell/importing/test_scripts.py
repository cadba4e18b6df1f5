"""Scripts that people write: their settings, the options of COPY, and the order of their text."""

from contextlib import closing

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main

TABLE = "CREATE TABLE t (id serial, name text);\n"
ROW = "FROM stdin;\n1\ta\n\\.\n"
WORDS = "INSERT INTO t (name) VALUES ('Zebra'), ('apple'), ('ärger');\n"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(script, *options, code=0):
    result = CliRunner().invoke(main, ["import", "-", "./db", *options], input=script, catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output


def query(sql):
    with closing(exdbsql.connect("./db")) as connection:
        return connection.execute(sql).fetchall()


@pytest.mark.parametrize(
    ("script", "table"),
    [
        (f"{TABLE}SET search_path = public, pg_catalog;\nCOPY t {ROW}", "public.t"),
        (f"{TABLE}SET search_path = '';\nCOPY public.t {ROW}", "public.t"),
        (f"CREATE TABLE public.t (id int, name text);\nCOPY t {ROW}", "public.t"),
        (f"CREATE SCHEMA s; {TABLE}SET search_path TO s, public;\nCOPY t {ROW}", "public.t"),
        (f"CREATE SCHEMA s; {TABLE}SET SCHEMA 's'; {TABLE}COPY t {ROW}RESET search_path;", "s.t"),
        (f'CREATE SCHEMA s; SET SESSION search_path = "$user", s; {TABLE}RESET ALL;\nCOPY s.t {ROW}', "s.t"),
        (f"SET search_path = absent, public; {TABLE}COPY t {ROW}", "public.t"),
        (f"CREATE SCHEMA s; BEGIN; SET LOCAL search_path = s; COMMIT; {TABLE}COPY t {ROW}", "public.t"),
        (f"CREATE SCHEMA s; SET LOCAL search_path = s; {TABLE}COPY t {ROW}", "public.t"),
        (f"CREATE SCHEMA s; SELECT set_config('search_path', 'S, public', false); {TABLE}COPY s.t {ROW}", "s.t"),
        (f"{TABLE}SET search_path = public; INSERT INTO t VALUES (1, 'a'); ALTER TABLE t ADD UNIQUE (id);", "t"),
        (f"CREATE TABLE u (); DROP TABLE IF EXISTS t; {TABLE}\\copy t from stdin csv\n1,a\n\\.\n", "t"),
    ],
)
def test_names_follow_the_search_path(script, table):
    run(script, "--strict")
    assert query(f"TABLE {table}") == [(1, "a")]


@pytest.mark.parametrize("name", ["local.tenant", "session.tenant"])
def test_a_setting_whose_name_begins_like_a_scope(name):
    insert = f"INSERT INTO t (name) VALUES (current_setting('{name}', true));"
    run(f"{TABLE}SET {name} = 'a'; {insert} RESET ALL; {insert}", "--strict")
    assert query("SELECT coalesce(name, '') FROM t ORDER BY id") == [("a",), ("",)]


def test_a_sequence_is_set_where_the_script_does_it():
    run(f"{TABLE}SELECT setval('t_id_seq', 7); INSERT INTO t (name) VALUES ('a'); SET search_path = '';", "--strict")
    assert query("SELECT id, nextval('t_id_seq') FROM t") == [(8, 9)]


@pytest.mark.parametrize(
    ("options", "data", "rows"),
    [
        ("WITH DELIMITER '|' NULL AS '-'", b"1|a\\|b\n2|-\n", [(1, "a|b"), (2, None)]),
        ("USING DELIMITERS ','", b"1,a\r\n", [(1, "a")]),
        ("(FORMAT csv, HEADER match)", b'id,name\r\n1,"a\r\n;b"\r\n2,\r\n', [(1, "a\r\n;b"), (2, None)]),
        ("CSV QUOTE '|' ESCAPE '\\' FORCE NOT NULL name", b"1,|a\\||\n2,\n", [(1, "a|"), (2, "")]),
        ("(ENCODING 'LATIN1', DELIMITER ';') WHERE id > 1", b"1;a\n2;\xe9\n", [(2, "é")]),
    ],
)
def test_options_of_copy(options, data, rows):
    script = f"{TABLE}COPY t FROM STDIN {options};\n".encode() + data + "\\.\nCOMMENT ON TABLE t IS 'é';".encode()
    assert f"Imported {len(rows)} row" in run(script, "--strict")
    run(script, "--append")
    assert query("TABLE t") == rows * 2 and query("SELECT obj_description('t'::regclass)") == [("é",)]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (f"{TABLE}COPY t FROM stdin CSV HEADER;\nid,name\n1,a\nx,b\n\\.\n", "line 5, column id"),
        (f"{TABLE}COPY t FROM stdin (COLOUR red);\n\\.\n", 'line 2: option "colour" not recognized'),
        (f"{TABLE}COPY t FROM PROGRAM 'true';", "only COPY ... FROM stdin"),
        ("CREATE TABLE t (id int);", "--format"),
        ("CREATE TABLE t (id int AUTO_INCREMENT DEFAULT 1::int);", "--format"),
    ],
)
def test_errors_name_their_cause(script, message):
    assert message in run(script, code=1)


def order():
    return " ".join(name for (name,) in query("SELECT name FROM t ORDER BY name"))


@pytest.mark.parametrize(
    ("script", "locale", "expected"),
    [
        (TABLE, "source", "apple ärger Zebra"),
        (TABLE, "sv_SE", "apple Zebra ärger"),
        ("CREATE DOMAIN d AS varchar(9) NOT NULL; CREATE TABLE t (name d);", "source", "apple ärger Zebra"),
        ("CREATE TABLE t (id serial); ALTER TABLE t ADD name character varying;", "de", "apple ärger Zebra"),
    ],
)
def test_the_order_of_text(script, locale, expected):
    assert '"Zebra" precedes "apple"' in run(script + WORDS)
    assert order() == "Zebra apple ärger"
    output = run(script + WORDS, "--replace", "--collation", locale)
    assert "not ranges or ORDER BY" in output and "Zebra" not in output
    assert "does not come from a text column sorts by code point" in output
    assert order() == expected


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (f"CREATE DATABASE d WITH LOCALE = 'sv_SE.UTF-8';\n{TABLE}", "apple Zebra ärger"),
        ("CREATE TABLE t (name varchar(9)) CHARSET=utf8mb4;", "apple ärger Zebra"),
        ("CREATE TABLE t (name text) CHARSET=latin1;", "apple Zebra ärger"),
        ("CREATE TABLE t (name text COLLATE utf8mb4_bin, b text) ENGINE=InnoDB;", "Zebra apple ärger"),
    ],
)
def test_a_source_that_names_its_order_keeps_it(script, expected):
    for options in ((), ("--replace", "--collation", "source")):
        assert "not ranges or ORDER BY" in run(script + WORDS, *options)
        assert order() == expected
    run(script + WORDS, "--replace", "--collation", "C", "--accept", "collations")
    assert order() == "Zebra apple ärger"


def test_text_outside_text_columns_keeps_code_point_order():
    script = """CREATE TABLE t (j jsonb); INSERT INTO t VALUES ('{"n": "a"}'), ('{"n": "Z"}');"""
    assert "j->>'key'" in run(script, "--collation", "source")
    assert query("SELECT min(j->>'n'), min(j->>'n' COLLATE \"und-x-icu\") FROM t") == [("Z", "a")]


def test_a_source_that_sorts_by_code_point_needs_no_remark():
    script = f"CREATE DATABASE d LC_COLLATE = 'C.UTF-8';\n{TABLE}{WORDS}"
    assert "Zebra" not in run(script)
    run(script, "--replace", "--collation", "source")
    assert order() == "Zebra apple ärger"
    assert "no-such-x-icu" in run(script, "--replace", "--collation", "no-such", code=1)
    run(script, "--append", "--collation", "de", code=2)


def test_definitions_that_need_code_point_order_keep_it():
    output = run(
        """CREATE TABLE t (name text CHECK (name > 'A'));
        CREATE TABLE p (k text, v text[], c text COLLATE "C") PARTITION BY RANGE (k);
        CREATE TABLE public.q (k text, v text[], c text COLLATE "C");
        ALTER TABLE ONLY p ATTACH PARTITION public.q DEFAULT;""",
        *("--collation", "en-US", "--accept", "collations"),
    )
    assert "table t without the collation" in output and "range partitions" in output
    sql = "SELECT table_name, column_name FROM information_schema.columns WHERE collation_name = 'en-US-x-icu'"
    assert sorted(query(sql)) == [("p", "v"), ("q", "v")]


def test_a_data_file_takes_a_locale():
    run("name,n\nZebra,1\napple,2\n", "--table", "t", "--collation", "en", "--strict")
    assert order() == "apple Zebra"
