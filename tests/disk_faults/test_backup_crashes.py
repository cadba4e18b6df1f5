"""Power cuts and I/O errors at every file operation of backups, their retention and restores."""

from contextlib import closing, suppress
from functools import partial

import pytest
from crash_recorder import Checker, Recorder
from crash_states import write_state
from crash_workload import DICTIONARY, commit, committed, verified

import exdbsql
from exdbsql.backup.in_memory import open_staged
from exdbsql.backup.schedule import BackupSchedule
from exdbsql.backup.trial_recovery import recover_node
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.log.wal import LogReader

NODE = exdbsql.ClusterParams(nwtype="TCP", nodeId=0, nodes=[exdbsql.ClusterNodeParams("127.0.0.1:1", 1)])


def versions(count):
    """Yield a database and a connection after each of several commits."""
    with closing(Database("db", Engine(DICTIONARY))) as database, closing(database.connect()) as con:
        con.autocommit = True
        for number in range(count):
            commit(con, number)
            yield database, con


def overwrite(disk):
    for _, con in versions(2):
        with suppress(exdbsql.OperationalError):
            disk.promise(rows=con.backup(disk.root / "one.backup").rows)


def schedule(disk):
    options = {"interval_s": 1, "keep": 1, "all_nodes": False}
    for number, (database, _) in enumerate(versions(2), 1):
        with suppress(exdbsql.OperationalError):
            if BackupSchedule(database.backups, disk.root / "saved", "db", **options).run_once():
                disk.promise(rows=2 * number)


def rows_of_backups(root):
    return max((exdbsql.verify(path).backup.rows for path in root.rglob("*.backup")), default=0)


def restore(disk, params=None, is_disk=True):
    try:
        exdbsql.restore(disk.root.with_name("source"), disk.root / "db", DICTIONARY, params, is_disk=is_disk, token="a")
        disk.promise(rows=6)
    except exdbsql.OperationalError as error:
        assert error.sqlstate == "58030"
        assert not any(path.is_file() for path in disk.root.rglob("*"))


def open_standalone(folder):
    with closing(Storage.open(folder)) as storage:
        return committed(storage.engine)


def open_node(folder):
    return committed(recover_node(LogReader(folder / "node-0"), 0).engine)


def open_in_memory(folder):
    with open_staged(folder, None) as staged:
        return committed(staged.standalone_engine(None, True))


def restored_rows(read_commits, root):
    """The directory is empty, refused or complete."""
    if not any(path.is_file() for path in root.rglob("*")):
        return 0
    if any(root.rglob("restore-in-progress")):
        for use in (verified, read_commits):
            with pytest.raises(exdbsql.OperationalError, match="unfinished restore"):
                use(root / "db")
        return 0
    assert verified(root / "db").warnings == []
    assert read_commits(root / "db") == {0, 1, 2}
    return 6


def expect(found, rows=0):
    assert found >= rows


SCENARIOS = {
    "overwrite": (overwrite, rows_of_backups),
    "schedule": (schedule, rows_of_backups),
    "restore": (restore, partial(restored_rows, open_standalone)),
    "restore node": (partial(restore, params=NODE), partial(restored_rows, open_node)),
    "restore in memory": (partial(restore, is_disk=False), partial(restored_rows, open_in_memory)),
}


@pytest.fixture
def source(tmp_path):
    for _, con in versions(3):
        con.backup(tmp_path / "source")
    return tmp_path / "source"


@pytest.fixture
def run(tmp_path, source, scenario):
    work, read = SCENARIOS[scenario]
    checker = Checker(tmp_path / "crashed", read, expect)

    def run(**faults):
        with Recorder(write_state((), tmp_path / "disk"), **faults) as disk:
            work(disk)
        checker.check(disk.points)
        return disk

    return run


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_power_cut(run):
    assert run().promised["rows"] >= 4


@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_power_cut_after_each_call_has_failed(run):
    for index, call in enumerate(run().calls):
        assert run(fail=index).calls[index] == call


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scenario", "site"),
    [
        ("overwrite", "atomic_write: sync file"),
        ("overwrite", "atomic_write: sync directory"),
        ("schedule", "make_folder: sync directory"),
        ("schedule", "BackupSchedule._write: sync directory"),
        ("restore", "_new_folder: sync directory"),
        ("restore", "CheckpointFile.finish: sync file"),
        ("restore", "_empty: sync directory"),
    ],
)
def test_an_omitted_sync_is_detected(run, site):
    with pytest.raises(AssertionError, match="power cut"):
        run(omit=site, fail=len(run().calls) - 1 if site.startswith("_empty") else None)


def test_the_used_copy_of_an_in_memory_node_does_not_reappear(tmp_path, source):
    def is_waiting(root):
        with open_staged(root, NODE) as staged:
            assert (verified(root) is None) == (staged is None)
            return staged is not None

    def expect_removal(found, is_removed=False):
        assert not (found and is_removed)

    def check(root, omit=None):
        exdbsql.restore(source, root, DICTIONARY, NODE, is_disk=False, token="a")
        with Recorder(root, omit=omit) as disk, open_staged(root, NODE) as staged:
            staged.remove()
            disk.promise(is_removed=True)
        Checker(tmp_path / "crashed", is_waiting, expect_removal).check(disk.points)

    check(tmp_path / "correct")
    with pytest.raises(AssertionError, match="power cut"):
        check(tmp_path / "mutated", "StagedBackup.remove: sync directory")
