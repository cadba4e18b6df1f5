"""A table is read at its snapshot, whatever commits between two chunks."""

import random
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.engine.durability.image import row_chunks
from exdbsql.engine.mvcc.memory import table_scans
from exdbsql.schema.types.codec import unpack_tuples

CHANGES = [
    "DELETE FROM t WHERE a BETWEEN ? AND ?",
    "UPDATE t SET v = v + 1 WHERE a BETWEEN ? AND ?",
    "INSERT INTO t SELECT i, i::text, 0 FROM generate_series(?::integer, ?::integer) i ON CONFLICT DO NOTHING",
]


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (a)", ", PRIMARY KEY (b, a)"])
@pytest.mark.parametrize(("listed", "changes"), [(-1, 10_000), (-1, 20), (10_000, 0)])
def test_commits_between_chunks(key, listed, changes, monkeypatch):
    monkeypatch.setattr(table_scans, "LISTED_ROWS", listed)
    monkeypatch.setattr(table_scans, "SORTED_CHANGES", changes)
    chance = random.Random(key)

    def change():
        low = chance.randrange(200)
        con.execute(chance.choice(CHANGES), [low, low + chance.choice([0, 3, 60])])

    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute(f"CREATE TABLE t (a float8, b text, v integer{key})")
        con.execute("INSERT INTO t VALUES ('NaN', '', 0)")
        con.execute(CHANGES[-1], [0, 200])
        engine = con.session.engine
        for number in range(15):
            transaction, store = engine.begin(read_only=True), engine.table("t")
            expected, found = dict(store.rows_at()), []
            for _ in range(number % 3):
                change()
            for chunk, count in row_chunks(store, store.export(transaction.snapshot, 40), 50, False):
                _, _, keys, rows = unpack_tuples(chunk)
                assert len(rows) == count
                assert sum(len(row[1]) for row in rows) <= 50
                found += zip(keys or map(store.key_of, rows), rows, strict=True)
                change()
            transaction.end()
            assert (dict(found), len(found)) == (expected, len(expected))


def test_steady_inserts_do_not_prolong_an_export_for_ever(monkeypatch):
    monkeypatch.setattr(table_scans, "LISTED_ROWS", -1)
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id serial PRIMARY KEY, v integer)")
        con.execute(insert := "INSERT INTO t (v) SELECT generate_series(1, 20)")
        con.execute("INSERT INTO t VALUES (9998), (9999)")
        transaction, found = con.session.engine.begin(read_only=True), []
        for step, (keys, _) in enumerate(con.session.engine.table("t").export(transaction.snapshot, 10)):
            found += keys
            con.execute(insert)
            assert step < 100
        transaction.end()
        assert found == [*range(1, 21), 9998, 9999]


@pytest.mark.slow
@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (a)", ", PRIMARY KEY (b, a)"])
def test_commits_in_another_thread(key, monkeypatch, request):
    monkeypatch.setattr(table_scans, "LISTED_ROWS", -1)
    interval = sys.getswitchinterval()
    request.addfinalizer(lambda: sys.setswitchinterval(interval))
    sys.setswitchinterval(1e-5)

    def write():
        chance = random.Random(key)
        for _ in range(600):
            low = chance.randrange(2000)
            con.execute(chance.choice(CHANGES), [low, low + chance.choice([0, 3, 200])])

    with exdbsql.connect() as con, ThreadPoolExecutor() as pool:
        con.autocommit = True
        con.execute(f"CREATE TABLE t (a integer, b text, v integer{key})")
        con.execute(CHANGES[-1], [0, 2000])
        engine, writer = con.session.engine, pool.submit(write)
        while not writer.done():
            with engine.commit_lock:
                transaction, expected = engine.begin(read_only=True), sorted(engine.table("t").rows_at().values())
            store = engine.table("t")
            chunks = row_chunks(store, store.export(transaction.snapshot, 50), 1 << 20, False)
            assert sorted(row for chunk, _ in chunks for row in unpack_tuples(chunk)[3]) == expected
            transaction.end()
        writer.result()
