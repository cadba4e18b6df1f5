"""No option takes a URL for a path. The options are found by inspection, so a new one is tested too."""

import inspect
import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.common.shared_socket import FOLDER_VARIABLE
from exdbsql.daemon.config import NodeConfig, load_config
from exdbsql.daemon.environment import _keys, _variable
from exdbsql.integrations.sqlalchemy.dialect import target_of
from exdbsql.metrics.embedded import serve_http
from exdbsql.schema.files.local_paths import local_path
from exdbsql.shell.cli import main
from exdbsql.shell.commands import files

URL = "sftp://bucket/db"
REFUSED = "expected a local path, not a URL"
PATH_WORD = re.compile("file|dir|folder|path|schema$|cert$", re.IGNORECASE)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr("exdbsql.api._runtime", None)
    exdbsql.init_runtime(is_disk=True)


@pytest.mark.parametrize(
    "name",
    [URL, Path(URL), "S3://b", " gs://b", "file:///b", "file:b?mode=ro", "git+ssh://b", "zip::sftp://b", "sftp:\\b"],
)
def test_a_url_is_refused(name):
    with pytest.raises(exdbsql.InvalidParameterError, match=f"option: {REFUSED}"):
        local_path("option", name)


@pytest.mark.parametrize(
    "name", ["./sftp:/b", "/sftp:/b", "a/sftp:/b", "C:/b", "C:\\b", "at-10:30/b", "a//b", "files:1"]
)
def test_a_path_passes_twice(name):
    assert local_path("option", local_path("option", name)).absolute() == Path(name).absolute()


def test_the_error_omits_a_password():
    with pytest.raises(exdbsql.InvalidParameterError) as raised:
        local_path("option", "sftp://user:secret@host/b")
    assert "secret" not in f"{raised.value} {raised.value.hint}"


@pytest.mark.parametrize(
    "key", [key for key, is_text in _keys(NodeConfig) if is_text and PATH_WORD.search(key[-1])], ids=".".join
)
def test_configuration_keys(key, monkeypatch):
    Path("node.toml").write_text("""
        database = {name = "d", schema = "s.sql", is_disk = true}
        sql = {ssl_cert_file = "c", ssl_key_file = "k"}
        [cluster]
        nodeId = 0
        nodes = [{addr = "127.0.0.1:1"}]
        nwparams.ssl_params = {cert_file_pem = "c"}""")
    monkeypatch.setenv(_variable(*key), "./sftp:/bucket")
    load_config("node.toml")
    monkeypatch.setenv(_variable(*key), URL)
    with pytest.raises(exdbsql.InterfaceError, match=rf"{key[-1]}: {REFUSED}.* \./sftp:/") as raised:
        load_config("node.toml")
    assert _variable(*key) in raised.value.hint


def valid_argument(argument):
    return "./a.csv" if getattr(argument.type, "file_okay", True) else "."


def command_lines():
    for name, command in main.commands.items():
        arguments = [one for one in command.params if isinstance(one, click.Argument)]
        for one in command.params:
            is_path = isinstance(one.type, click.Path | click.File) or re.search("FILE|DIR|PATH", one.metavar or "")
            if is_path or one.name in ("source", "target", "file", "folder", "path"):
                words = [
                    "{}" if other is one else valid_argument(other)
                    for other in arguments
                    if other is one or other.required
                ]
                yield " ".join([name, *words, *([] if one in arguments else [one.opts[-1], "{}"])])


@pytest.mark.parametrize("url", [URL, str(Path(URL))])
@pytest.mark.parametrize("line", list(command_lines()))
def test_command_line(line, url):
    Path("a.csv").write_text("n\n1\n")
    result = CliRunner().invoke(main, line.replace("import {}", "import {} ./db").format(url).split())
    assert result.exit_code != 0
    assert "URL" in result.output
    assert "./sftp:/" in result.output
    assert not Path("sftp:").exists()


@pytest.mark.parametrize("quote", ["", "'"])
@pytest.mark.parametrize(
    "command",
    ["copy t to", "copy t from", *(one.name for one in files.commands(None) if one.completes == "file")],
)
def test_shell_commands(command, quote):
    result = CliRunner().invoke(
        main, ["shell", "memory", "-c", "CREATE TABLE t (n int)", "-c", f"\\{command} {quote}{URL}{quote}"]
    )
    assert result.exit_code == 1
    assert f"\\{command.split()[0]}: {REFUSED}" in result.output


def schema():
    return exdbsql.load_dictionary("CREATE TABLE t (n int)")


def serve(**options):
    with exdbsql.open_database("d", schema()) as database:
        serve_http(database, "127.0.0.1:0", **options)


CALLS = {
    ("backup", "path"): lambda url: exdbsql.connect().backup(url),
    ("connect", "archive"): lambda url: exdbsql.connect(archive=url),
    ("open_database", "archive"): lambda url: exdbsql.open_database("d", schema(), archive=url),
    ("open", "folder"): lambda url: exdbsql.open(Path(url)),
    **{
        ("open", name): lambda url, name=name: exdbsql.open("d", **{name: url})
        for name in ("schema", "certs", "archive")
    },
    ("connect", "target"): lambda url: exdbsql.connect(Path(url)),
    ("connect", "sslrootcert"): lambda url: exdbsql.connect(f"exdb://127.0.0.1:1/?sslrootcert={url}"),
    ("load_dictionary", "schema"): exdbsql.load_dictionary,
    ("open_database", "dbname"): lambda url: exdbsql.open_database(str(url), schema(), is_disk=True),
    ("open_database", "state_dir"): lambda url: exdbsql.open_database("d", schema(), is_disk=True, state_dir=url),
    ("restore", "path"): lambda url: exdbsql.restore(url, "data"),
    ("restore", "state_dir"): lambda url: exdbsql.restore("backup", url),
    ("serve_http", "ssl_cert_file"): lambda url: serve(ssl_cert_file=url, ssl_key_file="k"),
    ("serve_http", "ssl_key_file"): lambda url: serve(ssl_cert_file="c", ssl_key_file=url),
    ("target_of", "database"): lambda url: target_of(database=url),
    ("verify", "path"): exdbsql.verify,
    ("verify", "identity"): lambda url: exdbsql.verify("backup", identity=url),
    ("restore", "identity"): lambda url: exdbsql.restore("backup", "data", identity=url),
}


@pytest.mark.parametrize("url", [URL, Path(URL)])
@pytest.mark.parametrize("call", CALLS, ids=".".join)
def test_python_arguments(call, url):
    with pytest.raises(exdbsql.InvalidParameterError, match=f"{call[1]}: {REFUSED}"):
        CALLS[call](url)
    assert list(Path().iterdir()) == []


def test_every_public_path_parameter_is_tested():
    public = [serve_http, *(getattr(exdbsql, name) for name in exdbsql.__all__)]
    public += [method for one in public if inspect.isclass(one) for _, method in inspect.getmembers(one)]
    found = {
        (function.__name__.removesuffix("_async"), name)
        for function in public
        if inspect.isfunction(function) and not function.__name__.startswith("_")
        for name, parameter in inspect.signature(function).parameters.items()
        if "Path" in str(parameter.annotation)
    }
    assert {("verify", "path"), ("backup", "path")} <= found <= set(CALLS)


def test_the_folder_of_shared_databases(monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, URL)
    with pytest.raises(exdbsql.Error, match=f"{FOLDER_VARIABLE}: {REFUSED}"):
        exdbsql.connect("exdb:///d")


@pytest.mark.parametrize(("direction", "sqlstate"), [("TO", "42602"), ("FROM", "58P01")])
def test_copy(direction, sqlstate):
    with pytest.raises(exdbsql.Error, match=f"COPY: {REFUSED}") as raised, exdbsql.connect() as con:
        con.execute("CREATE TABLE t (n int)")
        con.execute(f"COPY t {direction} '{URL}'")
    assert raised.value.sqlstate == sqlstate


def test_a_folder_that_is_named_like_a_scheme_stays_reachable():
    for words in (
        ["shell", "./s3:/b/db", "-c", "CREATE TABLE t AS SELECT 47 AS n", "-c", "\\copy t to ./s3:/b/u.csv csv header"],
        ["import", "./s3:/b/u.csv", "./s3:/b/db"],
        ["backup", "./s3:/b/db", "./s3:/b/backup"],
        ["verify", "./s3:/b/backup"],
        ["restore", "./s3:/b/backup", "./s3:/b/copy"],
        ["shell", "./s3:/b/copy", "-tc", "SELECT n FROM t JOIN u USING (n)"],
    ):
        result = CliRunner().invoke(main, words)
        assert result.exit_code == 0, result.output
    assert result.output == "47\n"
