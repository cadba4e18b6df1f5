"""Archiving, listing and restoring a standalone database."""

import os
import re
import shutil
import threading
import time
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.archive import archiver, restore, shipping
from exdbsql.archive.layout import list_series
from exdbsql.archive.reading import parse_time
from exdbsql.archive.retention import expired
from exdbsql.backup.stores import ObjectStore, open_store
from exdbsql.daemon.config import check_config
from exdbsql.daemon.node import open_configured
from exdbsql.database.folder_settings import RECORD
from exdbsql.engine.durability import history_replay
from exdbsql.engine.history import recorder, writer
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.metrics.prometheus import exposition
from exdbsql.monitoring.status import database_status
from exdbsql.shell.cli import main
from waiting import eventually

CREATE = "CREATE TABLE t (id serial PRIMARY KEY)"
INSERT = "INSERT INTO t DEFAULT VALUES"
PUT = ObjectStore.put


def down(*arguments, **options):
    raise exdbsql.OperationalError("the store is down", sqlstate="58030")


@pytest.mark.parametrize("name", ["db", None], ids=["durable", "memory"])
@pytest.mark.sampled
def test_every_moment_is_listed_and_restored(archive, name):
    steps = {
        CREATE: "define table t",
        "INSERT INTO t SELECT generate_series(1, 3000)": "insert t (3000)",
        "DELETE FROM t WHERE id > 2": "delete t (2998)",
        "ALTER TABLE t ADD note text DEFAULT 'x'": "define table t",
        "UPDATE t SET note = 'y' WHERE id = 1": "update t (1)",
        "CREATE TABLE big AS SELECT generate_series(1, 12000)": "define table big, insert big (12000)",
        "TRUNCATE big": "truncate big (12000)",
    }
    query, states = "SELECT t::text FROM t", []
    with archive.connect(name) as con:
        for statement in steps:
            con.execute(statement)
            states.append((datetime.now(UTC), sorted(row for (row,) in con.execute(query))))
        con.execute("DROP TABLE t")
    listed = archive.history()
    assert [line[2:] for line in listed] == [["exdb", text] for text in (*steps.values(), "drop table t")]
    for (moment, rows), following in zip(states, listed[1:], strict=True):
        assert archive.restored(query, to=moment) == archive.restored(query, before=following[0]) == rows
    assert archive.history("--action", "delete", "--table", "public.t") == listed[2:3]
    assert archive.history("--min-rows", 100, "--table", "t") == listed[1:3]
    assert archive.history("--since", listed[2][1], "--until", listed[3][1]) == listed[2:4]
    assert archive.history("--role", "other") == archive.history("--table", "other") == []
    assert "its partitions" in archive.run("history", "--table", "other").stderr
    assert archive.history("--action", "drop") == listed[-1:]
    assert "is intact" in archive.run("verify").stdout


def test_a_series_continues_over_restarts_and_openings_without_the_setting(archive):
    with archive.connect() as con:
        archive.write(con, CREATE, INSERT)
    with exdbsql.connect(archive.folder / "db", without_archive="pause") as con, exdbsql.connect(archive.folder / "db"):
        con.execute(INSERT)
        con.commit()
    with archive.connect() as con:
        (last,) = con.execute("SELECT nextval('t_id_seq')").fetchone()
    assert len(archive.objects("backups")) == 1
    assert archive.restored("SELECT count(*), nextval('t_id_seq') FROM t") == [(2, last + 1)]


def test_a_start_without_the_archive_needs_a_flag(archive):
    def run(command, *words):
        return CliRunner().invoke(main, [command, str(folder), *words], catch_exceptions=False)

    def serve(**keys):
        section = {"name": "db", "schema": os.devnull, "is_disk": True, "state_dir": str(folder), **keys}
        open_configured(check_config({"database": section}, folder / "node.toml")).close()

    folder = archive.folder / "db"
    with archive.connect() as con:
        archive.write(con, CREATE)
    (folder / RECORD).unlink()
    for start in (partial(exdbsql.connect, folder), serve):
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)To keep archiving.*--without-archive end") as caught:
            start()
        assert caught.value.sqlstate == "55000"
    assert "names no archive" in run("shell", "-c", INSERT).output
    for words in (
        ["backup", str(archive.folder / "b")],
        ["dump"],
        ["status"],
        ["shell", "--without-archive=pause", "-c", INSERT],
    ):
        assert run(*words).exit_code == 0
    archive.connect().close()
    assert archive.restored("SELECT count(*) FROM t") == [1]
    serve(without_archive="end")
    assert run("shell", "-c", INSERT).exit_code == 0
    assert not (folder / "history").exists()


def test_an_import_into_an_archived_directory_needs_a_flag(archive):
    archive.connect().close()
    (archive.folder / "db" / RECORD).unlink()
    (source := archive.folder / "t.csv").write_text("id\n1\n2\n")
    words = ["import", str(source), str(archive.folder / "db")]
    refused = CliRunner().invoke(main, words)
    assert refused.exit_code == 2 and "--without-archive pause" in refused.stderr
    assert CliRunner().invoke(main, [*words, "--without-archive=pause"]).exit_code == 0
    archive.connect().close()
    assert archive.restored() == [1, 2]


def test_a_pause_beyond_the_limit_does_not_end_the_archiving(archive):
    archive.connect(history_limit=1).close()
    with exdbsql.connect(archive.folder / "db", without_archive="pause") as con:
        history = con.session.engine.history
        first = history.segments()[0]
        con.autocommit = True
        con.execute("CREATE TABLE wide (v text)")
        for _ in range(3):
            con.execute("INSERT INTO wide SELECT md5(i::text) FROM generate_series(1, 5000) i")
            history.flush()
            history.trim()
        assert history.segments()[0].path != first.path
    (archive.folder / "db" / RECORD).unlink()
    with pytest.raises(exdbsql.OperationalError, match="names no archive"):
        exdbsql.connect(archive.folder / "db")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--to", "2001-01-01"], "the archive begins later"),
        (["--to", "2999-01-01 00:00 UTC"], "the archive ends earlier"),
        (["--to", "2999-01-01"], "omit --to"),
        (["--to", "noon"], "expected a time"),
        (["--to", ""], "expected a time"),
        (["--before", "7"], "has no commit 7"),
        (["--before", "x"], "expected a commit"),
        (["--before", "7", "--to", "2001-01-01"], "either"),
        (["--timeline", "x"], "has no timeline"),
        (["--node", "3"], "no rows of node 3"),
    ],
)
def test_no_other_moment_is_restored(archive, words, message):
    archive.connect().close()
    result = archive.run("restore", archive.folder / "new", *words)
    assert (result.exit_code, (archive.folder / "new").exists()) == (1, False)
    assert message in result.stderr


@pytest.mark.sampled
@pytest.mark.parametrize("harm", ["missing", "empty", "cut", "head", "swapped"])
def test_an_error_names_the_object_and_the_last_moment(archive, harm):
    with archive.connect() as con:
        archive.write(con, CREATE, *(f"INSERT INTO t VALUES ({n})" for n in (1, 2, 3)))
    listed, (*_, path, last) = archive.history(), archive.objects()
    data = path.read_bytes()
    path.unlink()
    if harm != "missing":
        forms = {"empty": b"", "cut": data[:-3], "head": data[:16] + b"\xff" + data[17:], "swapped": last.read_bytes()}
        path.write_bytes(forms[harm])
    for words in [["verify"], *(["restore", archive.folder / "new", *more] for more in ([], ["--to", listed[2][1]]))]:
        assert re.search(f"{path} is .*'{re.escape(listed[1][1])}'", archive.run(*words).stderr, re.DOTALL)
    assert archive.restored(to=listed[1][1]) == [1]
    assert archive.history() == listed[:2] + listed[3:]
    assert archive.run("history").exit_code == 1


def test_retention_keeps_each_moment_after_the_horizon(archive):
    with archive.connect(backup_interval=timedelta(milliseconds=30)) as con:
        for statement in (CREATE, *[INSERT] * 4):
            con.execute(statement)
            now = datetime.now(UTC).timestamp()
            eventually(lambda now=now: (archive.status(con).last_backup or 0) > now)
    listed, store, count = archive.history(), open_store(archive.path), len(archive.objects())
    for name in expired(list_series(store)[0], parse_time("", listed[2][1])):
        store.delete(name)
    assert len(archive.objects()) < count
    exdbsql.verify(archive.path)
    for path in archive.objects("backups")[1:]:  # An earlier backup stands in.
        path.write_bytes(b"")
    assert [len(archive.restored(before=line[0])) for line in listed[2:]] == [1, 2, 3]


def test_a_store_that_stays_down_leaves_a_gap_that_expires(archive, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 1)
    monkeypatch.setattr(recorder, "TRIM_S", 0)
    with archive.connect(history_limit=50_000) as con:
        archive.write(con, CREATE, INSERT)
        monkeypatch.setattr(ObjectStore, "put", down)
        before_gap = archive.objects("*")
        con.execute("INSERT INTO t SELECT generate_series(2, 20000)")
        within = datetime.now(UTC)
        con.execute("DELETE FROM t WHERE id > 2")
        eventually(lambda: archive.status(con).gaps and archive.status(con).is_failing)
        status = database_status(con._session._database)
        assert (status.archive.lag_s > 0, status.archive.gap_end) == (True, None)
        assert b"archive_gaps_total 1" in exposition(status)
        monkeypatch.setattr(ObjectStore, "put", PUT)
        eventually(lambda: archive.status(con).gap_end and not archive.status(con).is_failing)
    with pytest.raises(exdbsql.OperationalError, match="has a gap there"):
        archive.restored(to=within)
    assert (verified := archive.run("verify")).exit_code == 1 and "has a gap from" in verified.stderr
    with archive.connect(retention=timedelta(milliseconds=50)):
        eventually(lambda: len(list_series(open_store(archive.path))) == 1)
    assert exdbsql.verify(archive.path).warnings == []
    assert (archive.restored(), any(path.exists() for path in before_gap)) == ([1, 2], False)


def test_a_hung_store_stops_neither_commits_nor_closing(archive, monkeypatch):
    """The store takes one object without answering. The next start recognizes it."""
    hangs, released = threading.Event(), threading.Event()
    with monkeypatch.context() as patch, archive.connect() as con:
        archive.write(con, CREATE)
        patch.setattr(archiver, "PROGRESS_TIMEOUT_S", 0.1)
        patch.setattr(ObjectStore, "put", lambda *given, **more: (PUT(*given, **more), hangs.set(), released.wait()))
        con.execute(INSERT)
        eventually(hangs.is_set)
        con.execute(INSERT)
    archive.connect().close()
    released.set()
    assert (archive.restored(), len(archive.objects("backups"))) == ([1, 2], 1)


def test_closing_waits_while_one_large_object_makes_progress(archive, monkeypatch):
    clock = [time.monotonic()]

    def slowly(chunks):
        for chunk in chunks:
            clock[0] += archiver.PROGRESS_TIMEOUT_S / 4
            time.sleep(0.02)
            yield chunk

    monkeypatch.setattr(archiver, "monotonic", lambda: clock[0])
    monkeypatch.setattr(shipping, "BLOCK_BYTES", 1000)
    with archive.connect(None) as con:
        archive.write(con, CREATE)
        monkeypatch.setattr(
            ObjectStore, "put", lambda store, name, chunks, **more: PUT(store, name, slowly(chunks), **more)
        )
        con.execute("INSERT INTO t SELECT generate_series(1, 3000)")
    assert len(archive.restored()) == 3000


def test_a_copied_and_a_restored_database_get_their_own_timelines(archive):
    with archive.connect() as con:
        con.execute(CREATE)
    shutil.copytree(archive.folder / "db", archive.folder / "copied")
    exdbsql.restore(archive.path, archive.folder / "restored")
    with archive.connect() as first, archive.connect("copied") as second, archive.connect("restored") as third:
        for n, con in enumerate([first, second, third] * 2):
            archive.write(con, f"INSERT INTO t VALUES ({n})")
        timelines = [archive.status(con).timeline for con in (first, second, third)]
    assert [archive.restored(timeline=one) for one in timelines] == [[0, 3], [1, 4], [2, 5]]
    with pytest.raises(exdbsql.InvalidParameterError, match="several timelines"):
        archive.restored()
    assert archive.restored(before=archive.history("--timeline", timelines[2])[-1][0]) == [2]


def test_a_time_that_selects_a_timeline_says_so(archive, caplog):
    with archive.connect("idle"), archive.connect() as con:
        archive.write(con, CREATE, INSERT)
        assert archive.restored(to=archive.history()[-1][1]) == [1]
        assert f"only {archive.status(con).timeline} covers" in caplog.text


def test_an_emptied_store_gets_a_new_backup(archive):
    with archive.connect() as con:
        archive.write(con, CREATE, INSERT)
    shutil.rmtree(archive.path)
    archive.connect().close()
    assert archive.restored() == [1]


def test_encryption(archive):
    key = pytest.importorskip("pyrage").x25519.Identity.generate()
    (identity := archive.folder / "key").write_text(str(key), "utf-16")  # as PowerShell saves it
    with archive.connect(recipients=str(key.to_public())) as con:
        archive.write(con, CREATE, INSERT)
    assert all(b"age-encryption" in path.read_bytes()[:100] for path in archive.objects("*"))
    assert "is encrypted" in archive.run("history").stderr
    assert archive.restored(identity=identity) == [1]


def test_a_replay_on_disk(archive, monkeypatch):
    pytest.importorskip("rocksdict")
    monkeypatch.setattr(restore, "SCRATCH", StorageSettings(budget=1))
    monkeypatch.setattr(history_replay, "SPILLED_BYTES", 1)
    with archive.connect() as con:
        archive.write(con, CREATE, "INSERT INTO t SELECT generate_series(1, 9000)", "DELETE FROM t WHERE id > 8000")
    assert archive.restored() == list(range(1, 8001))


def test_bad_settings_create_nothing(archive):
    for url in ("", 5, "ftp://127.0.0.1/a"):
        with pytest.raises(exdbsql.InvalidParameterError):
            exdbsql.connect(archive.folder / "db", archive=url)
    with pytest.raises(exdbsql.InvalidParameterError, match="retention"):
        archive.connect(retention="7d")
    assert not any(archive.folder.iterdir())
    with archive.connect(), pytest.raises(exdbsql.InvalidParameterError, match="is open with archive="):
        archive.connect(retention=timedelta(1))


@pytest.mark.parametrize("reset", ["ALTER SEQUENCE s RESTART 50", "SELECT setval('s', 50, false)"])
def test_a_new_increment_does_not_move_an_unused_sequence(archive, reset):
    with archive.connect() as con:
        archive.write(con, "CREATE SEQUENCE s", reset, CREATE, "ALTER SEQUENCE s INCREMENT 10")
    assert archive.restored("SELECT nextval('s')") == [50]


def test_sql_shows_a_failing_archive(archive, monkeypatch):
    query = """SELECT current_setting('archive_mode'), archived_count > 0, last_failed_time > last_archived_time,
        split_part(name, '.', 2) FROM pg_stat_archiver, pg_ls_archive_statusdir()"""
    with archive.connect() as con:
        archive.write(con, CREATE)
        monkeypatch.setattr(ObjectStore, "put", down)
        con.execute(INSERT)
        eventually(lambda: con.execute(query).fetchall() == [("on", True, True, "ready")])
        monkeypatch.setattr(ObjectStore, "put", PUT)
        eventually(lambda: con.execute(query).fetchall() == [("on", True, False, "done")])
        con.execute("SELECT pg_stat_reset_shared('archiver')")
        assert con.execute("SELECT failed_count, last_failed_time FROM pg_stat_archiver").fetchall() == [(0, None)]


def test_the_events_of_a_slot_leave_no_rows(archive):
    outbox = "DO 'BEGIN INSERT INTO t SELECT generate_series(2, {}); DELETE FROM t WHERE id > 1; END'"
    with archive.connect() as con:
        con.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        archive.write(con, CREATE, INSERT, outbox.format(2), outbox.format(2000))
        archive.write(con, "SELECT pg_logical_emit_message(true, 'p', 'a')", INSERT)
    assert archive.restored() == [1, 2] and len(archive.history()) == 3
