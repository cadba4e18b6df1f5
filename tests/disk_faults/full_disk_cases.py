"""Databases, backups and restores on a full tmpfs. test_full_disk.py runs these tests."""

import itertools
import os
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from random import Random

import pytest

import exdbsql
from exdbsql.engine.disk.rocks import Rocks
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.durability.checkpoints import Checkpoints
from exdbsql.engine.log.wal import CheckpointFile
from exdbsql.engine.placement import settings
from waiting import eventually

SIZE = 4 << 20
ROW = 20_000


@pytest.fixture
def mount(tmp_path):
    assert os.readlink("/proc/self/ns/mnt") != os.environ["OUTER_MOUNT_NAMESPACE"]

    def mount(path):
        path.mkdir(exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", path], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", path], check=True)
        return path

    with ExitStack() as stack:
        yield mount


@pytest.fixture
def small(mount, tmp_path):
    return mount(tmp_path / "small")


@contextmanager
def full(folder, free=0):
    with open(folder / "filler", "wb", buffering=0) as file, suppress(OSError):  # it may be full already
        file.truncate(file.write(bytes(SIZE)) - free)
    yield
    (folder / "filler").unlink()


@contextmanager
def no_space(folder):
    with pytest.raises(exdbsql.OperationalError, match="No space left on device") as caught:
        yield
    assert (caught.value.sqlstate, str(folder) in caught.value.message) == ("53100", True)


def take_free_space(folder):
    with open(folder / "more", "ab", buffering=0) as file, suppress(OSError):
        file.write(bytes(SIZE))


def insert(con, key):
    con.execute("INSERT INTO item VALUES (?, ?)", [key, Random(key).randbytes(ROW)])


def count(con):
    return con.execute("SELECT count(*) FROM item").fetchone()[0]


def filled(con, rows=10):
    con.autocommit = True
    con.execute("CREATE TABLE item (id integer PRIMARY KEY, body bytea)")
    for key in range(rows):
        insert(con, key)
    return con


def stored(folder):
    assert exdbsql.verify(folder).warnings == []
    with exdbsql.connect(folder) as con:
        return count(con)


def test_commits_resume_when_space_is_back(small):
    with filled(exdbsql.connect(small / "db")) as con:
        with full(small, free=5 * ROW):
            with no_space(small):
                for key in itertools.count(10):
                    insert(con, key)
            with no_space(small):
                con.execute("CREATE TABLE other AS SELECT * FROM item")
            assert count(con) == key > 10
        insert(con, key)
        con.execute("CREATE TABLE other (id integer)")
    assert stored(small / "db") == key + 1


def test_tables_on_disk_keep_a_reserve(small, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20, spill=100_000))
    with filled(exdbsql.connect(small / "db")) as con:
        with full(small, free=SIZE // 2), no_space(small):
            con.execute("INSERT INTO item SELECT id + 10 * g, body FROM item, generate_series(1, 100) g")
        with full(small, free=SIZE // 4):
            with no_space(small):
                for key in itertools.count(10):
                    insert(con, key)
            assert count(con) == key > 10
        insert(con, key)
        con.session._database.storage.write_checkpoint()
    with full(small, free=SIZE // 16), exdbsql.connect(small / "db") as con:
        assert count(con) == key + 1
        con.execute("TRUNCATE item")
        con.commit()
    assert stored(small / "db") == 0


def test_a_small_table_on_disk_needs_a_small_reserve(small):
    with filled(exdbsql.connect(small / "db")) as con:
        con.execute("CREATE TABLE other WITH (storage = disk) AS SELECT 1 AS n")
        for key in range(10, 20):
            insert(con, key)
    assert stored(small / "db") == 20


def test_a_database_opens_on_a_full_disk(small, tmp_path):
    filled(exdbsql.connect(small / "db")).close()
    (small / "db/lock").unlink()
    with full(small), exdbsql.connect(small / "db") as con:
        assert con.backup(tmp_path / "rescued").rows == 10
    assert stored(small / "db") == 10


@pytest.mark.parametrize("pages", range(4))
def test_creation_can_be_repeated(small, pages):
    with full(small, pages * os.statvfs(small).f_bsize), no_space(small):
        exdbsql.connect(small / "db")
    filled(exdbsql.connect(small / "db")).close()
    assert stored(small / "db") == 10


@pytest.mark.parametrize("free", [0, 4096, 5 * ROW])
def test_a_failed_checkpoint_leaves_nothing(small, free):
    with filled(exdbsql.connect(small / "db")) as con:
        (small / "db/ballast").unlink()
        with full(small, free), no_space(small):
            con.session._database.storage.write_checkpoint()
        assert not any(small.glob("db/*.new"))
        insert(con, 10)
    assert stored(small / "db") == 11


def test_a_requested_checkpoint_fails_until_space_is_back(small):
    with filled(exdbsql.connect(small / "db")) as con:
        (small / "db/ballast").unlink()
        with full(small):
            for _ in range(3):
                with no_space(small):
                    con.execute("CHECKPOINT")
        con.execute("CHECKPOINT")
    assert stored(small / "db") == 10


def test_the_log_takes_the_space_of_an_unfinished_checkpoint(small, caplog):
    with filled(exdbsql.connect(small / "db")) as con:
        storage = con.session._database.storage
        storage._checkpoints.begin(storage._content)
        insert(con, 10)
        assert any(small.glob("db/*.new"))
        storage.engine.disk.reserve.measure()
        (small / "db/ballast").unlink()
        with full(small):
            insert(con, 11)
        assert "no checkpoint could be written" in caplog.text
    assert stored(small / "db") == 12


@pytest.mark.parametrize("free", [0, 5 * ROW])
def test_backup_and_restore(small, free):
    with filled(exdbsql.connect()) as con:
        good = con.backup(small / "b")
        insert(con, 10)
        with full(small, free):
            with no_space(small):
                con.backup(small / "b")
            with no_space(small):
                exdbsql.restore(small / "b", small / "db")
            with no_space(small):
                exdbsql.restore(small / "b", small, is_disk=False)
        assert (os.listdir(small), exdbsql.verify(small / "b").backup) == (["b"], good)
        con.backup(small / "b")
    exdbsql.restore(small / "b", small / "db")
    assert stored(small / "db") == 11


@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize("removal", ["DROP TABLE waste", "TRUNCATE waste RESTART IDENTITY"])
def test_a_removal_makes_room_after_a_restart(small, monkeypatch, storage, removal):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage, cache=1 << 20))
    with filled(exdbsql.connect(small / "db")) as con:
        con.execute("CREATE TABLE waste (id serial, body bytea)")
        with no_space(small):
            while True:
                con.execute("INSERT INTO waste (body) VALUES (?)", [os.urandom(500)])
    with full(small), exdbsql.connect(small / "db") as con:
        con.autocommit, disk = True, con.session._database.engine.disk
        assert (count(con), "is full" in disk.shortage) == (10, True)
        for statement in ("UPDATE item SET id = -id", "CREATE INDEX ON item (id)", "SELECT lo_create(0)"):
            with no_space(small):
                con.execute(statement)
        take_free_space(small)
        con.execute(removal)
        eventually(lambda: disk.reserve.spare > SIZE // 8)
        assert not disk.shortage
        insert(con, 10)
    assert stored(small / "db") == 11


def with_waste(con, storage):
    filled(con, 20).execute(f"CREATE TABLE waste (body bytea) WITH (storage = {storage})")
    for _ in range(30):
        con.execute("INSERT INTO waste VALUES (?)", [os.urandom(ROW)])
    con.session._database.storage.write_checkpoint()
    return con


def has_freed_waste(small):
    with suppress(FileNotFoundError):
        files = [*small.glob("db/*.checkpoint"), *small.glob("db/*.tables/*.sst")]
        return 0 < sum(file.stat().st_size for file in files) < 25 * ROW


@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize(("owner", "step"), [(CheckpointFile, "write"), (Checkpoints, "follow")])
def test_a_drop_frees_its_files_although_another_program_takes_each_loan(small, monkeypatch, storage, owner, step):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("memory", cache=1 << 20))
    with_waste(exdbsql.connect(small / "db"), storage).close()
    original = getattr(owner, step)
    monkeypatch.setattr(owner, step, lambda *arguments: take_free_space(small) or original(*arguments))
    with full(small), exdbsql.connect(small / "db") as con:
        con.execute("DROP TABLE waste")
        con.commit()
        eventually(lambda: has_freed_waste(small))
    assert stored(small / "db") == 20


def test_a_compaction_that_loses_its_loan_leaves_room_for_a_checkpoint(small, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("memory", cache=1 << 20))
    with_waste(exdbsql.connect(small / "db"), "disk").close()
    compact, begin, lost = Rocks.compact, Checkpoints.begin, []

    def compact_without_loan(*arguments):
        if not lost:  # Later, the other program would also take the loans of a concurrent checkpoint.
            take_free_space(small)
            lost.append(True)
        compact(*arguments)

    monkeypatch.setattr(Rocks, "compact", compact_without_loan)
    monkeypatch.setattr(Checkpoints, "begin", lambda *arguments, **options: lost and begin(*arguments, **options))
    with full(small), exdbsql.connect(small / "db") as con:
        con.execute("DROP TABLE waste")
        con.commit()
        eventually(lambda: has_freed_waste(small))
    assert stored(small / "db") == 20


def test_a_checkpoint_that_does_not_fit_waits_for_a_removal(small, monkeypatch, caplog):
    now = [1.0]
    monkeypatch.setattr(checkpoint_schedules, "monotonic", lambda: now[0])
    with with_waste(exdbsql.connect(small / "db"), "memory") as con:
        con.execute("CREATE TABLE numbers AS SELECT generate_series(1, 100) AS n")
        os.truncate(small / "db/ballast", 30 * ROW)
        with full(small):
            database = con.session._database
            for n in range(100):
                now[0] += 1
                con.execute("DELETE FROM numbers WHERE n = ?", [n])
                while database.storage._checkpoints._tick():
                    pass
            assert len(list(small.glob("db/*.wal"))) < 10
            assert caplog.text.count("no checkpoint could be written") == 1
            con.execute("DROP TABLE waste")
            now[0] += 1
            eventually(lambda: not database.engine.disk.shortage)


def test_updates_do_not_fill_a_small_disk_with_log(small, monkeypatch):
    monkeypatch.setattr(checkpoint_schedules, "PAUSE_S", 0.0)
    with filled(exdbsql.connect(small / "db")) as con:
        for _ in range(3 * SIZE // ROW):
            con.execute("UPDATE item SET body = ? WHERE id = 0", [os.urandom(ROW)])
    assert stored(small / "db") == 10
