"""Dumps of SQLite."""

import shutil
import subprocess

import pytest

import exdbsql
from exdbsql.shell.importing.sqlite import dump

SCRIPT = """
CREATE TABLE "a;b" (id INTEGER PRIMARY KEY AUTOINCREMENT, /* ; ' */ s TEXT, r REAL, b BLOB); -- ; "
INSERT INTO "a;b" VALUES (1, 'ä'';
--' || char(13, 10), 0.1 + 0.2, x'00'), (5, '', 1, NULL); DELETE FROM "a;b" WHERE id = 5;
CREATE VIRTUAL TABLE words USING fts5(body);
INSERT INTO words VALUES ('x');
CREATE TRIGGER log AFTER INSERT ON "a;b" BEGIN SELECT 1; SELECT 2; END;
ANALYZE;
"""


def check(migration, data):
    assert list(migration.dump(data)) == ['virtual table "words"', 'trigger "log"']
    assert migration.rows('TABLE "a;b"') == [(1, "ä';\n--\r\n", 0.1 + 0.2, b"\0")]
    assert migration.rows('INSERT INTO "a;b" DEFAULT VALUES RETURNING id') == [(6,)]
    assert migration.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == [("a;b",)]


@pytest.mark.skipif(not shutil.which("sqlite3"), reason="needs the sqlite3 program")
def test_a_dump_of_the_sqlite3_program(migration):
    migration.source.executescript(SCRIPT)
    check(migration, subprocess.check_output(["sqlite3", migration.path, ".dump"]))


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_statements_span_blocks(migration, monkeypatch, encoding, newline):
    monkeypatch.setattr(dump, "BLOCK_CHARACTERS", 1)
    check(migration, SCRIPT.replace("\n", newline).encode(encoding))


def test_consecutive_inserts_keep_text_that_looks_like_one(migration):
    values = ["a", "b;", "c);\nINSERT INTO t VALUES(", "d", "e"]
    migration.dump("CREATE TABLE t (v);" + "".join(f"\nINSERT INTO t VALUES('{value}');" for value in values))
    assert migration.rows("TABLE t") == [(value,) for value in values]


def test_escapes_and_another_encoding(migration):
    script = b"CREATE TABLE t (a, b);\nINSERT INTO t VALUES (unistr('a\\u000a\\\\u0041'),\n'\xe4''');"
    with pytest.raises(exdbsql.DataError, match="line 3: invalid byte 0xe4") as caught:
        migration.dump(script)
    assert "--encoding cp1252" in caught.value.hint
    with pytest.raises(exdbsql.DataError, match="line 1 or later: .*truncated"):
        migration.dump(SCRIPT.encode("utf-16")[:-1])
    migration.dump(script, encoding="cp1252")
    assert migration.rows("TABLE t") == [("a\n\\u0041", "ä'")]


@pytest.mark.parametrize(
    ("ending", "message"),
    [
        ("BEGIN; INSERT INTO t VALUES (1);", "ends before its COMMIT"),
        ("INSERT INTO t VALUES ('a;", "line 2: .* ends inside a statement"),
        ("BEGIN; ROLLBACK; -- due to errors", "line 2: the dump is incomplete"),
        ("\nINSERT INTO u VALUES (1);", "line 3: no such table: u"),
        ("INSERT INTO t VALUES(1);\nINSERT INTO t VALUES(1,2);", "line 3: .* 2 values"),
        ("ATTACH '{other}' AS other;", "cannot open files"),
        ("VACUUM INTO '{other}';", "cannot open files"),
        ("SELECT load_extension('{other}');", "cannot open files"),
        (".output {other}\nSELECT 1;", "only SQL is imported"),
    ],
)
def test_a_bad_dump_is_refused(migration, tmp_path, ending, message):
    other = tmp_path / "other"
    with pytest.raises(exdbsql.DataError, match=message):
        migration.dump("CREATE TABLE t (v);\n" + ending.format(other=other))
    assert not other.exists()


def test_statements_take_effect_in_their_order(migration):
    migration.dump("""
        PRAGMA case_sensitive_like = ON; CREATE TABLE t (id INTEGER PRIMARY KEY, s TEXT DEFAULT 'old', k INT);
        INSERT INTO t (id) VALUES (1); ALTER TABLE t DROP k; ALTER TABLE t RENAME s TO was;
        ALTER TABLE t ADD s TEXT DEFAULT 'new'; INSERT INTO t VALUES (2, 'OLD', 'x'), (3, 'gone', '');
        UPDATE t SET id = 4 WHERE was LIKE 'O%'; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; RELEASE s;
        DELETE FROM t WHERE id = 3;
    """)
    assert migration.rows("SELECT id, was, s FROM t ORDER BY id") == [(1, "old", "new"), (4, "OLD", "x")]
