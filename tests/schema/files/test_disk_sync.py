"""Syncs use F_FULLFSYNC where the system has it."""

import errno
import os
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.schema.files import disk_sync


@pytest.fixture
def syncs(monkeypatch):
    calls = SimpleNamespace(full=Mock(), plain=Mock())
    monkeypatch.setattr(disk_sync, "fcntl", SimpleNamespace(F_FULLFSYNC=51, fcntl=calls.full))
    monkeypatch.setattr(os, "fsync", calls.plain)
    monkeypatch.setattr(os, "fdatasync", calls.plain, raising=False)
    return calls


def test_a_durable_database_uses_only_full_syncs(syncs, tmp_path):
    con = exdbsql.connect(tmp_path / "data")
    con.autocommit = True
    for sql in ("CREATE TABLE t (a int)", "INSERT INTO t VALUES (1)"):
        syncs.full.reset_mock()
        con.execute(sql)
        assert {call.args[1] for call in syncs.full.call_args_list} == {51}
    con.close()
    syncs.plain.assert_not_called()


def test_a_file_system_without_full_syncs_gets_a_plain_one(syncs, tmp_path):
    syncs.full.side_effect = OSError(errno.ENOTSUP, "not supported")
    disk_sync.sync_folder(tmp_path)
    syncs.plain.assert_called_once()


def test_a_failed_full_sync_is_an_error(syncs, tmp_path):
    syncs.full.side_effect = OSError(errno.EIO, "write failed")
    with pytest.raises(OSError, match="write failed"):
        disk_sync.sync_folder(tmp_path)
