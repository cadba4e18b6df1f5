"""Scheduled backups and their retention."""

import os
import shutil
from pathlib import Path

import pytest

import exdbsql
from exdbsql.backup.schedule import BackupSchedule
from exdbsql.common.schedule import running
from exdbsql.daemon.config import check_config
from waiting import eventually

from ..real_nodes import nodes


def schedule(database, folder, name="my/db", interval_s=0.01):
    return BackupSchedule(database.backups, folder, name, interval_s=interval_s, keep=2, all_nodes=True)


def run(database, scheduled, times):
    return [scheduled.run_once() and Path(database.backups.schedule.last_file).name for _ in range(times)]


def test_retention_deletes_only_old_backups_of_this_node(database, tmp_path):
    foreign = ["my_db-before-upgrade.backup", *run(database, schedule(database, tmp_path, "my/db-node1"), 1)]
    (tmp_path / foreign[0]).touch()
    (tmp_path / "my_db.partial.0a1b2c3d.partial").touch()
    written = run(database, schedule(database, tmp_path), 4)
    assert set(os.listdir(tmp_path)) == {*foreign, *written[2:]}
    schedule(database, tmp_path)
    assert exdbsql.verify(database.backups.schedule.last_file).checked == [tmp_path / written[-1]]


def test_the_backups_of_another_database_are_kept(database, tmp_path):
    before = run(database, schedule(database, tmp_path), 3)
    with exdbsql.connect() as con:
        after = run(con.session._database, schedule(con.session._database, tmp_path), 3)
    assert set(os.listdir(tmp_path)) == {*before[1:], *after[1:]}


def test_a_directory_keeps_its_generation_until_it_is_emptied(tmp_path):
    written = []
    for is_emptied in (False, True, False):
        with exdbsql.connect(tmp_path / "db") as con:
            written += run(con.session._database, schedule(con.session._database, tmp_path / "saved"), 2)
        if is_emptied:
            shutil.rmtree(tmp_path / "db")
    assert set(os.listdir(tmp_path / "saved")) == set(written[2:])


@pytest.mark.slow
def test_partial_backups_are_marked_and_displace_no_complete_one(tmp_path):
    def stored(suffix):
        return sorted(path.name for path in folder.glob(f"*{suffix}"))

    folder = tmp_path / "saved"
    with nodes(tmp_path, (1, 1, 1)) as cluster:
        database = cluster.databases[0]
        complete = run(database, schedule(database, folder), 2)
        cluster.crash(2)
        for _ in ("retries", "after a restart"):
            assert run(database, schedule(database, folder, interval_s=3600), 2) == [False, False]
            (first,) = stored(".partial-backup")
        status = database.backups.schedule
        assert (status.failures, Path(status.last_file).name) == (2, complete[-1])
        assert "node 2 is not reachable" in status.last_error
        assert exdbsql.verify(folder / first).backup.missing_nodes == (1, 2)
        cluster.crash(1)
        eventually(lambda: not cluster.node(0).quorum_report().has_quorum)
        assert run(database, schedule(database, folder), 3) == [False] * 3
        assert "wrote the partial backup" in database.backups.schedule.last_error
        assert stored(".backup") == complete
        assert [exdbsql.verify(folder / one).backup.is_current for one in stored(".partial-backup")] == [False, False]


def test_the_schedule_of_a_detached_node_reports_failures(tmp_path):
    with nodes(tmp_path) as cluster:
        cluster.connect(1).detach()
        database = cluster.databases[1]
        assert run(database, schedule(database, tmp_path / "saved", interval_s=3600), 2) == [False, False]
        status = database.backups.schedule
        assert (status.failures, status.last_success) == (2, None) and "it is detached" in status.last_error
        (stored,) = (tmp_path / "saved").iterdir()
        assert (stored.suffix, exdbsql.verify(stored).backup.missing_nodes) == (".partial-backup", (0,))


def test_the_last_backup_with_the_rows_of_a_former_member_is_kept(tmp_path, caplog):
    folder = tmp_path / "saved"
    with nodes(tmp_path, (1, 1, 1)) as cluster:
        database, con = cluster.databases[0], cluster.connect(0)
        cluster.connect(2).execute("INSERT INTO l VALUES (1)")
        con.backup(tmp_path / "manual")
        last = run(database, schedule(database, folder), 2)[-1]
        cluster.connect(2).detach()
        eventually(lambda: len(cluster.node(0).quorum_report().members) == 2)
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)rows of node 2, which the new.*--replace"):
            con.backup(tmp_path / "manual")
        later = run(database, schedule(database, folder), 3)
        assert set(os.listdir(folder)) == {last, *later[1:]}
        assert f"{last} until you delete it: later backups lack the LOCAL and DISTRIBUTED rows of node 2" in caplog.text
        cluster.connect(2).attach()
        cluster.ready()
        assert run(database, schedule(database, folder), 2) == sorted(os.listdir(folder))


def test_a_repeated_time_replaces_no_backup(database, tmp_path, monkeypatch):
    monkeypatch.setattr(database.engine, "clock_us", lambda: 10**15)
    run(database, schedule(database, tmp_path), 2)
    assert len(os.listdir(tmp_path)) == 2


def test_backups_from_a_clock_that_was_ahead_neither_delay_nor_displace_others(database, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(database.engine, "clock_us", lambda clock=database.engine.clock_us: clock() + 10**12)
        run(database, schedule(database, tmp_path), 2)
    assert schedule(database, tmp_path).pause_s() == 0
    assert run(database, schedule(database, tmp_path), 2) == sorted(os.listdir(tmp_path))


def test_a_failure_is_reported_and_retried(database, tmp_path, caplog):
    folder = tmp_path / "backups"
    scheduled = schedule(database, folder)
    shutil.rmtree(folder)
    folder.touch()
    with running(scheduled):
        eventually(lambda: database.backups.schedule.failures)
        assert "not a directory" in database.backups.schedule.last_error
        folder.unlink()
        eventually(lambda: database.backups.schedule.successes >= 3)
    assert len(os.listdir(folder)) == 2
    assert "scheduled backup failed" in caplog.text


def configured(**keys):
    values = {"database": {"name": "db", "schema": "s.sql", "is_disk": False}, "backup": {"directory": "b", **keys}}
    return check_config(values, Path("node.toml")).backup


def test_configuration():
    assert [configured(interval=text).interval_s for text in ("30s", "15 min", "6h", "1d")] == [30, 900, 21600, 86400]
    for key, value, message in (("interval", "0s", "a duration"), ("keep", 0, "greater"), ("kep", 1, "mean keep")):
        with pytest.raises(exdbsql.InterfaceError, match=f"backup.{key}: .*{message}"):
            configured(**{key: value})
