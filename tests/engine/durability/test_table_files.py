"""Tables on disk in the checkpoints and the recovery of a standalone database."""

import shutil
import tracemalloc
from contextlib import closing, contextmanager
from random import Random

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.disk import rocks, ticker
from exdbsql.engine.disk.errors import disk_error
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.placement import settings
from waiting import eventually

ROWS = 300
WIDTH = 20_000


@pytest.fixture(autouse=True)
def on_disk(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=4 << 20))
    monkeypatch.setattr(ticker, "TICK_S", 0.02)


@contextmanager
def opened(folder):
    storage = Storage.open(folder)
    with closing(Database("db", storage.engine, storage=storage)) as database, closing(database.connect()) as con:
        con.autocommit = True
        con.execute("SET synchronous_commit = off")
        yield con, storage


def fill(con, rows=ROWS, width=10):
    con.execute("CREATE TABLE IF NOT EXISTS item (n integer, body bytea)")
    con.execute("CREATE INDEX IF NOT EXISTS by_n ON item (n)")
    for n in range(rows):
        con.execute("INSERT INTO item VALUES (?, ?)", [n, Random(n).randbytes(width)])


def count(con, where="true"):
    return con.execute(f"SELECT count(body) FROM item WHERE {where}").fetchone()[0]


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def folder(tmp_path):
    with opened(tmp_path / "db") as (con, storage):
        fill(con)
        storage.write_checkpoint()
    return tmp_path / "db"


def test_a_start_reads_and_writes_no_rows(folder, monkeypatch):
    with opened(folder) as (con, storage):
        con.execute("CREATE UNIQUE INDEX ON item (md5(body))")
        storage.write_checkpoint()
    read, batches = rocks.Cursor.read, []
    monkeypatch.setattr(rocks.Cursor, "read", lambda *given: batches.append(read(*given)) or batches[-1])
    with opened(folder) as (con, storage):
        assert sum(len(keys) for keys, _ in batches) < 5
        assert storage.engine.disk.work_s == 0
        fill(con, 10, width=5)
        assert (count(con), count(con, "n = 7")) == (ROWS + 10, 2)


def test_a_checkpoint_has_the_files_of_its_position(folder, tmp_path):
    with opened(folder) as (con, storage):
        storage._checkpoints.begin(storage._content)
        con.execute("DELETE FROM item WHERE n < 10")
        con.execute("UPDATE item SET n = n + 1")
        eventually(lambda: not storage.has_checkpoint_work)
    assert [path.suffix for path in sorted(folder.iterdir())] == [".checkpoint", ".tables", ".wal", "", ""]
    shutil.copytree(folder, tmp_path / "copy")
    shutil.rmtree(folder)
    with opened(tmp_path / "copy") as (con, storage):
        assert count(con, "n > 10") == ROWS - 10
        storage.engine.tables["item"].check()


def test_readers_change_nothing(folder):
    with opened(folder) as (con, _):
        fill(con, 10)
        assert exdbsql.verify(folder).checked == [folder]
    before = contents(folder)
    assert exdbsql.verify(folder).checked == [folder]
    assert contents(folder) == before


def test_a_missing_file_is_named(folder):
    (file := next(folder.glob("*.tables/*.sst"))).unlink()
    for use in (exdbsql.verify, Storage.open):
        with pytest.raises(exdbsql.OperationalError, match=f"{file} is missing") as caught:
            use(folder)
        assert caught.value.sqlstate == "XX001"


def test_a_damaged_block_is_named_and_never_read(folder):
    with opened(folder) as (con, storage):
        fill(con, 30, WIDTH)
        storage.write_checkpoint()
    file = max(folder.glob("*.tables/*.sst"), key=lambda path: path.stat().st_size)
    with file.open("r+b") as data:
        data.seek(file.stat().st_size // 2)
        data.write(b"damage")
    with opened(folder) as (con, _):
        for use in (lambda: count(con), lambda: exdbsql.verify(folder)):
            with pytest.raises(exdbsql.OperationalError, match=file.name) as caught:
                use()
            assert caught.value.sqlstate == "XX001"


@pytest.mark.parametrize("ddl", ["SELECT 1", "CREATE TABLE later (n integer)"])
def test_a_logged_commit_that_cannot_be_applied_is_recovered(folder, ddl):
    def fail(*_):
        raise disk_error(OSError("No space left on device"))

    with opened(folder) as (con, storage), con.session._database.connect() as other:
        con.execute("CREATE TABLE small (n integer PRIMARY KEY) WITH (storage = memory)")
        other.execute("BEGIN")
        other.execute("INSERT INTO small VALUES (2)")
        for statement in ("BEGIN", ddl, "INSERT INTO small VALUES (1)", "DELETE FROM item WHERE n = 1"):
            con.execute(statement)
        storage.engine.disk.write = fail
        for use in (con.commit, lambda: count(con), storage.write_checkpoint):
            with pytest.raises(exdbsql.OperationalError, match="has stopped.*No space") as caught:
                use()
            assert caught.value.sqlstate == "58030"
        assert other.execute("SELECT n FROM small").fetchall() == [(2,)]
        with pytest.raises(exdbsql.OperationalError, match="has stopped"):
            other.commit()
        assert storage.is_failing
    with opened(folder) as (con, _):
        assert (count(con), con.execute("SELECT n FROM small").fetchall()) == (ROWS - 1, [(1,)])


@pytest.mark.parametrize("limit", ["checkpoint_schedules.BUSY_WORK_S", "checkpoints.SMALL_LOG"])
def test_a_large_commit_returns_with_its_checkpoint(folder, monkeypatch, limit):
    monkeypatch.setattr(f"exdbsql.engine.durability.{limit}", 0.001)
    monkeypatch.setattr(ticker, "TICK_S", 1000)
    with opened(folder) as (con, storage):
        con.execute("INSERT INTO item SELECT * FROM item")
        assert storage._log.size < 100


def test_a_checkpoint_is_a_job_until_it_fails(folder, monkeypatch):
    seen = []

    def is_running():
        return any(job.kind == "checkpoint" for job in storage.engine.jobs.running())

    def fail(_):
        seen.append(is_running())
        raise disk_error(OSError("no copy"))

    with opened(folder) as (con, storage), monkeypatch.context() as patch:
        patch.setattr(storage.engine.disk, "save", fail)
        with pytest.raises(exdbsql.OperationalError, match="no copy"):
            con.execute("CHECKPOINT")
        assert set(seen) == {True}
        eventually(lambda: not is_running())


def test_an_idle_database_saves_a_move(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    monkeypatch.setattr(checkpoint_schedules, "IDLE_WORK_S", 0.001)
    with opened(tmp_path) as (con, storage):
        fill(con)
        storage.engine.placement.move_to_disk(storage.engine.tables["item"])
        eventually(lambda: storage._log.table_files)


def size_of(folder):
    try:
        return sum(path.stat().st_size for path in folder.rglob("*"))
    except FileNotFoundError:
        return float("inf")


@pytest.mark.sampled
@pytest.mark.parametrize("statement", ["DROP TABLE item", "TRUNCATE item", "DELETE FROM item WHERE n > 3"])
def test_space_is_freed_without_traffic(tmp_path, statement):
    with opened(tmp_path) as (con, storage):
        fill(con, width=WIDTH)
        storage.write_checkpoint()
        assert size_of(tmp_path) > count(con) * WIDTH
        con.execute(statement)
        eventually(lambda: size_of(tmp_path) < ROWS * WIDTH / 4)


@pytest.mark.slow
@pytest.mark.parametrize("has_checkpoint", [True, False])
def test_rows_beyond_the_budget_are_recovered_within_it(tmp_path, monkeypatch, has_checkpoint):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    with opened(tmp_path) as (con, storage):
        fill(con, 1000, 30_000)
        if has_checkpoint:
            storage.write_checkpoint()
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("auto", 1 << 20, 4 << 20, 1 << 19))
    tracemalloc.start()
    try:
        with opened(tmp_path) as (con, _):
            assert tracemalloc.get_traced_memory()[1] < 12 << 20
            assert count(con) == 1000
    finally:
        tracemalloc.stop()


def test_closing_writes_a_checkpoint_that_is_due(tmp_path, monkeypatch, caplog):
    with opened(tmp_path / "db") as (con, _):
        fill(con, width=100)
        monkeypatch.setattr("exdbsql.engine.durability.checkpoints.SMALL_LOG", 0)
    assert "cannot write a checkpoint" not in caplog.text
    with opened(tmp_path / "db") as (con, storage):
        assert (storage.engine.disk.work_s, count(con)) == (0, ROWS)
