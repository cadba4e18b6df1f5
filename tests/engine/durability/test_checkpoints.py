"""The size of the steps in which a checkpoint is written."""

from contextlib import closing
from unittest.mock import Mock

import pytest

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
