"""The size of the steps in which a checkpoint is written."""

from contextlib import closing
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.engine.durability import checkpoints
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.placement import settings
from exdbsql.schema.threads import jobs
from job_patches import replace_clock

RECORDS = 16


@pytest.mark.parametrize(
    ("is_brief", "record_s", "written"),
    [(True, 0, RECORDS), (True, jobs.SLICE_S / 7, RECORDS // 2), (True, 1, RECORDS // 4), (False, 1, RECORDS)],
    ids=["all bytes", "time limit", "at least a quarter", "not brief"],
)
def test_a_brief_step_ends_after_a_slice(tmp_path, monkeypatch, is_brief, record_s, written):
    file, records = Mock(), (bytes(checkpoints.BRIEF // RECORDS) for _ in range(2 * RECORDS))
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    replace_clock(monkeypatch, "monotonic", lambda: file.write.call_count * record_s)
    with closing(Storage.open(tmp_path / "db")) as storage:
        storage._checkpoints.begin(lambda: (file, b"head", records))
        storage._checkpoints.advance(is_brief=is_brief, least_bytes=checkpoints.BRIEF)
        assert file.write.call_count == 1 + written


def test_a_step_writes_few_small_records(tmp_path, monkeypatch):
    file, records = Mock(), (b"empty batch" for _ in range(10_000))
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    with closing(Storage.open(tmp_path / "db")) as storage:
        storage._checkpoints.begin(lambda: (file, b"head", records))
        storage._checkpoints.advance(least_bytes=checkpoints.QUIET_BYTES)
        assert file.write.call_count == 1 + 128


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
    replace_clock(monkeypatch, "thread_time", lambda: file.write.call_count)
    replace_clock(monkeypatch, "monotonic", lambda: file.write.call_count + sum(idle))
    with closing(Storage.open(tmp_path / "db")) as storage:
        writer = storage._checkpoints
        storage.engine.jobs.last_commit = object
        writer.begin(lambda: (file, b"head", (bytes(checkpoints.BRIEF) for _ in range(RECORDS))))
        writer.advance(is_brief=True)
        idle.append(passed_s)
        writer._log.append(bytes(logged))
        writer.advance(is_brief=True)
        assert file.write.call_count == 2 + goes_on


@pytest.mark.parametrize("first", ["SELECT 1", "CREATE TABLE u (n int)"])
@pytest.mark.parametrize("rows", [300, pytest.param(3000, marks=pytest.mark.rocksdb)], ids=["one record", "parts"])
def test_each_commit_writes_its_own_share(tmp_path, monkeypatch, first, rows):
    file, record = Mock(), bytes(1 << 12)
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    monkeypatch.setattr(checkpoints.Checkpoints, "_pay_for_ddl", lambda _: 0)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk" if rows > 300 else "memory", spill=10_000))
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (a text)")
        con.execute("CREATE TEMPORARY TABLE scratch (n int)")
        storage = con.session.coordination.database.storage
        storage._checkpoints.begin(lambda: (file, b"head", (record for _ in range(10_000))))

        def written_by(*texts):
            file.write.reset_mock()
            for text in texts:
                con.execute(text)
            return file.write.call_count * len(record)

        load = f"INSERT INTO t SELECT md5(i::text) FROM generate_series(1, {rows}) AS i"
        assert written_by("BEGIN", first, load, "COMMIT") >= checkpoints.SHARE * 32 * rows
        storage._log.append(bytes(1 << 20))  # like the parts of another commit
        assert written_by("INSERT INTO scratch VALUES (1)") <= len(record)
        assert written_by("INSERT INTO t VALUES ('')") <= 2 * len(record)


def test_a_nearly_full_disk_ends_the_pause(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.disk.reserve._NEARLY_FULL_BYTES", 0)
    monkeypatch.setattr(checkpoints, "Ticker", Mock(Ticker))
    with closing(Storage.open(tmp_path / "db")) as storage:
        writer = storage._checkpoints
        writer._job._rest_until = float("inf")
        assert writer._is_pausing()
        monkeypatch.setattr(writer._database.disk.reserve, "is_nearly_full", True)
        assert not writer._is_pausing()
