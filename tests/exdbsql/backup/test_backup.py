"""Backups of a standalone database, embedded and over the network."""

import asyncio
import contextlib
import errno
import os
import stat
from pathlib import Path

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql import api
from exdbsql.backup import source
from exdbsql.engine.durability import image
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.shell.cli import main
from waiting import eventually

EVERYTHING = [
    "CREATE SCHEMA shop",
    "CREATE TYPE mood AS ENUM ('sad', 'glad')",
    "CREATE DOMAIN price AS numeric(8, 2) CHECK (VALUE > 0)",
    "CREATE TABLE shop.item (id serial PRIMARY KEY, m mood, p price, j jsonb, a text[], d date, f float8, b bytea)",
    """INSERT INTO shop.item VALUES (DEFAULT, 'glad', 1.50, '{"a": [1]}', '{ä,NULL}', 'infinity', 'NaN', '\\x00ff')""",
    "CREATE TYPE offer AS (m mood, items shop.item[])",
    "CREATE TABLE sale (item integer REFERENCES shop.item, note text, o offer)",
    "INSERT INTO sale VALUES (1, NULL), (1, NULL), (1, 'A')",
    "UPDATE sale SET o = ROW('sad', ARRAY(SELECT i FROM shop.item i))",
    "CREATE UNIQUE INDEX ON sale (lower(note))",
    "CREATE VIEW moods AS SELECT m FROM shop.item",
    "CREATE MATERIALIZED VIEW sold AS SELECT count(*) FROM sale",
    "INSERT INTO sale VALUES (1, 'after the refresh')",
    "CREATE ROLE clerk LOGIN PASSWORD 'secret'",
    "GRANT SELECT ON sale TO clerk",
    "COMMENT ON TABLE sale IS 'it''s sold'",
    "CREATE FUNCTION shop.twice(a int) RETURNS int RETURN a * 2",
    "CREATE TRIGGER same BEFORE UPDATE ON sale FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()",
    "CREATE DATABASE other",
    "CREATE TEMPORARY TABLE fleeting (a integer)",
]


@pytest.fixture
def small_pieces(monkeypatch):
    monkeypatch.setattr(source, "PIECE_BYTES", 100)
    monkeypatch.setattr(image, "ROWS", 10)


def reopened(path):
    exdbsql.restore(path, path.with_name("restored"))
    con = exdbsql.connect(path.with_name("restored"))
    con.autocommit = True
    return con


def test_everything_survives(con, database, tmp_path, query):
    con.autocommit = True
    for statement in EVERYTHING:
        con.execute(statement)
    with database.connect("other") as other:
        other.execute("CREATE TABLE elsewhere AS SELECT 42 AS a")
    path, reports = tmp_path / "b", []
    info = con.backup(path, all_nodes=True, progress=lambda *report: reports.append(report))
    assert (reports[0], reports[-1]) == ((0, 7), (7, 7))
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    checked = exdbsql.verify(path, digests=True)
    assert checked.backup == info
    with reopened(path) as new:
        assert dictionary_to_wire(new.session.engine.dictionary) == dictionary_to_wire(database.dictionary)
        for table in ("shop.item", "sale", "sold"):
            sql = f"SELECT table_digest('{table}')"
            assert query(new, sql) == query(con, sql) == [(checked.digests[table, None],)]
        assert query(new, "SELECT * FROM moods, sold") == [("glad", 3)]
        assert query(new, "INSERT INTO shop.item DEFAULT VALUES RETURNING id") == [(2,)]
        new.execute("INSERT INTO sale VALUES (2, 'b')")
        for row in ("(1, 'a')", "(9, 'c')"):
            with pytest.raises(exdbsql.IntegrityError):
                new.execute(f"INSERT INTO sale VALUES {row}")
        with exdbsql.Connection(new.session.open_sibling("other")) as other:
            assert query(other, "SELECT * FROM elsewhere") == [(42,)]
        new.execute("SET ROLE clerk")
        assert query(new, "SELECT count(*) FROM sale") == [(5,)]
        with pytest.raises(exdbsql.ProgrammingError, match="permission denied"):
            new.execute("DELETE FROM sale")


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["", "DISTRIBUTED"])
@pytest.mark.parametrize(
    "change",
    [
        "TRUNCATE a RESTART IDENTITY",
        "DROP TABLE a; CREATE TABLE a (other date)",
        "ALTER TABLE a ADD c integer DEFAULT 5; UPDATE a SET v = 'new'",
        "ALTER TABLE a RENAME TO b; DELETE FROM b WHERE id % 2 = 0",
        "UPDATE a SET id = -id",
    ],
)
def test_changes_during_a_backup_are_not_in_it(kind, change, tmp_path, query, small_pieces):
    pending = change.split(";")

    def interfere(done, total):
        if 0 < done < total and pending:
            con.execute(pending.pop(0))

    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute(f"CREATE {kind} TABLE a (id serial PRIMARY KEY, v text)")
        con.execute("INSERT INTO a (v) SELECT md5(i::text) FROM generate_series(1, 100) i")
        before, dots = query(con, "SELECT * FROM a"), con.session.engine.table("a").distributed
        versions = dots and (dict(dots.items()), dict(dots.vector))
        con.backup(tmp_path / "b", progress=interfere)
    assert not pending
    with reopened(tmp_path / "b") as new:
        assert sorted(query(new, "SELECT * FROM a")) == before
        assert query(new, "SELECT nextval('a_id_seq')") == [(101,)]
        dots = new.session.engine.table("a").distributed
        assert versions == (dots and (dict(dots.items()), dict(dots.vector)))


def test_the_open_transaction_is_neither_saved_nor_ended(con, tmp_path):
    con.execute("CREATE TABLE pending AS SELECT 1 AS a")
    assert con.backup(tmp_path / "b").rows == 0
    con.commit()
    assert con.backup(str(tmp_path / "b")).rows == 1
    assert con.transaction_state == "idle"


def test_only_a_superuser_can_back_up(con, tmp_path):
    con.autocommit = True
    con.execute("CREATE ROLE clerk")
    con.execute("SET ROLE clerk")
    with pytest.raises(exdbsql.ProgrammingError, match="must be superuser to back up"):
        con.backup(tmp_path / "b")
    assert os.listdir(tmp_path) == []


def fail(error):
    raise error


@pytest.mark.parametrize("cause", ["cancel", "interrupt", "close", "disk", "nested"])
def test_an_interrupted_backup_leaves_the_good_file(cause, con, database, tmp_path, monkeypatch):
    path = tmp_path / "b"
    con.backup(path)
    good = path.read_bytes()
    full = OSError(errno.ENOSPC, "No space left on device")
    action, expected, message = {
        "cancel": (con.cancel, exdbsql.OperationalError, "canceling backup"),
        "interrupt": (lambda: fail(KeyboardInterrupt()), KeyboardInterrupt, None),
        "close": (con.close, exdbsql.Error, "closed|canceling"),
        "disk": (lambda: monkeypatch.setattr(os, "fsync", lambda _: fail(full)), exdbsql.OperationalError, "No space"),
        "nested": (lambda: con.backup(path), exdbsql.BusyError, "already running"),
    }[cause]
    with pytest.raises(expected, match=message):
        con.backup(path, progress=lambda *_: action())
    assert (os.listdir(tmp_path), path.read_bytes()) == (["b"], good)
    eventually(lambda: len(database.engine.snapshots) == 0)


def test_a_transfer_error_is_detected(con, tmp_path, monkeypatch):
    monkeypatch.setattr(source, "_in_pieces", lambda parts: [b"".join(parts)[1:]])
    with pytest.raises(exdbsql.OperationalError, match="arrived incomplete or damaged"):
        con.backup(tmp_path / "b")
    assert os.listdir(tmp_path) == []


def test_unsuitable_paths(tmp_path):
    (tmp_path / "notes").write_text("mine")
    os.mkfifo(tmp_path / "pipe")
    cases = {"notes": "is not a backup", "pipe": "not a regular file", ".": "not a regular", "no/b": "No such file"}
    with exdbsql.connect() as con:
        for name, message in cases.items():
            with pytest.raises(exdbsql.OperationalError, match=message):
                con.backup(tmp_path / name)
        for name in (None, "", "a\0", con):
            with pytest.raises(exdbsql.InvalidParameterError, match="expected a path"):
                con.backup(name)
    assert sorted(os.listdir(tmp_path)) == ["notes", "pipe"]
    assert (tmp_path / "notes").read_text() == "mine"


def test_a_backup_replaces_only_one_of_the_same_database(tmp_path):
    def back_up(folder, *words):
        exdbsql.connect(tmp_path / folder / "db").close()
        return CliRunner().invoke(main, ["backup", str(tmp_path / folder / "db"), str(path), *words])

    (path := tmp_path / "b").touch()
    assert back_up("first").exit_code == back_up("first").exit_code == 0
    for content, problem in (
        (path.read_bytes(), "is a backup of another database"),
        (path.read_bytes()[:40], "is damaged"),
        (Path(__file__).with_name("format1.backup").read_bytes(), "does not record which database"),
    ):
        path.write_bytes(content)
        refused = back_up("second")
        assert (refused.exit_code, path.read_bytes()) == (1, content)
        assert problem in refused.output and "--replace" in refused.output
        assert back_up("second", "--replace").exit_code == back_up("second").exit_code == 0
    path.write_text("mine")
    assert "is not a backup" in back_up("second", "--replace").output


def test_async_backup_and_its_cancellation(con, database, tmp_path):
    async def main():
        connection, loop = exdbsql.AsyncConnection(con), asyncio.get_running_loop()
        assert await connection.backup(tmp_path / "b") == exdbsql.verify(tmp_path / "b").backup

        def cancel(*_):
            loop.call_soon_threadsafe(task.cancel)
            eventually(task.done)

        task = asyncio.create_task(connection.backup(tmp_path / "canceled", progress=cancel))
        with contextlib.suppress(asyncio.CancelledError):
            await task
        await asyncio.to_thread(eventually, lambda: os.listdir(tmp_path) == ["b"])
        await asyncio.to_thread(eventually, lambda: len(database.engine.snapshots) == 0)
        await connection.close()

    asyncio.run(main())


@pytest.mark.parametrize("is_disk", [False, True])
def test_an_application_opens_the_result_with_its_original_schema(is_disk, tmp_path, query, monkeypatch):
    monkeypatch.setattr(api, "_runtime", None)
    exdbsql.init_runtime(is_disk=True)
    schema = exdbsql.load_dictionary("CREATE TABLE a (v integer); INSERT INTO a VALUES (1);")
    with exdbsql.open_database("app", schema, is_disk=is_disk, state_dir=tmp_path / "old") as old, old.connect() as con:
        con.execute("ALTER TABLE a ADD w integer DEFAULT 2")
        con.commit()
        con.backup(tmp_path / "b")
    exdbsql.restore(tmp_path / "b", tmp_path / "new", is_disk=is_disk)
    with exdbsql.open_database("app", schema, is_disk=is_disk, state_dir=tmp_path / "new") as new, new.connect() as con:
        con.execute("INSERT INTO a VALUES (3)")
        assert query(con, "SELECT * FROM a ORDER BY v") == [(1, 2), (3, 2)]
