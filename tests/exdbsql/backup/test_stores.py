"""Folder stores, pipes and encryption. tests/object_store runs `StoreContract` on an S3 server."""

import errno
import io
import os
import sys

import pytest
from click.testing import CliRunner
from store_contract import StoreContract, fails, new_key

import exdbsql
from exdbsql.backup.encryption import Keys
from exdbsql.backup.stores import open_store
from exdbsql.shell.cli import main


class TestFolder(StoreContract):
    @pytest.fixture
    def locate(self, tmp_path):
        return lambda name: str(tmp_path / name)


@pytest.fixture
def con():
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE t AS SELECT md5(n::text) FROM generate_series(1, 5000) n")
        yield con


@pytest.mark.parametrize("has_links", [True, False])
def test_a_folder_needs_no_extras_and_has_private_files(tmp_path, monkeypatch, has_links):
    def link(*_):
        raise PermissionError

    monkeypatch.setitem(sys.modules, "pyrage", None)
    monkeypatch.setitem(sys.modules, "obstore", None)
    if not has_links:
        monkeypatch.setattr(os, "link", link)
    store = open_store(tmp_path)
    store.put("a/b", [b"1"], create=True)
    with fails("58P02"):
        store.put("a/b", [b"2"], create=True)
    assert (tmp_path / "a/b").stat().st_mode & 0o777 == 0o600
    (leftover := tmp_path / "a/c.0.partial").touch()
    os.utime(leftover, (0, 0))
    assert list(store.list()) == ["a/b"]
    store.delete("a/b")
    assert list(tmp_path.iterdir()) == []
    with fails("0A000", "pyrage is not installed"):
        Keys("age1")


@pytest.mark.parametrize(
    ("package", "use"), [("pyrage", lambda: Keys("age1")), ("obstore", lambda: open_store("s3://bucket/name"))]
)
def test_the_hint_installs_the_missing_package(monkeypatch, package, use):
    monkeypatch.setitem(sys.modules, package, None)
    with pytest.raises(exdbsql.NotSupportedError) as raised:
        use()
    assert raised.value.hint == f"Run: pip install {package}"


@pytest.mark.parametrize(
    "rest",
    ["/b", "//", "//u:hidden@b/x", "//b//x", "//b?secret=hidden", "//b?endpoint=http://u:hidden@h", "//b?timeout=0"],
)
def test_a_malformed_url_is_not_quoted(rest, monkeypatch):
    monkeypatch.setitem(sys.modules, "obstore", None)
    with pytest.raises(exdbsql.InvalidParameterError, match="expected s3://BUCKET") as raised:
        open_store(f"s3:{rest}")
    assert "hidden" not in str(raised.value)


def test_a_misplaced_secret_key_is_not_quoted(tmp_path):
    public = new_key(path := tmp_path / "key")
    secret = path.read_text().split()[-1]
    for text, keys in [("", (secret,)), ("", ((), secret)), *((one, ((), path)) for one in ("", public, secret[:-1]))]:
        path.write_text(text)
        with pytest.raises(exdbsql.InvalidParameterError) as raised:
            Keys(*keys)
        assert secret[20:40] not in str(raised.value)


def test_a_failure_of_the_last_encrypted_write_is_raised(tmp_path):
    def write(_):
        raise OSError(errno.ENOSPC, "full")

    with pytest.raises(OSError, match="full"):
        Keys(new_key(tmp_path / "key")).encrypt([b"short"], write)


def test_damaged_encryption_restores_nothing(con, tmp_path):
    con.backup(file := io.BytesIO(), recipients=new_key(tmp_path / "key"))
    data = file.getvalue()
    for damaged in (b"", data[:30], data[:-1], data[:70_000], data + b"\n", data[:999] + bytes(9) + data[1008:]):
        with fails("XX001", "<stream> is damaged"):
            exdbsql.restore(io.BytesIO(damaged), tmp_path / "copy", identity=tmp_path / "key")
        assert not (tmp_path / "copy").exists()


def test_a_closed_pipe_ends_the_backup(con):
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb", buffering=0) as file, fails("58030", "Broken pipe"):
        con.backup(file)
    with pytest.raises(exdbsql.InvalidParameterError, match="binary mode"):
        con.backup(io.StringIO())
    assert con.backup(io.BytesIO()).rows == 5000


def test_the_commands_take_an_encrypted_pipe(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run = CliRunner().invoke
    run(main, ["shell", "./db", "-c", "CREATE TABLE t AS SELECT 47"])
    data = run(main, ["backup", "./db", "-", "--recipient", new_key(tmp_path / "key")]).stdout_bytes
    assert "is encrypted" in run(main, "verify -", data).output
    assert "is intact: 1 row" in run(main, "verify - --identity key", data).output
    assert run(main, "restore - ./copy --identity key", data).exit_code == 0
    assert run(main, ["shell", "./copy", "-tc", "TABLE t"]).output == "47\n"
