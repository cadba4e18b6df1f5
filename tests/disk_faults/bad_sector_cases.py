"""Bad sectors, passing errors and failed syncs. test_failing_calls.py runs these with failing_calls.c preloaded."""

import errno
from contextlib import ExitStack, closing, suppress
from hashlib import sha256

import pytest
from failing_calls import failing, failures
from test_containment_of_damage import create, opened, short_ticks_and_default_buffers  # noqa: F401

import exdbsql
from exdbsql.backup.salvage import salvage
from exdbsql.engine.disk import damage, rebuild
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.engine.log.wal import GAP, WriteAheadLog
from exdbsql.monitoring.status import database_status
from exdbsql.schema.files import bad_sectors
from tests.exdbsql.backup.test_salvage_of_damage import run
from tests.exdbsql.replication.test_repair import COLUMNS, ROWS, cluster  # noqa: F401
from waiting import eventually

# ruff: noqa: F811


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(bad_sectors, "RETRY_S", 0.01)
    monkeypatch.setattr(bad_sectors, "CONFIRMATION_S", 0.05)
    monkeypatch.setattr(rebuild, "RETRY_S", 0.5)


def bad_sector(folder, pattern, needle=b""):
    """Fail the reads of a text, or of the middle of a file."""
    path = max(path for path in folder.glob(pattern) if needle in path.read_bytes())
    at = path.read_bytes().index(needle) or path.stat().st_size // 2
    path.chmod(0o700)
    return failing("/", "read", "*", bad_byte=at)


def condition(con):
    status = database_status(con.session._database)
    return status.health, status.ready


def test_a_standalone_database_is_not_ready_until_the_file_is_replaced(tmp_path):
    create(tmp_path, 800)
    with bad_sector(tmp_path, "0*/*.sst"), opened(tmp_path) as (con, _):
        with pytest.raises(exdbsql.OperationalError, match='could not read table "lost".*Input/output') as raised:
            con.execute("SELECT max(v) FROM lost")
        assert (raised.value.sqlstate, condition(con)) == ("XX001", ("damaged", False))
        del raised  # Its traceback keeps the rows.
        con.execute("TRUNCATE lost")
        eventually(lambda: condition(con) == ("healthy", True))
        assert con.execute("SELECT count(v) FROM late").fetchall() == [(800,)]


@pytest.mark.parametrize("pattern", ["*.checkpoint", "*.wal", "0*/MANIFEST*", "0*/*.sst"])
def test_the_scrub_finds_a_bad_sector(tmp_path, pattern, caplog):
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        con.execute("INSERT INTO late VALUES (0)")
        (path,) = tmp_path.glob(pattern)
        with bad_sector(tmp_path, pattern):
            eventually(lambda: disk.scrubbing.wake() or path.name in caplog.text)
        eventually(lambda: not path.exists() and condition(con) == ("healthy", True))


@pytest.mark.parametrize("pattern", ["*.checkpoint", "*.wal", "0*/MANIFEST*", "0*/*.sst"])
def test_salvage_reads_around_a_bad_sector(tmp_path, pattern):
    table = f"CREATE TABLE t (id int PRIMARY KEY, v text) WITH (storage = {'disk' if '/' in pattern else 'memory'})"
    rows = [f"INSERT INTO t SELECT g, md5(g::text) FROM generate_series({n}001, {n + 1}000) g" for n in range(9)]
    run(folder := tmp_path / "db", table, *rows, *["CHECKPOINT"][: pattern != "*.wal"])
    with bad_sector(folder, pattern):
        with pytest.raises(exdbsql.OperationalError, match="Input/output") as raised:
            exdbsql.verify(folder)
        assert raised.value.sqlstate == "XX001"
        assert salvage(folder, tmp_path / "saved").losses
    exdbsql.restore(tmp_path / "saved", tmp_path / "copy")
    with opened(tmp_path / "copy") as (con, _):
        ((count, wrong),) = con.execute("SELECT count(*), count(nullif(v, md5(id::text))) FROM t")
    assert (count == 9000 if "MANIFEST" in pattern else 4000 < count < 9000) and not wrong


def test_an_unreadable_end_of_the_log_is_no_torn_write(tmp_path):
    run(tmp_path, "CREATE TABLE t (v text)", "INSERT INTO t VALUES (repeat('x', 2000) || 'last')")
    (tmp_path / "lock").unlink()  # After a crash, it would not know the length of the log.
    with bad_sector(tmp_path, "*.wal", b"last"), pytest.raises(exdbsql.OperationalError, match="cannot be read"):
        exdbsql.connect(tmp_path)
    with opened(tmp_path) as (con, _):
        assert con.execute("SELECT length(v) FROM t").fetchall() == [(2004,)]


def test_records_behind_a_gap_stay_so_if_the_sector_recovers(tmp_path):
    def read_and_append(record):
        with closing(WriteAheadLog(tmp_path)) as log:
            log.on_gap = lambda path, sentence: None
            list(log.checkpoint())
            found = list(dict.fromkeys(log.records()))
            log.append(record)
            return found

    run(tmp_path)
    read_and_append(first := b"x" * 2000)
    with bad_sector(tmp_path, "*.wal"):
        assert read_and_append(b"second") == [GAP]
    assert read_and_append(b"third") == [first, GAP, b"second"]


@pytest.mark.parametrize("call", ["open", "read"])
def test_a_passing_error_keeps_the_history(tmp_path, call):
    slot = "SELECT pg_create_logical_replication_slot('s', 'wal2json')"
    run(tmp_path, "CREATE TABLE t (v text)", slot, "INSERT INTO t VALUES ('kept')", "CHECKPOINT")
    with failing(tmp_path, call, "history", only=0), suppress(exdbsql.OperationalError):
        run(tmp_path)
    assert failures()
    with opened(tmp_path) as (con, _):
        assert "kept" in str(con.execute("SELECT data FROM pg_logical_slot_peek_changes('s', NULL, NULL)").fetchall())


@pytest.mark.parametrize("error", [errno.EIO, errno.EROFS, errno.ESTALE, errno.ENOSPC, errno.EDQUOT, errno.EMFILE])
def test_only_a_shortage_leaves_the_database_healthy(tmp_path, error):
    is_shortage = error in (errno.ENOSPC, errno.EDQUOT, errno.EMFILE)
    with opened(tmp_path) as (con, _), failing(tmp_path, "open", "checkpoint", error=error):
        with pytest.raises(exdbsql.OperationalError):
            con.execute("CHECKPOINT")
        eventually(lambda: condition(con) == (("healthy", True) if is_shortage else ("damaged", False)))


def test_a_manifest_whose_sync_has_failed_is_given_up(tmp_path, monkeypatch):
    monkeypatch.setattr(damage, "FAILURE_S", 0)
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk), failing(files := disk.files, "sync", "manifest", only=0):
        con.execute("INSERT INTO late VALUES (2)")
        disk.rocks.memtables.begin_flush()
        eventually(lambda: disk.files != files and condition(con) == ("healthy", True))
        con.execute("INSERT INTO late VALUES (3)")
        assert con.execute("SELECT sum(id) FROM late").fetchall() == [(6,)]


def fail_a_flush(con, disk, error):
    con.execute("INSERT INTO late VALUES (2)")
    with failing(disk.files, "write", "*/@(*.sst|LOG)", error=error):
        disk.rocks.memtables.begin_flush()
        eventually(lambda: disk.rocks.figure("background-errors") > 1)


def test_the_end_of_a_full_disk_is_no_failure(tmp_path):
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        disk._rebuilding.stop()
        fail_a_flush(con, disk, errno.ENOSPC)
        eventually(lambda: not disk.rocks.memtables.waiting())
        (disk.files / "LOG").write_text("")  # The disk had no room for the causes.
        for may_lack_space in True, False, False:
            disk.rocks.report_background_errors(may_lack_space)
        assert condition(con) == ("healthy", True)


@pytest.mark.parametrize("error", [errno.EDQUOT, errno.EIO])
def test_a_checkpoint_whose_flush_exceeds_a_quota_is_no_failure(tmp_path, error, caplog):
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        con.execute("INSERT INTO late VALUES (2)")
        with failing(disk.files, "write", "table", error=error):
            with pytest.raises(exdbsql.OperationalError):
                con.execute("CHECKPOINT")
            eventually(lambda: "no checkpoint" in caplog.text and disk.rocks._reported_errors > 1)
            assert disk.damaged_files.is_failing == (error == errno.EIO)


def test_an_ingestion_that_is_repeated_after_an_interrupt_is_no_failure(tmp_path):
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        files = SortedFiles(disk)
        files.add(disk.new_space(), [(b"key", b"value")])
        files.finish()
        assert (files.ingest(), files.ingest(), condition(con)) == (True, False, ("healthy", True))


def test_a_bad_sector_in_the_log_of_rocksdb_prevents_no_rebuild(tmp_path, monkeypatch):
    monkeypatch.setattr(damage, "FAILURE_S", 0.1)
    create(tmp_path, 1)
    with opened(tmp_path) as (con, disk):
        disk._rebuilding.stop()
        fail_a_flush(con, disk, errno.EIO)
        with failing(files := disk.files, "read", "*/LOG"):
            disk.damaged_files.report(files, "a table file is damaged")
            eventually(lambda: not disk._rebuild_step() and disk.files != files and condition(con) == ("healthy", True))


@pytest.mark.parametrize(
    ("pattern", "passes"),
    [
        ("0*/*.sst", True),
        ("*.wal", False),
        *(pytest.param(*one, marks=pytest.mark.soak) for one in [("0*/*.sst", False), ("*.wal", True)]),
        *(pytest.param("*.checkpoint", passes, marks=pytest.mark.soak) for passes in (False, True)),
    ],
)
def test_a_repair_discards_local_rows_only_after_a_lasting_error(cluster, caplog, monkeypatch, pattern, passes):
    cluster.run(f"CREATE LOCAL TABLE d {COLUMNS} WITH (storage = {'disk' if 'sst' in pattern else 'memory'})")
    for step in (lambda: cluster.fill("d"), cluster.checkpoint)[:: -1 if "wal" in pattern else 1]:
        step()
    cluster.stop()
    with ExitStack() as fault:
        fault.enter_context(bad_sector(cluster.folder, pattern, sha256(b"d1000").digest()[8:20]))
        if passes:
            monkeypatch.setattr(bad_sectors, "sleep", lambda seconds: fault.close())
        cluster.start()
        cluster.database.engine.disk.scrubbing.wake()
        if "sst" in pattern or not passes:
            eventually(lambda: "is repaired" in caplog.text)
        eventually(lambda: database_status(cluster.database).ready)
        assert "the read is repeated" in caplog.text
        assert (cluster.run("SELECT count(data) FROM d") == ROWS) == passes
        assert any(cluster.folder.parent.glob("discarded-*")) != passes
