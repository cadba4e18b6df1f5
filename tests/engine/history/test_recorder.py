"""The history of a standalone database reproduces its rows, also across crashes, and its failures stop no commit."""

import errno
import shutil
from random import Random
from unittest.mock import Mock

import pytest
from tiny_batches import stage_above

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability import history_replay
from exdbsql.engine.durability.history_replay import Player
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.history import encoding, recorder, writer
from exdbsql.engine.history.reader import HistoryGapError, Reader
from exdbsql.engine.history.recorder import ARCHIVE, History
from exdbsql.engine.history.segments import SegmentFiles
from exdbsql.engine.log.redo import Redo
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema.errors import Error, OperationalError


class Recorded:
    """A durable database whose history is written only on demand."""

    def __init__(self, folder, place="memory"):
        self.folder, self.place = folder / "data", place
        self.open()
        self.start = self.mark()
        self.history.flush()
        self.history.trim()

    def open(self):
        self.storage = Storage.open(self.folder, settings=StorageSettings(self.place))
        self.engine, self.history = self.storage.engine, self.storage.engine.history
        self.database = Database("main", self.engine, storage=self.storage)
        self.con, self.other = self.database.connect(), self.database.connect()
        with self.engine.commit_lock:
            self.history.retain(ARCHIVE, lambda segment: True)

    def mark(self):
        with self.engine.commit_lock:
            return self.history.mark()

    def run(self, *statements):
        for statement in statements:
            self.con.execute(statement)
        self.con.commit()

    def crash(self, change=lambda folder: None):
        copy = self.folder.with_name(self.folder.name + "x")
        with self.storage._checkpoints._writing:
            shutil.copytree(self.folder, copy, ignore=shutil.ignore_patterns("working.tables", "ballast"))
        self.database.close()
        self.folder = copy
        change(copy)
        self.open()

    def reader(self):
        self.history.flush()
        return Reader(self.history, self.start.stream_position(of_node=True), run=self.start.run)

    def changes(self):
        parts = (part for commit, _ in self.reader().read() for part in commit.parts())
        return [pair for part in parts for pair in zip(part.old, part.rows, strict=True)]


@pytest.fixture
def recorded(request, tmp_path, monkeypatch):
    monkeypatch.setattr(History, "_work", lambda self: None)
    made = Recorded(tmp_path, getattr(request, "param", "memory"))
    yield made
    made.database.close()


def state(engine):
    return engine.dictionary.to_sql(), {
        name: (rows := dict(store.rows_at()), store.distributed and store.distributed.get_many(sorted(rows)))
        for name, store in engine.tables.items()
    }


STATEMENTS = [
    *["INSERT INTO {t} (id, v) SELECT i, {n} FROM generate_series({n}, {n} + {size}) i ON CONFLICT DO NOTHING"] * 4,
    *["UPDATE {t} SET v = v + 1 WHERE id BETWEEN {n} AND {n} + {size}"] * 2,
    "DELETE FROM {t} WHERE id BETWEEN {n} AND {n} + {size}",
    "UPDATE {t} SET id = -id WHERE id = {n}",
    "ALTER TABLE {t} ADD c{n} int DEFAULT {n}",
    "ALTER TABLE {t} ADD r{n} float DEFAULT random()",
    "ALTER TABLE {t} ALTER v TYPE numeric USING v * 2",
    "ALTER TABLE {t} ALTER id TYPE bigint USING id + 1",
    "ALTER TABLE a DROP CONSTRAINT a_pkey",
    "ALTER TABLE a ADD PRIMARY KEY (id)",
    "CREATE INDEX ON {t} (v)",
    "CREATE TABLE n{n} AS SELECT * FROM {t}",
    "TRUNCATE {t}",
]


@pytest.mark.parametrize("recorded", ["memory", "disk"], indirect=True)
@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=pytest.mark.soak if n > 1 else pytest.mark.slow) for n in range(16)]
)
def test_replay_reproduces_each_commit(recorded, seed, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 20_000)
    monkeypatch.setattr(encoding, "SMALL_ROWS", 50)
    monkeypatch.setattr(history_replay, "SPILLED_BYTES", 2000)
    stage_above(monkeypatch, 20 if seed % 2 else 10_000)
    rng, states = Random(seed), {}
    recorded.run(
        "CREATE TABLE a (id int PRIMARY KEY, v int, s serial UNIQUE)",
        "CREATE LOCAL TABLE b (id int, v int)",
        "CREATE DISTRIBUTED TABLE c (id int PRIMARY KEY, v int)",
    )
    for _ in range(50):
        states[recorded.mark().position] = state(recorded.engine)
        values = {"t": rng.choice("aabc"), "size": rng.choice([0, 3, 3, 300, 1100])}
        try:
            recorded.run(
                *(one.format(n=rng.randrange(99), **values) for one in rng.sample(STATEMENTS, rng.randint(1, 3)))
            )
        except Error:
            recorded.con.rollback()
        rng.choice([recorded.crash, recorded.storage.write_checkpoint, recorded.history.flush, *[bool] * 12])()
    states[recorded.mark().position] = state(recorded.engine)
    player = Player(copy := Engine(new_dictionary()))
    for commit, definitions in recorded.reader().read():
        counts = {one: store.count() * (one not in commit.emptied) for one, store in copy.tables_by_id.items()}
        for part in () if commit.ddl else commit.parts():
            assert list(part.old) == copy.tables_by_id[part.table_id].get_many(part.keys)
        player.play(commit)
        player.finish()
        assert state(copy) == states.pop(commit.position)
        assert definitions.to_sql() == copy.dictionary.to_sql()
        for one, _, inserted, _, deleted in commit.tables:
            assert counts.get(one, 0) + inserted - deleted == copy.tables_by_id[one].count()
        assert all(row[2] < max(copy.sequences.upcoming.values()) for row in copy.table("a").rows_at().values())
    copy.disk.close()
    assert not states


def test_old_rows_have_the_layout_after_the_ddl(recorded):
    recorded.run("CREATE TABLE t (gone int, id int PRIMARY KEY)", "INSERT INTO t VALUES (0, 1), (0, 2)")
    recorded.run("ALTER TABLE t DROP gone, ADD v int DEFAULT 7", "UPDATE t SET v = 8", "DELETE FROM t WHERE id = 2")
    assert recorded.changes()[2:] == [((1, 7), (1, 8)), ((2, 7), None)]


@pytest.mark.parametrize("recorded", ["memory", "disk"], indirect=True)
def test_a_rewritten_table_is_not_truncated(recorded):
    recorded.run("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)")
    recorded.run(
        "DELETE FROM t WHERE id = 1",
        "INSERT INTO t VALUES (4, 0)",
        "ALTER TABLE t ADD r int DEFAULT floor(random())",
        "DELETE FROM t WHERE id = 2",
    )
    assert not any(commit.emptied for commit, _ in recorded.reader().read())
    old = [(key, 0, None) for key in (1, 2, 3)]
    assert set(recorded.changes()[3:]) == {(old[0], None), (old[1], None), (old[2], (3, 0, 0)), (None, (4, 0, 0))}


def test_a_small_limit_spares_a_reader_that_keeps_up(recorded):
    recorded.history.limit_bytes = 300_000
    recorded.run("CREATE TABLE t (v text)")
    reader = recorded.reader()
    for _ in range(14):
        recorded.history.trim()
        recorded.run("INSERT INTO t VALUES (repeat('x', 30000))")
        recorded.history.flush()
        recorded.history.trim()
        assert list(reader.read())
    assert sum(one.size for one in recorded.history.segments()) <= 300_000


def test_recovery_keeps_times_and_roles(recorded):
    recorded.run("CREATE ROLE clerk", "CREATE TABLE t (id int)", "GRANT ALL ON t TO clerk", "CREATE SEQUENCE s")
    recorded.run("SELECT setval('s', 41)")
    recorded.history.tick()
    recorded.run("SET SESSION AUTHORIZATION clerk", "INSERT INTO t VALUES (1)")
    before = [commit[:4] for commit, _ in recorded.reader().read()]
    last = recorded.history.segments()[-1]
    recorded.crash(
        lambda folder: (folder / "history" / last.path.name).write_bytes(last.path.read_bytes()[: last.body + 5])
    )
    after = [commit for commit, _ in recorded.reader().read()]
    assert [commit[:4] for commit in after] == before
    assert (after[1].sequences[0][1], after[2].role) == (42, "clerk")


def test_only_large_commits_wait_for_the_thread(recorded, monkeypatch):
    recorded.run("CREATE TABLE t AS SELECT generate_series(1, 1100) AS n")
    history, backlogs = recorded.history, []
    with monkeypatch.context() as patch:
        patch.setattr(recorder, "_MOST_BYTES", 100_000)
        patch.setattr(history, "_task", Mock(is_running=True))
        patch.setattr(recorded.con.session.coordination.__class__, "pause", lambda _: history.flush())
        for rows in (1100, 1100, 1100, 1, 1, 1100):
            recorded.run(f"UPDATE t SET n = n WHERE n <= {rows}")
            backlogs.append(history.writer.queued - history.writer.written)
    assert backlogs == [1, 2, 3, 4, 5, 1]


def test_the_wait_of_a_batch_obeys_the_timeout(recorded, monkeypatch):
    recorded.run("CREATE TABLE t (n int)", "INSERT INTO t SELECT generate_series(1, 20)", "SET statement_timeout = 500")
    with monkeypatch.context() as patch, pytest.raises(OperationalError, match="timeout"):
        patch.setattr(recorder, "MOST_QUEUED_BYTES", 0)
        patch.setattr(recorded.history, "_task", Mock(is_running=True))
        recorded.run("INSERT INTO t SELECT generate_series(1, 20)")
    assert recorded.engine.table("t").count() == 20


def fail_with(error):
    def fail(*_):
        raise error

    return fail


def test_a_refused_commit_is_not_recorded(recorded, monkeypatch):
    recorded.run("CREATE TABLE t (id int)")
    with monkeypatch.context() as patch, pytest.raises(OperationalError):
        patch.setattr(Redo, "rows", fail_with(OperationalError("full", sqlstate="53100")))
        recorded.run("INSERT INTO t VALUES (1)")
    recorded.run("INSERT INTO t VALUES (2)")
    recorded.crash()
    assert recorded.changes() == [(None, (2,))]


@pytest.mark.parametrize("fault", ["write", "queue", "interrupt", "older files", "older log", "limit"])
def test_a_missing_commit_is_a_gap(recorded, monkeypatch, tmp_path, fault):
    recorded.run("CREATE TABLE t (id int)")
    recorded.history.flush()
    older = shutil.copytree(recorded.folder, tmp_path / "older")
    monkeypatch.setattr(recorder, "RETRY_S", -1)
    with monkeypatch.context() as patch:
        if fault == "write":
            patch.setattr(recorded.history.files, "append", fail_with(OSError(errno.EIO, "failed")))
        elif fault == "queue":
            patch.setattr(writer, "MOST_QUEUED_BYTES", -1)
        elif fault == "interrupt":
            patch.setattr(recorder, "small_commit", fail_with(KeyboardInterrupt()))
        elif fault == "limit":
            patch.setattr(writer, "SEGMENT_BYTES", 1)
            recorded.history.limit_bytes = 1
        try:
            recorded.run("INSERT INTO t VALUES (1)")
        except KeyboardInterrupt:
            recorded.con.rollback()
        recorded.history.flush()
        recorded.history.trim()
    if fault == "older files":
        recorded.storage.write_checkpoint()
        recorded.crash(lambda folder: shutil.copytree(older / "history", folder / "history", dirs_exist_ok=True))
    elif fault == "older log":
        recorded.crash(lambda folder: [shutil.copy(path, folder) for path in (*older.glob("*.wal"), older / "lock")])
    assert recorded.engine.table("t").count() == (fault != "older log")
    start = recorded.mark()
    recorded.run("INSERT INTO t VALUES (2)")
    with pytest.raises(HistoryGapError):
        recorded.changes()
    recorded.start = start
    assert recorded.changes() == [(None, (2,))]


def test_a_raised_limit_applies_from_the_next_start(recorded, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 1)
    monkeypatch.setattr(recorder, "LIMIT_BYTES", 1)
    recorded.history.limit_bytes = 1 << 20
    recorded.run("CREATE TABLE t AS SELECT 1 AS n")
    recorded.history.trim()
    recorded.crash()
    recorded.history.trim()
    assert recorded.changes() == [(None, (1,))]


def test_ddl_that_cannot_be_recorded_takes_effect(recorded, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.ddl.ddl_commits.recorded_ddl", fail_with(MemoryError()))
    recorded.run("CREATE TABLE t AS SELECT 1 AS id")
    assert recorded.engine.table("t").count() == 1
    with pytest.raises(HistoryGapError):
        recorded.changes()


def test_the_files_go_with_the_last_reader(recorded):
    with recorded.engine.commit_lock:
        recorded.history.release(ARCHIVE)
    recorded.run("CREATE TABLE t (id int)")
    recorded.history.flush()
    assert not (recorded.folder / "history").exists()


def test_only_abandoned_temporary_folders_are_deleted(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    running, killed, new = SegmentFiles(), SegmentFiles(), SegmentFiles()
    running.create("1.segment", ())
    killed.create("1.segment", ())
    killed._locks.close()
    new.create("1.segment", ())
    assert set(tmp_path.iterdir()) == {running.folder, new.folder}
    running.remove()
    new.remove()
    assert not any(tmp_path.iterdir())
