"""Threads share a long multi-get on a slow disk."""

import threading
from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.disk import cold_reads
from exdbsql.engine.disk.cold_reads import MOST_READERS, SAMPLE_KEYS, read_overlapped
from exdbsql.engine.disk.rocks import Rocks
from waiting import DEADLINE_S


def keys_of(count):
    return [b"%d" % number for number in range(count)]


def values_of(keys):
    return [None if key.endswith(b"3") else key * 2 for key in keys]


@pytest.fixture
def slow_disk(monkeypatch):
    monkeypatch.setattr(cold_reads, "SLOW_SAMPLE_S", -1)


@pytest.mark.parametrize("count", [1, SAMPLE_KEYS, 3 * SAMPLE_KEYS - 1, 3 * SAMPLE_KEYS, 100, 257, 1001, 20_000])
def test_each_key_is_read_once_and_keeps_its_place(slow_disk, count):
    keys, read = keys_of(count), []
    assert read_overlapped(lambda some: read.extend(some) or values_of(some), keys) == values_of(keys)
    assert sorted(read) == sorted(keys)


def test_the_reads_after_the_sample_are_under_way_together(slow_disk):
    keys, together, caller = keys_of(1000), threading.Barrier(MOST_READERS), threading.get_ident()

    def multi_get(some):
        if some[0] != keys[0]:
            assert threading.get_ident() != caller
            together.wait(DEADLINE_S)
        return values_of(some)

    assert read_overlapped(multi_get, keys) == values_of(keys)


@pytest.mark.parametrize(
    ("count", "cold"),
    [(200, range(SAMPLE_KEYS, 200)), (9500, range(7000, 9500)), (9500, range(3000, 4000)), (9500, range(1, 9500, 4))],
    ids=["after_the_first", "last", "middle", "scattered"],
)
def test_cached_keys_do_not_hide_a_slow_disk(monkeypatch, count, cold):
    keys, threads, cold_reads_so_far = keys_of(count), set(), []
    monkeypatch.setattr(cold_reads, "monotonic", lambda: 0.001 * len(cold_reads_so_far))

    def multi_get(some):
        threads.add(threading.get_ident())
        cold_reads_so_far.extend(key for key in some if int(key) in cold)
        return values_of(some)

    assert read_overlapped(multi_get, keys) == values_of(keys)
    assert threads - {threading.get_ident()}


def test_a_fast_disk_needs_no_thread(monkeypatch):
    monkeypatch.setattr(cold_reads, "SLOW_SAMPLE_S", DEADLINE_S)
    keys, threads = keys_of(1000), []
    assert read_overlapped(lambda some: threads.append(threading.get_ident()) or values_of(some), keys) == values_of(
        keys
    )
    assert threads == [threading.get_ident()] * 2


def test_the_caller_gets_the_error_of_a_thread(slow_disk):
    def multi_get(some):
        if b"700" in some:
            raise OSError("bad sector")
        return values_of(some)

    with pytest.raises(OSError, match="bad sector"):
        read_overlapped(multi_get, keys_of(1000))


def test_the_caller_reads_if_no_thread_can_start(slow_disk, monkeypatch):
    def refuse(*arguments, **options):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(cold_reads.PROCESS, "start_bare", refuse)
    assert read_overlapped(values_of, keys_of(1000)) == values_of(keys_of(1000))


@pytest.mark.rocksdb
def test_a_commit_overlaps_the_reads_of_its_replaced_rows(slow_disk, tmp_path, monkeypatch):
    threads, multi_get = set(), Rocks._multi_get
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, n int) WITH (storage = disk)")
        con.execute("INSERT INTO t SELECT g, g FROM generate_series(1, 3000) g")
        con.commit()
        con.execute("UPDATE t SET n = -n WHERE id % 10 = 0")
        con.session.engine.table("t").storage.drop_caches()
        monkeypatch.setattr(Rocks, "_multi_get", lambda *given: threads.add(threading.get_ident()) or multi_get(*given))
        con.commit()
        assert threads - {threading.get_ident()}
        assert con.execute("SELECT count(*), sum(n) FROM t WHERE n < 0").fetchone() == (300, -451_500)
