"""What the user may write as TARGET."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.integrations.sqlalchemy.dialect import target_of
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files.local_paths import database_folder
from exdbsql.shell.cli import main
from exdbsql.shell.connection.targets import link_to
from exdbsql.shell.editor.interactive import continuation_text, prompt_text


@pytest.mark.parametrize(
    ("target", "shown", "embedded"),
    [
        (None, "memory", True),
        ("127.0.0.1:5501", "127.0.0.1:5501", False),
        ("localhost", "localhost:5500", False),
        ("[::1]:5501", "[::1]:5501", False),
        ("exdb://me:secret@h:1,i:2/db", "exdb://me@h:1,i:2/db", False),
        ("exdb:///a/b", "exdb:///a%2Fb", False),
        ("./folder", "./folder", True),
    ],
)
def test_targets(target, shown, embedded):
    link = link_to(target)
    assert (link.target, link.embedded) == (shown, embedded)
    link.close()


@pytest.mark.parametrize("target", ["host:port", "pg://h:1/", "h:99999", "a b:1"])
def test_no_targets(target):
    with pytest.raises(InterfaceError):
        link_to(target)


@pytest.mark.parametrize(
    "target",
    [
        "127.0.0.1:5510/exdb",
        "localhost:5510/exdb",
        "localhost/exdb",
        "127.0.0.1/exdb",
        "exdb@127.0.0.1:5510/exdb",
        "[::1]:5510/x",
        "127.0.0.1:5510,127.0.0.1:5511/x",
        "user:sesame@localhost/db",
        "user:sesame/2@localhost/db",
        "localhost:5510/db?password=sesame",
        "jdbc:postgresql://localhost:5510/app?user=u&password=sesame",
    ],
)
def test_an_address_becomes_no_folder(target, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("i.csv").write_text("a\n1\n")
    for opener in (exdbsql.connect, lambda one: target_of(database=one)):
        with pytest.raises(exdbsql.Error, match="URL") as caught:
            opener(target)
        assert "sesame" not in str(caught.value)
    for arguments in (
        ["import", "i.csv", target],
        ["shell", target, "-c", "SELECT 1"],
        ["shell", target, "-U", "ann", "-c", "SELECT 1"],
        ["status", target],
        ["dump", target],
        ["backup", target, "b"],
        ["restore", "i.csv", target],
        ["init", target],
    ):
        result = CliRunner().invoke(main, arguments)
        assert result.exit_code and "URL" in result.output and "sesame" not in result.output, arguments
    assert os.listdir() == ["i.csv"]


@pytest.mark.parametrize(
    "name",
    ["db.example.com:5432/app", "db.example.com", "db.example.de/app", "//h:1/x", "jdbc:postgresql:app", "localhost"],
)
def test_other_spellings_of_a_server(name):
    with pytest.raises(InterfaceError, match="looks like an address"):
        database_folder("target", name)


@pytest.mark.parametrize(
    "name", ["shop.db", "shop.test.db", "v1.2/db", "data/a:1", "/a@b", "~/a:1", "../a=b", r"C:\db"]
)
def test_ordinary_folders(name):
    assert database_folder("target", name) == Path(name)


def test_a_folder_can_be_named_like_an_address(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    exdbsql.connect(database_folder("DIR", "./localhost:1/a")).close()
    exdbsql.connect("./localhost:1/b").close()
    exdbsql.connect("localhost:1/b").close()
    assert CliRunner().invoke(main, ["shell", "localhost:1/a", "-c", "SELECT 1"]).exit_code == 0


def test_the_prompt_says_where_and_in_what_state(bench):
    link = bench.context.link
    assert prompt_text(link) == "fake:1?> "
    link.open()
    assert prompt_text(link) == "fakedb@node0> "
    link.execute("BEGIN")
    assert prompt_text(link) == "fakedb@node0*> "
    link.close()
    assert prompt_text(link, ("fakedb", 0)) == "fakedb@node0?> "
    assert continuation_text(15) == "            -> "
