"""A running database keeps its sound tables beside a damaged file, and replaces the file when it can."""

from contextlib import closing, contextmanager

import pytest

import exdbsql
from exdbsql.engine.disk import ticker
from exdbsql.engine.placement import settings
from waiting import eventually


@contextmanager
def opened(folder):
    with closing(exdbsql.connect(folder)) as con:
        con.autocommit = True
        yield con, con.session.engine.disk


def create(folder, rows):
    with opened(folder) as (con, _):
        for name in "early", "lost", "late":
            con.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, v text) WITH (storage = disk)")
            con.execute(f"INSERT INTO {name} SELECT g, md5('{name}' || g) FROM generate_series(1, {rows}) g")
        con.session._database.storage.write_checkpoint()


def flip(path, at):
    with path.open("r+b") as file:
        byte = file.read()[at]
        file.seek(at)
        file.write(bytes([byte ^ 1]))


@pytest.fixture(autouse=True)
def short_ticks_and_default_buffers(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    monkeypatch.setattr(ticker, "TICK_S", 0.02)


@pytest.mark.parametrize("removal", ["DROP TABLE lost", "TRUNCATE lost"])
@pytest.mark.parametrize("restarts", [False, True])
def test_the_damage_ends_with_its_table(tmp_path, removal, restarts):
    create(folder := tmp_path / "db", 800)
    (path,) = folder.rglob("*.sst")
    flip(path, path.stat().st_size // 2)
    with opened(folder) as (con, disk):
        with pytest.raises(exdbsql.OperationalError, match='could not read table "lost": a table file is damaged'):
            con.execute("SELECT max(v) FROM lost")
        con.execute("INSERT INTO early VALUES (0)")
        assert "lost" in disk.damage
        if restarts:
            disk._rebuilding.stop()
        con.execute(removal)
        eventually(lambda: restarts or not disk.damage)
    with opened(folder) as (con, disk):
        con.execute("INSERT INTO late VALUES (0)")
        eventually(lambda: disk.scrubbing.wake() or not (path.exists() or disk.damage))
        assert con.execute("SELECT count(*) FROM early JOIN late USING (id)").fetchall() == [(801,)]
    exdbsql.verify(folder)


@pytest.mark.parametrize("pattern", ["*.checkpoint", "*.wal", "0*.tables/MANIFEST*", "memory"])
def test_a_checkpoint_replaces_a_damaged_file(tmp_path, pattern, caplog):
    if pattern != "memory":
        create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        con.execute("CREATE TABLE t AS SELECT 7 AS n")
        (path,) = tmp_path.glob(pattern.replace("memory", "*.checkpoint"))
        flip(path, path.stat().st_size // 2)
        eventually(lambda: disk.scrubbing.wake() or not (path.exists() or disk.damage))
    assert [str(path) in one.message for one in caplog.records if one.levelname == "ERROR"] == [True]
    with opened(tmp_path) as (con, _):
        assert con.execute("TABLE t").fetchall() == [(7,)]
