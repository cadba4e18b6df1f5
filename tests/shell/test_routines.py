"""Routines and triggers in scripts, and the commands that describe them."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from exdbsql.shell.cli import main

SCHEMA = r"""
\set n 7
CREATE SCHEMA app;
CREATE FUNCTION app.hidden() RETURNS integer LANGUAGE sql RETURN 1;
CREATE FUNCTION part(a integer[], n integer DEFAULT 2) RETURNS integer[] LANGUAGE sql
BEGIN ATOMIC
    SELECT CASE WHEN $2 > 0 THEN 1 END;
    SELECT a[1 :n];
END;
CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $b$
BEGIN
    RAISE NOTICE ':n;
\q';
    RAISE 'no';
END $b$;
CREATE TABLE t (a integer);
CREATE TRIGGER first BEFORE INSERT ON t EXECUTE FUNCTION fail();
CREATE TRIGGER second AFTER DELETE ON t EXECUTE FUNCTION fail();
ALTER TABLE t DISABLE TRIGGER second;
"""


def run(script):
    return CliRunner().invoke(main, ["shell", "memory", "-At"], input=SCHEMA + script)


@pytest.mark.parametrize(
    ("script", "output"),
    [
        ("SELECT part('{1,2,3}')::text;", "{1,2}\n"),
        ("CREATE TYPE pair AS (n integer);\n\\d pair", 'Composite type "pair"\nn|integer\n'),
        (
            (
                "CREATE SEQUENCE s; CREATE FUNCTION f(a int DEFAULT app.hidden()) RETURNS int8 RETURN (SELECT nextval('s') FROM t);"
                "SELECT u.routine_name, table_name, sequence_name, r.routine_schema FROM information_schema.routine_table_usage u,"
                " information_schema.routine_sequence_usage, information_schema.routine_routine_usage r;"
            ),
            "f|t|s|app\n",
        ),
        ("\\df", "public|fail|trigger||func\npublic|part|integer[]|a integer[], n integer DEFAULT 2|func\n"),
        ("\\df+ app.*", "app|hidden|integer||func|volatile|exdb|invoker||sql|RETURN 1|\n"),
        (
            "\\sf+ app.hidden()",
            (
                "        CREATE OR REPLACE FUNCTION app.hidden()\n         RETURNS integer\n         LANGUAGE sql\n"
                "1       RETURN 1\n"
            ),
        ),
        (
            "\\d t",
            (
                'Table "t" (replicated)\na|integer||\n'
                "Triggers:\n    first BEFORE INSERT ON t FOR EACH STATEMENT EXECUTE FUNCTION fail()\n"
                "Disabled triggers:\n    second AFTER DELETE ON t FOR EACH STATEMENT EXECUTE FUNCTION fail()\n\n"
            ),
        ),
    ],
)
def test_output(script, output):
    done = run(script)
    assert (done.stdout, done.stderr) == (output, "")


@pytest.mark.slow
def test_a_dump_restores_without_firing_triggers(tmp_path):
    def shell(name, *arguments):
        done = CliRunner().invoke(main, ["shell", str(tmp_path / name), *map(str, arguments)])
        assert done.exit_code == 0, done.stderr
        return done.stdout

    shell("source", "-f", Path(__file__).parents[1] / "clients" / "routines.sql")
    dump = shell("source", "-c", "\\dump")
    (tmp_path / "dump.sql").write_text(dump, encoding="utf-8")
    shell("copy", "-c", "CREATE ROLE caller", "-f", tmp_path / "dump.sql")
    assert sorted(shell("copy", "-c", "\\dump").splitlines()) == sorted(dump.splitlines())
    for command in ("\\df+ *.*", "\\d item", "TABLE app.log", "TABLE item"):
        assert shell("copy", "-c", command) == shell("source", "-c", command)


def test_an_error_follows_its_notices_and_has_a_context():
    assert run("INSERT INTO t VALUES (1);").stderr == (
        "NOTICE: :n;\n\\q\nERROR P0001: no\nCONTEXT: PL/pgSQL function fail() line 5 at RAISE\n"
    )
