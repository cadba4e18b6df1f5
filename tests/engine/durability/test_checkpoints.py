"""The size of the steps in which a checkpoint is written."""

from contextlib import closing
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.engine.durability import checkpoints
from exdbsql.engine.durability.storage import Storage

RECORDS = 16


@pytest.mark.parametrize(
    ("is_brief", "record_s", "written"),
    [(True, 0, RECORDS), (True, 0.003, 7), (True, 1, RECORDS // 4), (False, 1, RECORDS)],
    ids=["all bytes", "time limit", "at least a quarter", "not brief"],
)
def test_a_brief_step_ends_after_its_cpu_time(tmp_path, monkeypatch, is_brief, record_s, written):
    file, records = Mock(), (bytes(checkpoints.BRIEF // RECORDS) for _ in range(2 * RECORDS))
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    monkeypatch.setattr(checkpoints, "thread_time", lambda: file.write.call_count * record_s)
    with closing(Storage.open(tmp_path / "db")) as storage:
        storage._checkpoints.begin(lambda: (file, b"head", records))
        storage._checkpoints.advance(is_brief=is_brief, least_bytes=checkpoints.BRIEF)
        assert file.write.call_count == 1 + written


@pytest.mark.rocksdb
@pytest.mark.parametrize("is_member", [True, False])
def test_a_member_leaves_the_records_to_later_steps(tmp_path, monkeypatch, is_member):
    file = Mock()
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    monkeypatch.setattr(checkpoints.Checkpoints, "is_due", True)
    with closing(Storage.open(tmp_path / "db")) as storage:
        storage._checkpoints._database.disk.new_space().write([(b"key", b"value")])
        storage._checkpoints.begin(lambda: (file, b"head", (b"record" for _ in range(3))), if_due=not is_member)
        assert (file.write.call_count, file.finish.call_count) == ((1, 0) if is_member else (4, 1))


@pytest.mark.parametrize(
    ("passed_s", "logged", "goes_on"),
    [(0, 1, False), (1, 1, True), (0, checkpoints.BRIEF // 2, False), (0, checkpoints.BRIEF, True)],
)
def test_a_long_step_is_followed_by_a_pause(tmp_path, monkeypatch, passed_s, logged, goes_on):
    file, idle = Mock(), []
    monkeypatch.setattr("exdbsql.engine.disk.reserve._NEARLY_FULL_BYTES", 0)
    monkeypatch.setattr(checkpoints, "SMALL_LOG", checkpoints.BRIEF // 2)
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    monkeypatch.setattr(checkpoints, "thread_time", lambda: file.write.call_count)
    monkeypatch.setattr(checkpoints, "monotonic", lambda: file.write.call_count + sum(idle))
    with closing(Storage.open(tmp_path / "db")) as storage:
        writer = storage._checkpoints
        writer.begin(lambda: (file, b"head", (bytes(checkpoints.BRIEF) for _ in range(RECORDS))))
        writer.advance(is_brief=True)
        idle.append(passed_s)
        writer._log.append(bytes(logged))
        writer.advance(is_brief=True)
        assert file.write.call_count == 2 + goes_on


def test_a_small_commit_leaves_the_share_of_a_large_one(tmp_path, monkeypatch):
    file, record = Mock(), bytes(1 << 14)
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (n int)")
        storage = con.session.coordination.database.storage
        storage._checkpoints.begin(lambda: (file, b"head", (record for _ in range(1000))))
        storage._log.append(bytes(64 * len(record)))
        con.execute("INSERT INTO t VALUES (1)")
        assert file.write.call_count == 2
        storage.settle()
        assert file.write.call_count > 64 * checkpoints.SHARE


def test_a_nearly_full_disk_ends_the_pause(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.disk.reserve._NEARLY_FULL_BYTES", 0)
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    with closing(Storage.open(tmp_path / "db")) as storage:
        writer = storage._checkpoints
        writer._resume_at = float("inf")
        assert writer._is_pausing()
        monkeypatch.setattr(writer._database.disk.reserve, "is_nearly_full", True)
        assert not writer._is_pausing()
