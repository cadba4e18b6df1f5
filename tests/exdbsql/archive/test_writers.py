"""Copies of a data directory on a store without conditional writes, and the pace of uploads and downloads."""

import random
import shutil
import threading
from datetime import timedelta

import pytest
from long_runs import soak_after

import exdbsql
from exdbsql.archive import archiver, fetching
from exdbsql.archive.forks import timelines
from exdbsql.archive.layout import Point, list_series
from exdbsql.archive.retention import expired
from exdbsql.backup.stores import ObjectStore, open_store
from waiting import eventually

PUT = ObjectStore.put


class Racy:
    """A store that lets each upload pass the check of its name. `fate` fails the next ones, which may arrive later."""

    def __init__(self, archive, monkeypatch):
        self.archive, self.fate, self.late, self.written = archive, None, [], {}
        monkeypatch.setattr(archiver, "INTERVAL_S", 3600)
        monkeypatch.setattr(ObjectStore, "has_conditional_writes", lambda store: False)
        monkeypatch.setattr(ObjectStore, "put", lambda *given, **more: self.put(*given, **more))

    def put(self, store, name, chunks, create=False, head=b""):
        data = b"".join(chunks)
        if create and self.written.get(name, (store,))[0] is not store and store.size(name) is not None:
            return PUT(store, name, [data], create=True)  # It recognizes the object of its previous start.
        assert self.written.setdefault(name, (store, head, data)) == (store, head, data), name
        if self.fate == "late":
            self.late.append(lambda: PUT(store, name, [data], head=head))
        elif self.fate != "lost":
            size = PUT(store, name, [data], head=head)
        if self.fate:
            raise exdbsql.OperationalError("no answer", sqlstate="58030")
        return size

    def open(self, name="db"):
        con = self.archive.connect(name)
        self.worker(con)._has_begun.wait()
        eventually(lambda: self.worker(con)._shipper and self.worker(con)._review_at)
        self.worker(con)._task.stop()
        self.worker(con)._task.stopped.clear()
        return con

    def worker(self, con):
        return con._session._database._archiver

    def step(self, con, *statements, fate=None, reviews=False):
        for statement in statements:
            con.execute(statement)
        worker, self.fate = self.worker(con), fate
        worker._ship_at = worker._retry_at = 0
        worker._review_at *= not reviews
        worker._step()
        self.fate = None
        if worker._uploader:
            worker._uploader.join()

    def close(self, con, fate):
        self.fate = fate
        con.close()
        self.fate = None

    def deliver(self):
        while self.late:
            self.late.pop()()


@pytest.fixture
def racy(archive, monkeypatch):
    made = Racy(archive, monkeypatch)
    with made.open() as con:
        made.step(con, "CREATE TABLE t (n int)")
    return made


def insert(n):
    return f"INSERT INTO t VALUES ({n})"


def test_each_start_has_its_own_names_and_needs_no_backup(archive, racy):
    for n in range(3):
        with racy.open() as con:
            racy.step(con, insert(n))
    racy.open().close()
    (series,) = list_series(open_store(archive.path))
    assert (len(series.bases), len(series.writers)) == (1, 3)
    assert archive.restored() == [0, 1, 2] and exdbsql.verify(archive.path).warnings == []
    assert archive.restored(before=archive.history()[-1][0]) == [0, 1]


@pytest.mark.sampled
@pytest.mark.parametrize("goes_on", [False, True])
def test_an_upload_that_arrives_after_the_next_start_is_no_fork(archive, racy, goes_on):
    racy.step(con := racy.open(), insert(1))
    con.execute(insert(2))
    racy.close(con, "late")
    with racy.open() as con:
        racy.step(con, *[insert(3)] * goes_on)
        racy.deliver()
        racy.step(con, reviews=True)
    assert archive.restored() == [1, 2, 3][: 2 + goes_on] and exdbsql.verify(archive.path).warnings == []


def test_a_fork_is_reported_and_both_branches_are_restored(archive, racy, caplog):
    with racy.open() as first:
        racy.step(first, insert(1))
        shutil.copytree(archive.folder / "db", archive.folder / "other")
        with racy.open("other") as second:
            racy.step(second, insert(2))
            racy.step(first, insert(3))
            racy.step(second, insert(4))
        (line,) = timelines(open_store(archive.path))
        assert sorted(archive.restored(timeline=str(one)) for one in line) == [[1, 2, 4], [1, 3]]
        for words in (["restore", archive.folder / "new"], ["history"], ["verify"]):
            result = archive.run(*words)
            assert "has a fork after" in result.stderr and all(str(one) in result.stderr for one in line)
            assert result.exit_code == (words != ["verify"])
        created = archive.history("--timeline", line[0])[0]
        assert archive.restored(to=created[1]) == []
        racy.step(first, insert(5), reviews=True)
        assert "another copy of this data directory" in caplog.text
        assert archive.restored(timeline=archive.status(first).timeline) == [1, 3, 5]


def test_a_lost_marker_is_a_hole(archive, racy):
    with racy.open() as con:
        racy.step(con, insert(1))
        next(archive.path.glob("backups/*/*.after-*")).unlink()
        racy.step(con, insert(2), reviews=True)
        assert archive.status(con).gaps == 1
    assert archive.restored() == [1, 2]


def test_the_retention_deletes_the_markers_that_no_backup_needs(archive, racy):
    for n in range(4):
        with racy.open() as con:
            racy.step(con, insert(n))
            if n == 2:
                racy.worker(con)._interval_us = 0
                racy.step(con)
    store = open_store(archive.path)
    ((series,),) = timelines(store)
    for name in expired(series, series.bases[-1].taken_us):
        store.delete(name)
    assert (len(archive.objects("backups")), len(archive.objects())) == (3, 1)
    with racy.open() as con:
        racy.step(con, insert(4))
        assert not archive.status(con).failures
    assert archive.restored() == [0, 1, 2, 3, 4] and exdbsql.verify(archive.path).warnings == []


@pytest.mark.sampled
@pytest.mark.parametrize("seed", soak_after(6, range(200)))
def test_no_interleaving_mixes_or_loses_a_history(archive, racy, seed):
    rng, cons, rows = random.Random(seed), {"db": racy.open()}, {"db": []}
    for n in range(30):
        name, action = rng.choice(sorted(cons)), rng.random()
        if action < 0.15:
            cons[name].execute(insert(n))
            rows[name].append(n)
            racy.close(cons[name], rng.choice([None, "late", "late", "unanswered"]))
            cons[name] = racy.open(name)
        elif action < 0.3 and len(cons) <= seed % 3:
            racy.step(cons[name], fate=rng.choice([None, "lost"]))
            shutil.copytree(archive.folder / name, archive.folder / f"db{n}")
            cons[f"db{n}"], rows[f"db{n}"] = racy.open(f"db{n}"), rows[name].copy()
        elif action < 0.4:
            racy.deliver()
        else:
            fate = rng.choice([None, None, None, "late", "late", "lost", "unanswered"])
            racy.step(cons[name], insert(n), fate=fate, reviews=rng.random() < 0.1)
            rows[name].append(n)
    for con in cons.values():
        racy.step(con)
        con.close()
    racy.deliver()
    lines = timelines(open_store(archive.path))
    restored = [archive.restored(timeline=str(series)) for line in lines for series in line]
    assert all(any(history == one[: len(history)] for one in restored) for history in rows.values())
    assert all(any(one == history[: len(one)] for history in rows.values()) for one in restored)
    assert len(rows) > 1 or len(restored) == 1
    for line in lines:
        if len({series.id for series in line}) < len(line):
            with pytest.raises(exdbsql.InvalidParameterError, match="has a fork"):
                archive.restored(timeline=line[0].timeline)
        else:
            assert archive.restored(timeline=line[0].timeline) in restored


def test_a_long_interval_gathers_commits(archive):
    with archive.connect(interval=timedelta(hours=1)) as con:
        worker = con._session._database._archiver
        eventually(lambda: worker._ship_at)
        for statement in ("CREATE TABLE t (n int)", insert(1), insert(2)):
            con.execute(statement)
            worker._review_at = 0
            eventually(lambda: worker._review_at)
        assert archive.objects() == []
    assert (len(archive.objects()), archive.restored()) == (1, [1, 2])
    with pytest.raises(exdbsql.InvalidParameterError, match="interval"):
        archive.connect(interval=5)


def test_downloads_overlap_within_the_limit_of_memory(archive, monkeypatch):
    store, started, together = open_store(archive.path), [], threading.Barrier(3, timeout=60)
    archive.connect().close()
    (series,) = list_series(store)
    sizes = [1000 if n == 30 else 100 for n in range(40)]
    for n, size in enumerate(sizes):
        store.put(series.name(Point(n, 0, n)), [bytes([n]) * size])

    def stream(name, read=store.stream):
        started.append(n := int(name[-19:]))
        if n in (10, 11, 12):
            together.wait()
        yield from read(name)

    monkeypatch.setattr(store, "stream", stream)
    monkeypatch.setattr(fetching, "AHEAD_BYTES", 800)
    for n, (start, chunks) in enumerate(fetching.prefetched(series, Point(0, 0, 0))):
        assert sum(sizes[one] for one in started if one >= n) <= 800
        assert (start.serial, b"".join(chunks)) == (n, bytes([n]) * sizes[n])
    assert n == 39
