r"""``\if``, ``\!``, ``\password``, ``\sv``, ``\ev`` and ``\ef`` on a real database."""

import sys
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner
from shell_terminal import Terminal

from exdbsql.schema.credentials.passwords import derive_keys, parse_verifier, password_forms
from exdbsql.shell.cli import main
from exdbsql.shell.connection.link import Link

GOLDEN = Path(__file__).parent / "psql"


def run(script, *options):
    return CliRunner().invoke(main, ["shell", "memory", "-At", *options], input=script)


def test_conditions_give_the_output_of_psql():
    result = run((GOLDEN / "conditions.sql").read_text())
    assert (result.exit_code, result.stdout) == (0, (GOLDEN / "conditions.out").read_text())
    assert 'unrecognized value "maybe"' in result.stderr


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("\\endif", "no matching \\if"),
        ("\\if 0\n\\else\n\\elif 1", "cannot occur after \\else"),
        ("\\if 0\nSELECT 1", "without closing \\endif"),
        ("CREATE TABLE t (); \\sv t", "is not a view"),
        ("\\password", "needs a terminal"),
    ],
)
def test_mistakes_stop_a_script(script, message):
    result = run(script)
    assert result.exit_code == 3 and message in result.stderr


def test_a_system_command_sets_its_exit_code(tmp_path):
    result = run(f"SELECT 1; \\! echo >{tmp_path}/out a\\;\n\\! exit 7\n\\echo :SHELL_ERROR :SHELL_EXIT_CODE")
    assert (result.exit_code, result.stdout, (tmp_path / "out").read_text()) == (0, "1\ntrue 7\n", "a;\n")


@pytest.mark.parametrize(
    "before", ["", "SELECT 1; ", "\\if true ", "\\unrestrict other\n", "\\restrict b\n\\unrestrict b\n"]
)
def test_a_restricted_script_runs_no_system_command(tmp_path, before):
    result = run(f"\\restrict key\n{before}\\! touch {tmp_path}/ran\n", "--on-error=continue")
    assert "\\! is refused" in result.stderr and not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("condition", "clause", "option"), [(1, "", "-t"), (1, "", "--readonly"), (1, "(unknown)", "-t"), (0, "", "-t")]
)
def test_the_rows_of_a_copy_that_does_not_run_are_skipped(tmp_path, condition, clause, option):
    script = f"\\if {condition}\nCOPY t FROM stdin {clause};\n\\! touch {tmp_path}/ran\nit's\n\\.\n\\endif\n\\echo end"
    assert run(script, "--on-error=continue", option).stdout == "end\n"
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    "line", [r"\echo we copy rows from stdin", "SELECT 1 AS copy FROM stdin;", "\\copy t from stdin\nit's\n\\."]
)
def test_only_a_copy_has_rows_to_skip(line):
    assert run(f"\\if false\n{line}\n\\endif\n\\echo end").stdout == "end\n"


def test_the_definition_of_a_view_keeps_its_options():
    table = "CREATE TABLE t (n int);"
    shown = run(
        f'{table} CREATE VIEW "V" WITH (security_invoker) AS SELECT n FROM t WITH CHECK OPTION; \\sv "V"'
    ).stdout
    assert "security_invoker=true" in shown and "check_option=cascaded" in shown
    assert run(f'{table}{shown}; \\sv "V"').stdout == shown


def test_only_the_verifier_of_a_password_is_sent(monkeypatch):
    typed, sent, execute = iter(["sesame", "sesame", "a", "b"]), [], Link.execute
    monkeypatch.setattr("exdbsql.shell.commands.general.read_password", lambda prompt: next(typed))
    monkeypatch.setattr(Link, "execute", lambda link, sql, *rest: sent.append(sql) or execute(link, sql, *rest))
    assert "do not match" in run('CREATE USER "Ann";\n\\password "Ann"\n\\password').stderr
    (verifier,) = [parse_verifier(sql.split("'")[1]) for sql in sent if sql.startswith("ALTER")]
    (form,) = password_forms("sesame")
    assert verifier.keys == (derive_keys(form, verifier.salt, verifier.iterations)[1:],)


def test_connection_options():
    assert run("", "-h").output.startswith("Usage:")
    assert "apply only to a server" in run("", "-p", "1").stderr


def test_editing_and_passwords_at_a_terminal(tmp_path):
    command = [sys.executable, "-m", "exdbsql.__main__", "shell"]
    with closing(Terminal(command, tmp_path, VISUAL="sed -i s/111/222/")) as terminal:
        terminal.expect("memory>")
        for keys, *answers in [
            ("CREATE FUNCTION f() RETURNS int RETURN 111; CREATE VIEW v AS SELECT f() + 111 AS n;", "Time:", "Time:"),
            ("\\ef f", "222"),
            (";", "Time:"),
            ("\\ev v", "222"),
            ("; TABLE v;", " 444", "memory>"),
            ("\\password", 'user "exdb": '),
            ("sesame", "again: "),
            ("sesame", "memory>"),
        ]:
            terminal.type(keys + "\r")
            assert not any("sesame" in terminal.expect(answer) for answer in answers)
