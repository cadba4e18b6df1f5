"""Options, variables and commands that scripts written for psql use."""

import socket

import pytest
from click.testing import CliRunner

from exdbsql.shell.cli import main


def run(script, *options):
    return CliRunner().invoke(main, ["shell", "memory", *(options or ["-At"])], input=script)


@pytest.mark.parametrize(
    ("options", "output"),
    [
        (["-A"], "a|b\n1|\n(1 row)\n"),
        (["-At"], "1|\n"),
        (["-t", "--format=csv"], "1,\n"),
        (["-t", "--format=table"], " 1 | <null>\n"),
    ],
)
def test_output_options(options, output):
    assert run("SELECT 1 AS a, NULL AS b", *options).stdout == output


@pytest.mark.parametrize(
    ("script", "output"),
    [
        ("\\set z 007\nSELECT :'z', :z, $$:'z'$$, '1'::\"int4\";", "007|7|:'z'|1\n"),
        ("\\set n 'a\"; ''b'\nCREATE TABLE :\"n\" AS SELECT :'n' AS v; TABLE :\"n\";", "a\"; 'b\n"),
        ("SELECT 2 AS n, 'x' AS s \\gset p_\nSELECT :p_n + 1, :'p_s';\n\\echo is :p_s :other", "3|x\nis x :other\n"),
        ("\\set n 1\nSELECT NULL AS n \\gset\n\\echo :n", ":n\n"),
        ("VALUES ('SELECT 1', NULL), ('SELECT 2', 'SELECT 3') \\gexec", "1\n2\n3\n"),
        ("SELECT 0; SELECT 1 + -- note\n\\echo a\n\\set n 2\n:n;", "0\na\n3\n"),
        ("SELECT 1 +\n\\echo a\n\\r\nSELECT 5", "a\n5\n"),
        ("CREATE TYPE mood AS ENUM ('sad', 'ok');\n\\dT public.m*", "public|mood|enum|sad, ok|\n"),
        ("\\df initc*", "initcap|text|text\n"),
        ("CREATE SCHEMA app;\n\\dn a*", "app|exdb\n"),
    ],
)
def test_script(script, output):
    done = run(script)
    assert (done.stdout, done.stderr) == (output, "")


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("SELECT 1 AS a WHERE false \\gset", "no rows"),
        ("VALUES (1), (2) \\gset", "more than one"),
        ("SELECT 1 \\gset", "invalid variable"),
        ("VALUES ('SELECT 1/0'), ('SELECT 2') \\gexec", "division"),
    ],
)
def test_errors(script, message):
    done = run(script)
    assert (done.exit_code, done.stdout) == (3, "")
    assert message in done.stderr


def test_variables_from_the_command_line_and_an_unknown_command():
    assert run("SELECT\n\\nope\n:'a';", "-At", "-v", "a=b=c", "-v", "ON_ERROR_STOP=0").stdout == "b=c\n"


def test_a_variable_keeps_more_digits_than_python_converts():
    digits = "7" * 5000
    assert run("SELECT :'a';", "-At", "-v", f"a={digits}").stdout == f"{digits}\n"


def test_describe_shows_the_conflict_policy():
    done = run("CREATE DISTRIBUTED TABLE t (a int) WITH (on_conflict = 'greatest(a)');\n\\d t")
    assert 'Table "t" (distributed, on conflict greatest(a))' in done.stdout
    done = run("CREATE DISTRIBUTED TABLE t (a int NOT NULL) WITH (counters = a);\n\\d t")
    assert "on conflict error, counters a)" in done.stdout


@pytest.mark.parametrize(("name", "shown"), [("public.t", "t"), ('"App".t', "App.t")])
def test_describe_has_qualified_names_and_comments(name, shown):
    comments = f"COMMENT ON TABLE {name} IS 'things'; COMMENT ON COLUMN {name}.a IS 'amount';"
    done = run(f'CREATE SCHEMA "App"; CREATE TABLE {name} (a int); {comments}\n\\d {name}')
    assert done.output == f'Table "{shown}" (replicated)\na|integer|||amount\nComment: things\n\n'


def test_notifications_follow_the_commit():
    done = run("LISTEN a; BEGIN; NOTIFY a, 'x'; COMMIT;", "--format=table")
    assert 'COMMIT\nAsynchronous notification "a" with payload "x" received' in done.stdout


def test_an_unknown_host_suggests_a_folder(monkeypatch):
    def unknown(*_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "unknown name")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    done = CliRunner().invoke(main, ["shell", "localhost"], input="")
    assert done.exit_code == 2
    assert "exdbsql shell ./localhost" in done.stderr
