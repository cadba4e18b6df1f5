"""A database without table files stages its commits in memory."""

from contextlib import closing
from random import Random

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.memory.staged_rows import StagedRows
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites

pytestmark = pytest.mark.memory_store


@pytest.mark.sampled
@pytest.mark.rocksdb
def test_a_space_and_its_copies_read_like_those_on_disk():
    rng, keys = Random(0), [str(number).encode() for number in range(3000)]
    with closing(Disk()) as disk:
        pairs = [(disk.new_space(), MEMORY.new_space())]
        for _ in range(20):
            writes = [(rng.choice(keys), rng.choice((None, b"", b"v", bytes(9000)))) for _ in range(500)]
            for space in pairs[0]:
                space.write(writes)
            pairs.append(tuple(space.pinned() for space in pairs[0]))
            for stored, kept in pairs:
                bounds = rng.choice(keys), rng.choice((None, rng.choice(keys))), rng.random() < 0.5, rng.randint(1, 900)
                assert kept.read(*bounds) == stored.read(*bounds)
                assert kept.get_many(keys[:50]) == stored.get_many(keys[:50])


def test_a_staged_commit_opens_no_files_and_keeps_the_memory_limit(monkeypatch):
    applied, apply = [], StagedRows.apply
    monkeypatch.setattr(StagedRows, "apply", lambda *arguments: applied.append(1) or apply(*arguments))
    stage_above(monkeypatch, 10)
    with Database("staged", Engine(exdbsql.load_dictionary(""), memory_limit=1 << 20)) as database:
        con, other = database.connect(), database.connect()
        con.execute("CREATE TABLE t (id int PRIMARY KEY, body text UNIQUE)")
        con.commit()
        load = "INSERT INTO t SELECT -g, rpad(g::text, 1000) FROM generate_series(?::int, ?::int) g"
        for session, first, last in (con, 1, 100), (other, 101, 500):  # The copies of the second do not fit.
            session.execute(load, (first, last))
            session.commit()
            assert (applied, database.engine.disk.is_open) == ([1], False)
        assert [row[0] for row in con.execute("TABLE t ORDER BY 1 DESC")] == list(range(-1, -501, -1))


def test_writes_and_their_copy_change_apart():
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE)")
        con.commit()
        writes = SpilledWrites(MEMORY, con.session.engine.table("t"))
        writes[1] = (1, 1)
        other = writes.copy()
        writes[1], other[2] = None, (2, 2)
        assert (dict(writes.items()), dict(other.items())) == ({1: None}, {1: (1, 1), 2: (2, 2)})
