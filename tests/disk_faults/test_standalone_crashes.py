"""Power cuts and I/O errors at every file operation of a standalone database, including its recovery."""

import errno
import os
from contextlib import closing, contextmanager, suppress

import pytest
from crash_recorder import Checker, Recorder
from crash_states import after_power_cut, write_state
from crash_workload import DICTIONARY, SCHEMA, commit, committed, verified

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.log import padding
from exdbsql.engine.placement import settings
from exdbsql.schema.types import column_batches

FOLDER = "new/db"


@contextmanager
def opened(root, schema=DICTIONARY):
    storage = Storage.open(root / FOLDER, schema)
    with closing(Database("db", storage.engine, storage=storage)) as database, closing(database.connect()) as con:
        con.autocommit = True
        yield con, storage


def log_size(root):
    return sum(len(path.read_bytes()[12:].rstrip(padding.BYTE)) for path in sorted((root / FOLDER).glob("*.wal"))[-1:])


def recover(root):
    result, size = verified(root / FOLDER), log_size(root)
    with closing(Storage.open(root / FOLDER, DICTIONARY)) as storage:
        if size:
            assert bool(result.warnings) == (log_size(root) < size)
        return committed(storage.engine), max(storage.engine.sequences.upcoming.values(), default=1)


def expect(found, commits=frozenset(), refused=frozenset(), value=0):
    numbers, next_value = found
    assert commits <= numbers, f"lost {commits - numbers}"
    assert not refused & numbers, f"refused, but present: {refused & numbers}"
    assert next_value > value, "a sequence repeats a value"


@pytest.fixture
def checker(tmp_path):
    return Checker(tmp_path / "crashed", recover, expect)


def acknowledge(disk, *numbers, kind="commits"):
    disk.promise(**{kind: {*disk.promised.get(kind, ()), *numbers}})


def lifetime(root, **faults):
    """Creation, both kinds of commit, an incremental and a complete checkpoint, and a clean shutdown."""
    with Recorder(root, **faults) as disk:
        with opened(root) as (con, storage):
            for number in range(7):
                is_synchronous = number in (0, 3, 5)
                con.execute(f"SET synchronous_commit = {'on' if is_synchronous else 'off'}")
                commit(con, number)
                if is_synchronous:
                    acknowledge(disk, *range(number + 1))
                if number == 0:
                    disk.promise(value=con.execute("SELECT nextval('s')").fetchone()[0])
                elif number == 2:
                    storage._checkpoints.begin(storage._content)
                elif number == 5:
                    storage.write_checkpoint()
        acknowledge(disk, 6)
    return disk


def restart(disk, promised):
    """Rows that a recovered database has shown must stay, like its new commits."""
    with disk:
        disk.promise(**promised)
        with opened(disk.root) as (con, storage):
            acknowledge(disk, *committed(storage.engine))
            commit(con, 99)
            acknowledge(disk, 99)
    return disk.points


def check_restarts_after_kill(tmp_path, checker, omit=None):
    for point in lifetime(tmp_path / "first").points:
        if point.call != "promise":
            checker.check(restart(Recorder(tmp_path / "second", killed_at=point, omit=omit), point.promised))


@pytest.mark.slow
def test_power_cut(tmp_path, checker):
    checker.check(lifetime(tmp_path / "disk").points)
    assert checker.states > 100


@pytest.mark.slow
def test_a_requested_checkpoint_makes_asynchronous_commits_durable(tmp_path, checker):
    with Recorder(tmp_path / "disk") as disk, opened(disk.root) as (con, _):
        con.execute("SET synchronous_commit = off")
        for number in range(2):
            commit(con, number)
            con.execute("CHECKPOINT")
            acknowledge(disk, number)
    checker.check(disk.points)
    assert checker.states > 20


@pytest.mark.slow
@pytest.mark.parametrize("held", ["2.wal", "2.checkpoint"])
def test_power_cut_while_windows_keeps_an_obsolete_file(tmp_path, checker, monkeypatch, held):
    def unlink(path, real=os.unlink, **options):
        if str(path).startswith(str(tmp_path / "disk")) and str(path).endswith(held):
            raise PermissionError(errno.EACCES, "the file is being used by another process", path)
        real(path, **options)

    monkeypatch.setattr(os, "unlink", unlink)
    with opened(tmp_path / "disk") as (con, _):
        commit(con, 0)
    with Recorder(tmp_path / "disk") as disk:
        acknowledge(disk, 0)
        for number in (3, 5):
            with opened(disk.root) as (con, storage):
                storage.write_checkpoint()
                commit(con, number)
                acknowledge(disk, number)
    assert len(list((disk.root / FOLDER).glob(f"*[24]{held[1:]}"))) == 2
    checker.check(disk.points)


@pytest.mark.slow
def test_power_cut_with_rows_by_column(tmp_path, checker, monkeypatch):
    monkeypatch.setattr(column_batches, "FEWEST_ROWS", 1)
    checker.check(lifetime(tmp_path / "disk").points)
    assert checker.states > 100


@pytest.mark.soak
def test_power_cut_with_tables_on_disk(tmp_path, checker, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20))
    checker.check(lifetime(tmp_path / "disk").points)
    assert checker.states > 100
    for site in "_sync: sync file", "sync_copy: sync directory":
        with pytest.raises(AssertionError, match="power cut"):
            checker.check(lifetime(write_state((), tmp_path / "disk"), omit=site).points)


@pytest.mark.slow
def test_power_cut_after_a_killed_process_has_restarted(tmp_path, checker):
    check_restarts_after_kill(tmp_path, checker)


@pytest.mark.parametrize("step", [pytest.param(7, marks=pytest.mark.slow), pytest.param(1, marks=pytest.mark.soak)])
def test_second_power_cut_during_recovery(tmp_path, checker, step):
    points = lifetime(tmp_path / "first").points
    states = {state: point.promised for point in points for state in after_power_cut(point.inodes)}
    for state, promised in [*states.items()][::step]:
        checker.check(restart(Recorder(write_state(state, tmp_path / "second")), promised))


def try_commit(disk, con, number):
    try:
        commit(con, number)
        acknowledge(disk, number)
    except exdbsql.OperationalError as error:
        assert (error.sqlstate, "Input/output error" in error.message) == ("58030", True)
        if "Nothing was committed" in error.hint:
            acknowledge(disk, number, kind="refused")


def lifetime_with_error(root, **faults):
    """The application continues after an error, and then reopens the database."""
    with Recorder(write_state((), root), **faults) as disk:
        for first in (0, 6):
            with suppress(exdbsql.OperationalError), opened(root) as (con, storage):
                try_commit(disk, con, first)
                if first == 0:
                    with suppress(exdbsql.OperationalError):
                        storage.write_checkpoint()
                    try_commit(disk, con, 3)
        disk.fail = None
        with opened(root):
            pass
    return disk


def check_errors(tmp_path, checker, omit=None):
    for index, call in enumerate(lifetime_with_error(tmp_path / "disk").calls):
        print("failing call:", index, call)
        checker.check(lifetime_with_error(tmp_path / "disk", fail=index, omit=omit).points)


@pytest.mark.slow
def test_power_cut_after_each_call_has_failed(tmp_path, checker):
    check_errors(tmp_path, checker)


def check_accepted_schema(tmp_path, _=None, omit=None):
    updated = exdbsql.load_dictionary(SCHEMA + "CREATE TABLE later (id integer)")
    with opened(tmp_path / "disk") as (con, _):
        commit(con, 2)
    with Recorder(tmp_path / "disk", omit=omit) as disk, opened(disk.root, updated) as (con, _):
        con.execute("ALTER TABLE later ADD note text")

    def read(root):
        with opened(root, updated) as (_, storage):
            return committed(storage.engine), 1

    Checker(tmp_path / "crashed", read, expect).check(disk.points)


def test_an_accepted_schema_stays_accepted(tmp_path):
    check_accepted_schema(tmp_path)


@pytest.mark.slow
def test_each_omitted_sync_is_detected(tmp_path, checker):
    sites = {call for call in lifetime(tmp_path / "disk").calls if ": sync" in call}
    assert len(sites) >= 8
    for site in sorted(sites):
        print("omitted:", site)
        points = lifetime(write_state((), tmp_path / "disk"), omit=site).points
        with pytest.raises(AssertionError, match="power cut"):
            checker.check(points)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("check", "site"),
    [
        (check_restarts_after_kill, "WriteAheadLog.records: sync file"),
        (check_restarts_after_kill, "WriteAheadLog.records: sync directory"),
        (check_errors, "WriteAheadLog._remove_segment: sync directory"),
        (check_accepted_schema, "_append: sync file"),
        (check_accepted_schema, "_append: sync directory"),
    ],
)
def test_an_omitted_sync_of_recovery_is_detected(tmp_path, checker, check, site):
    with pytest.raises(AssertionError, match="power cut"):
        check(tmp_path, checker, site)
