"""Scripts and configuration files as other tools and systems write them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.daemon.config import load_config
from exdbsql.shell.cli import main


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def shell(script, *arguments, charset="utf-8"):
    """Runs the shell with `script` as both s.sql and standard input."""
    Path("s.sql").write_bytes(script)
    return CliRunner(charset=charset).invoke(
        main, ["shell", "memory", *arguments], input=script, catch_exceptions=False
    )


@pytest.mark.parametrize("source", [(), ("-f", "s.sql"), ("-f", "-"), ("-c", "\\i 's.sql'")])
@pytest.mark.parametrize("end", [b"\n", b"\r\n", b"\r"])
def test_line_ends_inside_literals_are_kept(source, end):
    lines = [b"\xef\xbb\xbf-- it's", b"SELECT 'a;\r\nb\rc' -- it's", b"= E'a;\\r\\nb\\rc' AS same;", b"\\echo end", b""]
    assert shell(end.join(lines), *source).output.split() == ["same", "t", "end"]


@pytest.mark.parametrize(
    ("start", "encoding"),
    [("", "utf-16"), ("SET client_encoding = 'LATIN1';", "latin-1"), ("\\encoding WIN1252", "cp1252")],
)
def test_encodings(start, encoding):
    script = f"{start}\nCREATE TABLE t (a text);\nCOPY t FROM stdin;\né\n\\.\nSELECT a || 'ü' AS a FROM t;"
    assert shell(script.encode(encoding), "-f", "s.sql").stdout.split() == ["a", "éü"]


def test_an_undeclared_encoding_ends_the_script():
    script = b"CREATE TABLE t (a text);\nCOPY t FROM stdin;\n\xe9\nSELECT 1;\n\\.\n"
    done = shell(script, "--on-error", "continue", "-f", "s.sql")
    assert (done.exit_code, done.stdout) == (1, "")
    assert "byte 0xe9 in line 3" in done.stderr
    assert "client_encoding" in done.stderr


def test_copy_from_standard_input_uses_its_encoding():
    sql = "CREATE TABLE t (a text); COPY t FROM stdin (ENCODING 'LATIN1'); TABLE t"
    assert shell(b"\xe9\n", "-c", sql).output.split() == ["a", "é"]


def test_options_run_in_their_order_and_continue_after_an_error():
    arguments = ["--on-error", "continue", "-c", "SELECT 1/0", "-c", "\\echo 1", "-f", "s.sql", "-c", "\\echo 3"]
    done = shell(b"\\echo 2", *arguments)
    assert (done.exit_code, done.stdout.split()) == (1, ["1", "2", "3"])


def test_an_error_names_the_line_of_its_statement():
    assert shell(b"--\n/* a\n heading */\n\nSELECT * FROM missing;", "-f", "s.sql").stderr.startswith("s.sql:5: ")


def test_restrict_refuses_commands_until_its_key_is_given():
    script = b"\\restrict k\n\\echo no\n\\unrestrict x\n.echo no\nSELECT 1 AS a;\n\\unrestrict k\n\\echo yes\n"
    assert shell(script, "--on-error", "continue").stdout.split() == ["a", "1", "yes"]


def test_commands_of_psql_scripts():
    Path("sub").mkdir()
    Path("sub/a.sql").write_text("\\ir b.sql")
    Path("sub/b.sql").write_text("SELECT 1 AS a; \\echo b")
    script = b"\\set ON_ERROR_STOP off\nSELECT 1/0;\n\\i\tsub/a.sql\n\\set ON_ERROR_STOP on\nSELECT 1/0;\n\\echo no"
    assert shell(script).stdout.split() == ["a", "1", "b"]


def test_the_c_locale_uses_utf8():
    done = subprocess.run(
        [sys.executable, "-m", "exdbsql.shell.cli", "shell", "memory", "-c", "SELECT 'é' AS a", "-f", "-"],
        input="COPY (SELECT 'é', length('é')) TO STDOUT".encode(),
        env=os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
        capture_output=True,
        check=True,
    )
    assert done.stdout.decode().split() == ["a", "é", "é", "1"]


def test_a_character_that_the_output_lacks():
    assert "has no character U+20AC" in shell(b"SELECT chr(8364)", charset="latin-1").stderr


def test_configuration_files_of_windows_editors():
    CliRunner().invoke(main, ["init", "nodes"], catch_exceptions=False)
    path = Path("nodes/node0.toml")
    text, expected = path.read_text(), load_config(path)
    for encoding in ("utf-8-sig", "utf-16"):
        path.write_text(text, encoding=encoding, newline="\r\n")
        assert load_config(path) == expected
    for data, words in ((b"\n# \xe9", "line 2 is not UTF-8"), ("a = \u201cb\u201d".encode(), "quotation mark")):
        path.write_bytes(data)
        with pytest.raises(exdbsql.InterfaceError, match=words):
            load_config(path)
