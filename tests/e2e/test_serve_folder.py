"""`exdbsql serve DIR`: a durable server without a configuration file."""

import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import contextmanager

import psycopg
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from forked import Popen


@contextmanager
def server(folder, *options, env=None):
    """Yields the process and the URL that it printed. The server is killed at the end."""
    command = [sys.executable, "-m", "exdbsql.__main__", "serve", str(folder), "--port", "0", *map(str, options)]
    with Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as process:
        try:
            lines = "".join(process.stdout.readline() for _ in range(3))
            found = re.search(
                r"psql -h 127.0.0.1 -p (\d+) -U exdb exdb\n.*(postgresql://exdb@127.0.0.1:\1/exdb)\n", lines
            )
            assert found, lines
            yield process, found[2]
        finally:
            process.kill()


def rows(url, sql):
    with psycopg.connect(url) as connection:
        return connection.execute(sql).fetchall()


def refusal(*arguments):
    result = CliRunner().invoke(main, ["serve", "--port", "0", *map(str, arguments)])
    assert isinstance(result.exception, SystemExit) and result.exit_code, result.output
    return result.output


@pytest.mark.parametrize(
    ("name", "value"), [("DATABASE_IS_DISK", "false"), ("DATABASE_STATE_DIR", "other"), ("CLUSTER_SECRET", "x" * 16)]
)
def test_a_variable_without_an_effect_is_refused(tmp_path, monkeypatch, name, value):
    monkeypatch.setenv("EXDBSQL_CLUSTER_PORT", "tcp://127.0.0.1:5600")  # a service link
    monkeypatch.setenv(f"EXDBSQL_{name}", value)
    assert f"environment variable EXDBSQL_{name}" in refusal(tmp_path / "db")
    assert not (tmp_path / "db").exists()


def test_commits_survive_a_kill_and_the_embedded_api_shares_the_format(tmp_path):
    folder = tmp_path / "new" / "it's a [shop]"
    with server(folder, env=os.environ | {"EXDBSQL_SQL_MAX_CONNECTIONS": "77"}) as (process, url):
        assert rows(url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == []
        assert rows(url, "SHOW max_connections") == [("77",)]
        with psycopg.connect(url) as connection:
            connection.execute("CREATE TABLE t AS SELECT 1 AS n")
        assert f"is open already, in process {process.pid}" in refusal(folder)
    with exdbsql.connect(folder) as connection:
        connection.execute("INSERT INTO t VALUES (2)")
        connection.commit()
    with server(folder, "--until-eof") as (process, url):
        assert rows(url, "SELECT n FROM t ORDER BY n") == [(1,), (2,)]
        process.stdin.close()
        assert process.wait(60) == 0


def test_a_schema_creates_the_database_once(tmp_path):
    folder, schema = tmp_path / "shop", tmp_path / "schema.sql"
    assert "cannot read the schema file" in refusal(folder, "--schema", schema)
    schema.write_text("CREATE TABLE t (n int);\nCREATE TABEL u ();")
    assert f"{schema}:2" in refusal(folder, "--schema", schema)
    assert not folder.exists()
    schema.write_text("CREATE TABLE t (n int); INSERT INTO t VALUES (1);")
    with server(folder, "--schema", schema) as (_, url):
        assert rows(url, "INSERT INTO t VALUES (2) RETURNING n") == [(2,)]
    with server(folder, "--schema", schema) as (_, url):
        assert rows(url, "SELECT n FROM t ORDER BY n") == [(1,), (2,)]
    schema.write_text("CREATE TABLE t (n int, added text)")
    message = refusal(folder, "--schema", schema)
    assert "added" in message and "Start without it" in message


def test_a_port_in_use_leaves_no_database(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        message = refusal(tmp_path / "shop", "--port", other.getsockname()[1])
    assert "the port is in use" in message and "--port" in message
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("file", "folder", "message"),
    [
        ("shop/notes.txt", "shop", "is not empty and contains no database"),
        ("node.toml", "node.toml", "exdbsql serve -c node.toml"),
        ("nodes/node0.toml", "nodes", "belongs to a configured node"),
        ("state0/node-0.marker.json", "state0", "belongs to a configured node"),
        ("state0/node-0.marker.json", "state0/node-0", "belongs to a configured node"),
        ("other", "localhost:5500", "looks like an address"),
    ],
)
def test_other_folders_stay_untouched(tmp_path, monkeypatch, file, folder, message):
    monkeypatch.chdir(tmp_path)
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).touch()
    before = set(tmp_path.rglob("*"))
    assert message in refusal(folder)
    assert set(tmp_path.rglob("*")) == before


def test_a_folder_and_a_configuration_exclude_each_other():
    assert "cannot be combined" in refusal("-c", "node.toml")
    assert "give a directory" in refusal()


def test_init_refuses_the_folder_of_a_database(tmp_path):
    exdbsql.connect(tmp_path).close()
    result = CliRunner().invoke(main, ["init", str(tmp_path)])
    assert result.exit_code == 1 and "holds a standalone database" in result.output
    assert not list(tmp_path.glob("*.toml"))


@pytest.mark.parametrize(("schema", "code", "text"), [("", 0, "has stopped"), ("CREATE TABEL", 1, "TABEL")])
def test_closed_input_does_not_interrupt_the_start(tmp_path, schema, code, text):
    (tmp_path / "schema.sql").write_text(schema)
    command = [sys.executable, "-m", "exdbsql.__main__", "serve", "./data", "--port", "0", "--schema", "schema.sql"]
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with Popen([*command, "--until-eof"], cwd=tmp_path, text=True, **options) as process:
        assert text in process.stdout.read()
        assert process.wait() == code


def test_every_command_takes_the_printed_url(tmp_path, monkeypatch):
    (tmp_path / "schema.sql").write_text("CREATE TABLE t (n int)")
    variables = {
        "EXDBSQL_DATABASE_SCHEMA": str(tmp_path / "schema.sql"),
        "EXDBSQL_SQL_LISTEN": "127.0.0.2:1",
        "EXDBSQL_SQL_AUTH": "password",
        "EXDBSQL_SQL_ADMIN_PASSWORD": "sesame",
    }
    monkeypatch.setenv("PGPASSWORD", "sesame")
    with server(tmp_path / "shop", "--listen", "127.0.0.1", env=os.environ | variables) as (_, url):
        shell = ["shell", "-c", f"\\c {url}?password=sesame", "-c", "\\c exdb", "-c", "TABLE t"]
        for command, *rest in (shell, ["status"], ["dump"], ["backup", str(tmp_path / "backup")]):
            result = CliRunner().invoke(main, [command, url, *rest])
            assert result.exit_code == 0 and "sesame" not in result.output, result.output
        port = url.rpartition(":")[2].partition("/")[0]
        for options in ([], ["127.0.0.1"], ["-h", "127.0.0.1", "-U", "exdb", "exdb"], ["-d", url]):
            assert CliRunner().invoke(main, ["shell", "-p", port, *options, "-c", "TABLE t"]).output == "n\n"
        with exdbsql.connect(f"{url}?application_name=a+b&options=-c%20search_path%3Dx,y") as connection:
            connection.execute("RESET ALL")
            query = "SELECT current_setting('application_name'), current_setting('search_path')"
            assert connection.execute(query).fetchall() == rows(
                f"{url}?application_name=a+b&options=-c%20search_path%3Dx,y", query
            )
        monkeypatch.setenv("PGSSLMODE", "require")
        with pytest.raises(exdbsql.OperationalError, match="does not offer TLS"):
            exdbsql.connect(url)


def test_a_schema_runs_no_shell_command(tmp_path):
    (tmp_path / "schema.sql").write_text(f"\\! touch {tmp_path}/ran\n")
    assert "not supported in a start-up schema" in refusal(tmp_path / "shop", "--schema", tmp_path / "schema.sql")
    assert not (tmp_path / "ran").exists()


@pytest.mark.slow
def test_beyond_loopback_every_login_needs_a_password(tmp_path):
    isolated = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if not shutil.which("unshare") or subprocess.call([*isolated, "true"]):
        pytest.skip("no network namespace can be created")
    script = os.path.join(os.path.dirname(__file__), "exposed_server.py")
    assert subprocess.call([*isolated, sys.executable, script], cwd=tmp_path, timeout=120) == 0


def test_every_command_takes_a_port_and_the_password_file(tmp_path, monkeypatch):
    variables = {"EXDBSQL_SQL_AUTH": "password", "EXDBSQL_SQL_ADMIN_PASSWORD": "ses:ame"}
    rows_file, passwords = tmp_path / "t.csv", tmp_path / "passwords"
    rows_file.write_text("n\n1\n")
    passwords.touch(0o600)
    monkeypatch.setenv("PGPASSFILE", str(passwords))
    with server(tmp_path / "shop", env=os.environ | variables) as (_, url):
        port = url.rpartition(":")[2].partition("/")[0]
        assert "requires a password" in CliRunner().invoke(main, ["dump", "-p", port]).output
        passwords.write_text(f"localhost:{port}:exdb:exdb:ses\\:ame")
        for target in (["-p", port], [f"127.0.0.1:{port}"], ["-h", "127.0.0.1", f"-p{port}", "-U", "exdb", "exdb"]):
            for command in (
                ["import", "--replace", str(rows_file), *target],
                ["shell", *target, "-c", "TABLE t"],
                ["status", *target],
                ["dump", *target],
                ["backup", *target, str(tmp_path / "backup")],
            ):
                result = CliRunner().invoke(main, command)
                assert result.exit_code == 0, result.output
                assert CliRunner().invoke(main, [command[0], "-h"]).output.startswith("Usage:")


@pytest.mark.slow
def test_a_client_without_an_engine_binds_the_domains_of_fields(tmp_path):
    with server(tmp_path / "shop") as (_, url):
        with psycopg.connect(url, autocommit=True) as con:
            con.execute("""
                CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
                CREATE TYPE pair AS (a positive, b text);
                CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, p pair, at timestamptz);
                CREATE VIEW v AS SELECT ROW(1, 'x')::pair AS p""")
        for command in (["dump", url], ["shell", url, "-c", "\\d+ v"]):
            done = subprocess.run(
                [sys.executable, "-m", "exdbsql", *command], check=False, capture_output=True, text=True
            )
            assert done.returncode == 0 and "::pair" in done.stdout.replace("public.", ""), done.stderr
