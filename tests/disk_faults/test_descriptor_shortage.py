"""A database resumes after the process has run out of file descriptors."""

import errno
import itertools
import os
import resource
import zoneinfo
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from unittest.mock import Mock, patch

import pytest
from crash_recorder import Checker, Recorder

import exdbsql
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError, disk_error
from exdbsql.engine.placement import settings
from exdbsql.schema.files import loads, shortages
from exdbsql.schema.versioning import outside_data
from waiting import eventually

pytestmark = pytest.mark.slow


@contextmanager
def no_descriptors():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def create(folder):
    con = exdbsql.connect(folder)
    con.autocommit = True
    con.execute("CREATE TABLE item (body bytea)")
    return con


def insert(con, size=20_000):
    try:
        return con.execute("INSERT INTO item VALUES (?)", [os.urandom(size)]).rowcount
    except exdbsql.OperationalError as error:
        assert (error.sqlstate, "Too many open files" in error.message) == ("53000", True)
        return 0


def stored(folder):
    with exdbsql.connect(folder) as con:
        return con.execute("SELECT count(*) FROM item").fetchone()[0]


@pytest.mark.rocksdb
def test_flushes_and_checkpoints_resume(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20))
    con = create(tmp_path)
    storage, rows = con.session._database.storage, insert(con)
    with no_descriptors():
        rows += sum(insert(con) for _ in range(100))
        storage._checkpoints.begin(storage._content)
        checkpoints = storage.counters.checkpoints
    assert rows < 30
    eventually(lambda: insert(con))
    eventually(lambda: storage.counters.checkpoints > checkpoints, deadline_s=60)
    assert sum(insert(con) for _ in range(100)) == 100
    with no_descriptors():
        con.close()
    assert stored(tmp_path) == rows + 101


def test_a_log_entry_waits_without_a_limit_until_the_node_closes(monkeypatch):
    monkeypatch.setattr(shortages, "DESCRIPTOR_WAIT_S", -1.0)
    disk, error = Disk(), disk_error(OSError(errno.EMFILE, os.strerror(errno.EMFILE)))
    disk.is_applying, read = True, Mock(side_effect=[error, b"row"] * 2)
    assert disk.repeat(error, read) == b"row"
    disk.is_closing = True
    with pytest.raises(DiskError, match="Too many open files"):
        disk.repeat(error, read)


@pytest.mark.memory_store
def test_each_opening_of_a_checkpoint_can_fail_before_a_power_cut(tmp_path):
    def expect(found, rows=0):
        assert found >= rows

    def opening(path, *arguments, real=os.open, **options):
        if "dir_fd" not in options and next(calls) >= allowed:  # the recorder passes that option
            raise OSError(errno.ENFILE, os.strerror(errno.ENFILE))
        return real(path, *arguments, **options)

    with create(tmp_path / "live") as con, Recorder(tmp_path / "live") as disk:
        storage = con.session._database.storage
        for allowed in range(5):
            for _ in range(2):
                calls = itertools.count()
                with patch.object(os, "open", opening), suppress(exdbsql.OperationalError):
                    storage.write_checkpoint()
            assert insert(con, 1)
            disk.promise(rows=allowed + 1)
        assert storage.counters.checkpoints > 1
    Checker(tmp_path / "crashed", stored, expect).check(disk.points)


def test_a_load_that_hides_a_shortage_is_not_cached():
    @loads.cached_load
    def names():
        with loads.exposing_shortage():
            shortage.enter_context(next(faults, nullcontext()))
            return sorted(zoneinfo.available_timezones())

    faults = iter([no_descriptors()])
    with ExitStack() as shortage, pytest.raises(OSError, match="Too many open files"):
        names()
    assert "Europe/Paris" in names()


@pytest.mark.parametrize("work", ["is_applying", "is_committing"])
def test_a_load_waits_only_during_a_commit(work, monkeypatch):
    monkeypatch.setattr(loads, "_committers", set())  # Other tests may have left databases that are committing.
    disk, read = Disk(), Mock(side_effect=[OSError(errno.EMFILE, os.strerror(errno.EMFILE)), "data"] * 2)
    with patch.object(disk, work, Mock(return_value=True)):
        assert loads.cached_load(read)() == "data"
    with pytest.raises(OSError, match="Too many open files"):
        loads.cached_load(read)()


def test_a_shortage_leaves_no_digest_without_its_zone():
    names = ("zone Pacific/Chatham",)
    with no_descriptors(), pytest.raises(OSError, match="Too many open files"):
        outside_data.matches((names, b""))
