"""Dumps and application scripts as start-up schemas of a single database."""

import pytest

import exdbsql as exdb
from exdbsql import api
from exdbsql.engine.durability.storage import Storage

SCRIPT = """\\restrict abc
SET statement_timeout = 0;
SET client_encoding = 'UTF8';
CREATE DATABASE shop;
\\connect shop
BEGIN;
DROP TABLE IF EXISTS cup;
CREATE TYPE size AS ENUM ('small', 'large');
CREATE TABLE cup (id serial, old int, name text, size size DEFAULT 'small');
CREATE TABLE note (words text);
INSERT INTO cup (name) VALUES ('café'), ('gone');
COMMIT;
COPY public.cup (id, name, size) FROM stdin;
7\tit's; -- /* data\tlarge
8\t\\N\tsmall
\\.
SELECT pg_catalog.setval('cup_id_seq', 20);
ALTER TABLE cup DROP COLUMN old, ADD PRIMARY KEY (id);
UPDATE cup SET name = 'mug' WHERE name IS NULL;
DELETE FROM cup WHERE name = 'gone';
BEGIN; DELETE FROM cup; ROLLBACK;
INSERT INTO note VALUES ('a'), ('a');
\\unrestrict abc
"""
CUPS = [(1, "café", "small"), (8, "mug", "small"), (7, "it's; -- /* data", "large")]
READ_CUPS = "SELECT * FROM cup ORDER BY size, id"


@pytest.fixture(autouse=True)
def runtime(monkeypatch):
    monkeypatch.setattr(api, "_runtime", None)
    exdb.init_runtime(is_disk=True, is_debug=True)


def run(schema, *statements, **options):
    """Open a database and return the rows of the last statement."""
    with exdb.open_database("shop", exdb.load_dictionary(schema), **options) as database:
        session = database.open_session()
        session.autocommit = True
        return [session.execute(sql).rows for sql in statements][-1]


@pytest.mark.sampled
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin1"])
def test_statements_run_in_file_order(tmp_path, encoding, newline):
    path = tmp_path / "dump.sql"
    path.write_text(SCRIPT.replace("UTF8", "LATIN1") if encoding == "latin1" else SCRIPT, encoding, newline=newline)
    assert run(path, READ_CUPS) == CUPS


@pytest.mark.parametrize(
    ("start", "value"),
    [
        ("SET", "Ã©"),
        ("SET\n   ", "Ã©"),
        ("-- a\n\\restrict b\n/* c */ SET lock_timeout = 0; SET", "Ã©"),
        ("CREATE ROLE r;\nALTER ROLE r\n  SET", "é"),
        ("/*\nSET client_encoding = 'LATIN1'; */ -- SET", "é"),
        ("\ufeffSET", "é"),
        ("\ufeff\nSET", "é"),
        ("-- SET", "é"),
    ],
)
def test_a_declared_encoding_applies_unless_the_file_has_a_mark(tmp_path, start, value):
    path = tmp_path / "dump.sql"
    path.write_bytes(f"{start} client_encoding = 'LATIN1';\nCREATE TABLE t AS SELECT 'é' AS a;".encode())
    assert run(path, "TABLE t") == [(value,)]


def test_sequences_and_row_ids_continue_after_the_seed_rows():
    assert run(SCRIPT, "INSERT INTO cup DEFAULT VALUES RETURNING id") == [(21,)]
    assert run(SCRIPT, "INSERT INTO note VALUES ('b')", "SELECT count(*) FROM note") == [(3,)]


@pytest.mark.parametrize("prefix", ["", "SET statement_timeout = 0;"])
def test_a_sequence_may_be_restarted(prefix):
    schema = f"{prefix} CREATE TABLE t (id serial); ALTER SEQUENCE t_id_seq RESTART WITH 100;"
    assert run(schema, "INSERT INTO t DEFAULT VALUES RETURNING id") == [(100,)]


def test_dates_in_plain_ddl_do_not_depend_on_the_style_of_a_later_session():
    schema = "CREATE TABLE t (d date DEFAULT '1/2/2020' CHECK (d > '12/31/2019'), words text DEFAULT '1/2/2020')"
    insert = "INSERT INTO t DEFAULT VALUES RETURNING d::text, words"
    assert run(schema, "SET DateStyle = 'ISO, DMY'", insert) == [("2020-01-02", "1/2/2020")]


def test_carriage_returns_in_values_are_kept(tmp_path):
    path = tmp_path / "dump.sql"
    path.write_bytes(b"CREATE TABLE t (a text);\nINSERT INTO t VALUES ('a\r\nb\rc');")
    assert run(path, "SELECT a FROM t") == [("a\r\nb\rc",)]


def test_create_table_as_needs_no_other_statement():
    assert run("CREATE TABLE t AS SELECT 5 AS a", "SELECT a FROM t") == [(5,)]


def test_all_kinds_of_tables_are_seeded_without_a_cluster():
    schema = """CREATE LOCAL TABLE l (a int); CREATE DISTRIBUTED TABLE d (b int PRIMARY KEY);
        INSERT INTO l VALUES (1); INSERT INTO d VALUES (2)"""
    assert run(schema, "SELECT * FROM l, d") == [(1, 2)]


def test_a_durable_database_is_seeded_once(tmp_path):
    durable = {"is_disk": True, "state_dir": tmp_path}
    run(SCRIPT, "DELETE FROM note", **durable)
    assert run(SCRIPT, READ_CUPS, **durable) == CUPS
    assert run(SCRIPT, "SELECT count(*), nextval('cup_id_seq') FROM note", **durable) == [(0, 21)]


def test_an_interrupted_creation_is_repeated(tmp_path, monkeypatch):
    def interrupted(storage):
        storage._content()
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(Storage, "write_checkpoint", interrupted)
        with pytest.raises(KeyboardInterrupt):
            run(SCRIPT, is_disk=True, state_dir=tmp_path)
    assert run(SCRIPT, READ_CUPS, is_disk=True, state_dir=tmp_path) == CUPS


def test_seed_rows_count_against_the_memory_limit():
    with pytest.raises(exdb.OperationalError) as caught:
        run("CREATE TABLE t AS SELECT repeat('x', 50000) AS a", db_segment_size=10_000)
    assert caught.value.sqlstate == "53200"


@pytest.mark.parametrize("name", ["schema (1).sql", "UPPER.SQL", "a;b.sql", "schema.ddl"])
def test_a_file_name_may_be_a_string(tmp_path, name):
    (tmp_path / name).write_text("BEGIN;\nCREATE TABLE cup (id int);\nCOMMIT;\n")
    assert list(exdb.load_dictionary(str(tmp_path / name)).tables) == ["cup"]


@pytest.mark.parametrize(
    ("text", "line", "words"),
    [
        ("INSERT INTO t VALUES (1);\nINSERT INTO t VALUES (1);", 3, "duplicate key"),
        ("UPDATE t\nSET a =\n  nothing_here;", 4, "does not exist"),
        ("COPY t FROM stdin;\n1\nx\n3\n\\.\n", 4, "invalid input"),
        ("COPY t FROM stdin;\n1\n\\.\nSELECT 1/0;", 5, "division by zero"),
        ("COPY t FROM stdin;\n1\n", 2, "truncated"),
        ("COPY t FROM stdin; SELECT 1;\n\\.", 2, "last statement on its line"),
        ("BEGIN;\nINSERT INTO t VALUES (1);", 2, "without committing"),
        ("SELECT 1;\nINSERT INTO t VALUES ('1", 3, "unterminated"),
        ("\\i other.sql", 2, "command \\i is not supported"),
        ("\\connect other", 2, "one database"),
    ],
)
def test_errors_name_file_and_line(tmp_path, text, line, words):
    path = tmp_path / "schema.sql"
    path.write_text(f"CREATE TABLE t (a int PRIMARY KEY);\n{text}")
    with pytest.raises(exdb.DatabaseError) as caught:
        run(path)
    assert str(caught.value).startswith(f"{path}:{line}:")
    assert words in str(caught.value)
