"""A standalone database with a log record that cannot be applied. tests/e2e/test_unapplied_entry.py has clusters."""

import subprocess
import sys

import pytest

import exdbsql
from exdbsql.backup.salvage import salvage
from exdbsql.engine.log.records import framed
from exdbsql.engine.mvcc.memory.store import MemoryStore


def fail(*arguments):
    raise ZeroDivisionError("a defect")


def files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def folder(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id int PRIMARY KEY)")
        for values in "1", "2", "generate_series(10, 30)", "3":
            con.execute(f"INSERT INTO t SELECT {values}")
    return tmp_path / "db"


def restored(backup):
    exdbsql.restore(backup, backup.with_suffix(".copy"))
    with exdbsql.connect(backup.with_suffix(".copy")) as con:
        return [key for (key,) in con.execute("SELECT id FROM t ORDER BY id")]


def test_the_backup_ends_before_the_failing_record(folder, tmp_path, monkeypatch):
    monkeypatch.setattr(MemoryStore, "apply_many", fail)
    with pytest.raises(exdbsql.OperationalError, match=r"(?s)log records 2 to 5 .* a defect.*exdbsql salvage"):
        exdbsql.connect(folder)
    before = files(folder)
    _, failure, omitted, _ = salvage(folder, tmp_path / "saved")
    assert (failure, omitted) == ("cannot apply log record 4 after the checkpoint: ZeroDivisionError: a defect", 2)
    assert restored(tmp_path / "saved") == [1, 2]
    assert files(folder) == before


def test_an_incomplete_last_write_does_not_excuse_the_failing_record(folder, tmp_path, monkeypatch):
    with max(folder.glob("*.wal")).open("ab") as segment:
        segment.write(framed(bytes(50))[:30])
    monkeypatch.setattr(MemoryStore, "apply_many", fail)
    assert salvage(folder, tmp_path / "saved").omitted == 2
    assert restored(tmp_path / "saved") == [1, 2]


def test_a_sound_directory_is_saved_whole(folder, tmp_path):
    assert salvage(folder, tmp_path / "saved")[1:] == (None, 0, [])
    assert restored(tmp_path / "saved") == [1, 2, 3, *range(10, 31)]


@pytest.mark.slow
def test_the_command_compiles_definitions_in_a_process_that_has_opened_no_database(folder, tmp_path):
    with exdbsql.connect(folder) as con:
        con.autocommit = True
        con.execute("CREATE FUNCTION f(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN -n; END'")
        con.execute("CREATE INDEX ON t (f(id))")
        con.execute("DELETE FROM t WHERE id > 1")
    subprocess.run([sys.executable, "-m", "exdbsql", "salvage", folder, tmp_path / "saved"], check=True)
    assert restored(tmp_path / "saved") == [1]


def test_a_directory_without_a_database(tmp_path):
    with pytest.raises(exdbsql.OperationalError, match="contains no database"):
        salvage(tmp_path, tmp_path / "saved")


def test_a_half_applied_commit_stops_the_database(folder, monkeypatch):
    with exdbsql.connect(folder) as con, monkeypatch.context() as patch:
        con.autocommit = True
        patch.setattr(MemoryStore, "apply_many", fail)
        patch.setattr(MemoryStore, "apply_again", fail)
        for text in "INSERT INTO t SELECT generate_series(100, 119)", "INSERT INTO t VALUES (4)":
            with pytest.raises(exdbsql.OperationalError, match=r"the database has stopped.*a defect"):
                con.execute(text)
    with exdbsql.connect(folder) as con:
        assert con.execute("SELECT count(*) FROM t").fetchall() == [(44,)]
