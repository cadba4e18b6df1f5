"""A cached read equals a read from the disk, and does not pass deleted keys again."""

from contextlib import closing
from random import Random

import pytest

import exdbsql
from exdbsql.engine.disk import range_cache, rocks
from exdbsql.engine.disk.disk import Disk

ALL = b"", b"\xff", False, 100


@pytest.fixture
def space():
    with closing(Disk()) as disk:
        space = disk.new_space()
        space.write([(b"a", b"1")])
        yield space


@pytest.mark.sampled
@pytest.mark.parametrize("capacity", [0, 2000, 5000, 1 << 20])
def test_cached_reads_equal_plain_reads(space, monkeypatch, capacity):
    for module in (rocks, range_cache):
        monkeypatch.setattr(module, "BATCH_BYTES", 20)
    random, space.disk.ranges.capacity = Random(capacity), capacity
    keys = [b"", *(bytes([first]) + bytes(zeros) for first in range(30) for zeros in range(3))]
    for _ in range(3000):
        space.write([(random.choice(keys), random.choice([None, random.randbytes(random.randrange(12))]))])
        arguments = *sorted(random.choices(keys, k=2)), random.random() < 0.5, random.randint(1, 8)
        assert space.read_cached(*arguments) == space.read(*arguments)
        assert sum(one.size for one in space.disk.ranges._spaces.values()) <= capacity


def test_a_frozen_handle_ignores_the_cache(space):
    before = space.read_cached(*ALL)
    successor = space.fork()
    successor.write([(b"a", None), (b"b", b"2")])
    assert successor.read_cached(*ALL) == ([b"b"], [b"2"])
    assert space.read_cached(*ALL) == before


def test_an_interrupted_write_leaves_no_stale_range(space, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    space.read_cached(*ALL)
    monkeypatch.setattr(space.disk.ranges, "write", interrupt)
    with pytest.raises(KeyboardInterrupt):
        space.write([(b"a", b"2")])
    assert space.read_cached(*ALL) == ([b"a"], [b"2"])


@pytest.mark.parametrize("first", ["ORDER BY id", "ORDER BY id DESC", "WHERE state = 0 ORDER BY at"])
def test_a_queue_does_not_read_its_deleted_jobs_again(monkeypatch, first):
    read, origins = rocks.Cursor.read, []

    def noted(cursor, start, stop, reverse, *rest):
        origins.append(stop if reverse else start)
        return read(cursor, start, stop, reverse, *rest)

    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE job (id integer PRIMARY KEY, state integer, at integer) WITH (storage = disk)")
        con.execute("CREATE INDEX ON job (state, at)")
        con.execute("INSERT INTO job SELECT g, 0, g FROM generate_series(1, 200) g")
        monkeypatch.setattr(rocks.Cursor, "read", noted)
        for _ in range(100):
            assert con.execute(f"DELETE FROM job WHERE id = (SELECT id FROM job {first} LIMIT 1)").rowcount == 1
    assert len(set(origins)) == len(origins) > 0


@pytest.mark.parametrize("numbers", [range(100), range(999, 0, -7), range(900, 1100), range(2000, 2100)])
def test_a_frozen_handle_finds_near_and_scattered_keys(space, numbers):
    pairs = {number.to_bytes(2): b"x" * number for number in range(0, 1000, 2)}
    space.write(pairs.items())
    space.fork().write(dict.fromkeys(pairs).items())
    keys = [number.to_bytes(2) for number in numbers]
    assert space.get_many(keys) == list(map(pairs.get, keys))
