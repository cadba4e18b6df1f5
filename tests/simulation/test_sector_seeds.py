"""Neither an unreadable sector nor a lost end of the log is a torn write, and later records follow a gap (R20)."""

import os

import pytest

from exdbsim.runs import first_failure, run_seed
from exdbsim.sectors import Sectors, ShortenedLogs
from exdbsql.engine.log import lock_file, wal


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 60), marks=pytest.mark.soak)])
def test_nodes_with_bad_sectors_are_repaired(seeds):
    logs = [log for seed in seeds for log in run_seed(seed, kind=Sectors).logs]
    assert len(logs) > len(seeds) // 2 and any(log.recoveries for log in logs)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.soak)])
def test_nodes_with_shortened_logs_are_repaired(seeds):
    assert len([log for seed in seeds for log in run_seed(seed, kind=ShortenedLogs).logs]) > len(seeds) // 2


@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ((lock_file, "read_synced_lengths", lambda folder: {}), "votes without the entries"),
        (
            (wal.WriteAheadLog, "_truncate", lambda log, length: setattr(log, "_length", os.fstat(log._file).st_size)),
            "followed the damage is replayed",
        ),
    ],
)
def test_an_overlooked_loss_is_caught(monkeypatch, bug, says):
    monkeypatch.setattr(*bug)
    assert first_failure(range(40), lambda replica: None, says=says, kind=ShortenedLogs)


def ignores_bad_sectors(log, path, place):
    return not wal.was_synced(path, place, log._sectors.open)


@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ((wal.WriteAheadLog, "_is_torn", ignores_bad_sectors), "votes without the entries"),
        ((wal, "STEP_BYTES", 0), "followed the damage is replayed"),
        ((wal, "STEP_BYTES", 1), "appended to the bad sector"),
    ],
)
def test_a_broken_recovery_is_caught(monkeypatch, bug, says):
    monkeypatch.setattr(*bug)
    assert first_failure(range(40), lambda replica: None, says=says, kind=Sectors)
