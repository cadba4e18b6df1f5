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
