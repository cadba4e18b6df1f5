"""The password file is read as libpq reads it."""

import pytest
from psycopg import pq

from exdbsql.client.login import stored_password
from exdbsql.common.address import Address


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("PGPASSFILE", "PGPASSWORD"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / ".pgpass").touch(0o600)
    return tmp_path / ".pgpass"


@pytest.mark.parametrize(
    "line",
    [
        *("*:7:d:u:a", "*:8:d:u:a", "other:*:*:*:a", "*:*:e:*:a", "*:*:*:U:a", r"*:*:\*:*:a", r"*:*:\d:*:a", "*:*:*:*"),
        *("#*:*:*:*:a", " *:*:*:*:a", r"*:*:*:*:a\:b\\:c", "*:*:*:*:a\\", "*:*:*:*: é \r", "*:*:*:*:", ""),
    ],
)
def test_the_first_matching_line_counts(file, line):
    file.write_bytes(f"{line}\n*:*:*:*:last".encode())
    libpq = pq.PGconn.connect_start(f"host={file.parent} port=7 dbname=d user=u passfile={file}".encode())
    assert stored_password("", Address("h", 7), "d", "u") == libpq.password.decode()
    libpq.finish()


def test_a_file_that_others_can_read_is_ignored(file, caplog):
    file.write_text("localhost:7:exdb:exdb:a")
    assert stored_password("", Address("127.0.0.1", 7), None, None) == "a"
    assert stored_password(f"{file}.missing", Address("127.0.0.1", 7), None, None) is None
    file.chmod(0o640)
    assert stored_password("", Address("127.0.0.1", 7), None, None) is None
    assert "0600" in caplog.text
