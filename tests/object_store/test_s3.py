"""Stores and backups on an S3 server."""

import traceback
from contextlib import nullcontext

import pytest
from click.testing import CliRunner
from store_contract import StoreContract, fails

from exdbsql.backup.stores import PART_BYTES, open_store
from exdbsql.shell.cli import main


@pytest.mark.timeout(600)
class TestBucket(StoreContract):
    @pytest.fixture
    def locate(self, s3):
        # The server is silent while it writes a whole object, so the default timeout would test the disk's speed.
        return lambda name: s3.url(name) + "&timeout=600"


def test_a_paused_server_gives_a_timeout(s3):
    store = open_store(s3.url("a") + "&timeout=1")
    with s3.paused(), fails("58030", "s3://backups/a/b: .*TimedOut"):
        store.put("b", [b"1"])


@pytest.mark.parametrize("s3", [["--bwlimit", "1k"]], indirect=True)
def test_an_upload_that_the_server_completes_too_slowly_is_not_a_missing_object(s3):
    with fails("58030", "s3://backups/a/b: .*(did not complete it in time|TimedOut)"):
        open_store(s3.url("a") + "&timeout=3").put("b", [bytes(PART_BYTES + 1)])


def test_errors_give_the_cause_without_credentials(s3, monkeypatch):
    with fails("58030", "NoSuchBucket"):
        open_store(s3.url("a").replace("backups", "other")).put("b", [b"1"])
    for variable, value, cause in [
        ("AWS_SECRET_ACCESS_KEY", "hidden", "403 Forbidden .SignatureDoesNotMatch"),
        ("AWS_SESSION_TOKEN", "hidden\n", "invalid endpoint or credentials"),
    ]:
        monkeypatch.setenv(variable, value)
        with fails("58030", cause) as raised:
            list(open_store(s3.url("a")).list())
        assert "hidden" not in "".join(traceback.format_exception(raised.value))


def test_the_commands_take_a_url(s3, tmp_path, monkeypatch):
    def run(*words):
        return CliRunner().invoke(main, words, catch_exceptions=False).output

    monkeypatch.chdir(tmp_path)
    url = s3.url("shop/a.backup")
    run("shell", "./db", "-c", "CREATE TABLE t AS SELECT 47")
    assert "s3://backups/shop/a.backup does not exist" in run("verify", url)
    assert "does not end with the name of an object" in run("backup", "./db", s3.url("shop/"))
    assert run("backup", "./db", url).startswith("wrote s3://backups/shop/a.backup: 1 row")
    assert run("verify", url).startswith("s3://backups/shop/a.backup is intact")
    run("restore", url, "./copy")
    assert run("shell", "./copy", "-tc", "TABLE t") == "47\n"


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])
def test_the_environment_gives_the_endpoint_unless_the_url_does(s3, monkeypatch, variable):
    address, endpoint = s3.url("a").split("?endpoint=")
    monkeypatch.setenv(variable, endpoint)
    open_store(address).put("b", [b"1"])
    monkeypatch.setenv(variable, f"{endpoint}/other")
    with fails("22023", "differs from") if variable.endswith("S3") else nullcontext():
        assert list(open_store(s3.url("a")).list()) == ["b"]
