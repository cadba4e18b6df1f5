"""Index scans against a table without indexes, with commits at every step, and their growth in long transactions."""

import sys
from itertools import count
from random import Random

import pytest

import exdbsql
from exdbsql.engine.mvcc.base import sorted_set
from exdbsql.engine.mvcc.indexing import entries, grouped_entries
from exdbsql.engine.mvcc.memory import index_reads, short_scan
from exdbsql.engine.mvcc.memory import store as memory_store
from exdbsql.engine.mvcc.tables import index, overlay
from exdbsql.engine.txn.reading import index_scan
from tests.row_writes import writing

DDL = "CREATE TABLE t (id integer PRIMARY KEY, a integer, b integer); CREATE INDEX t_ab ON t (a, b)"
FILES = {
    module.__file__
    for module in (
        entries,
        grouped_entries,
        index,
        sorted_set,
        memory_store,
        index_reads,
        index_scan,
        overlay,
        short_scan,
    )
}
ROWS = [(i, i % 3, i // 2 % 7 or None) for i in range(24)]


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(sorted_set, "BLOCK_ENTRIES", 2)
    monkeypatch.setattr(grouped_entries, "SMALL_GROUP", 6)
    monkeypatch.setattr(memory_store, "CACHED_ROWS", 4)


def traced(work, at_line):
    """Run `work`, and call `at_line` before each line of the index modules."""

    def trace(frame, event, _):
        if frame.f_code.co_filename not in FILES:
            return None
        if event == "line":
            at_line()
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        return work()
    finally:
        sys.settrace(previous)


def changed(database, rng, number):
    """Return an open transaction that has changed `number` random keys."""
    txn, store = database.begin(), database.tables["t"]
    for key in rng.sample(range(40), number):
        row = (key, rng.randrange(3), rng.randrange(20) or None)
        if txn.get(store, key) is None:
            writing(txn).insert(store, row)
        elif rng.random() < 0.6:
            writing(txn).delete(store, key)
        else:
            writing(txn).update(store, key, row)
    writing(txn).end_statement()
    return txn


def check(reader, store, rows, reverse):
    first = reader.range(store.indexes["t_ab"], (1,), (1,), reverse=reverse, limit=4)
    assert [row[2] or 99 for row in first] == sorted((r[2] or 99 for r in rows if r[1] == 1), reverse=reverse)[:4]
    assert list(reader.range(store, 3, reverse=reverse)) == sorted((r for r in rows if r[0] >= 3), reverse=reverse)
    found = list(reader.range(store.indexes["t_ab"], (1,), (2,), reverse=reverse))
    assert sorted(found) == sorted(row for row in rows if row[1] >= 1)
    assert found == sorted(found, key=lambda row: (row[1], row[2] or 99), reverse=reverse)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(40))
@pytest.mark.memory_store  # The commit runs in the thread of the reader, which holds a lock on disk.
def test_commits_between_the_lines_of_a_scan(make_database, write, seed):
    database, rng = make_database(DDL), Random(seed)
    write(database, "t", *ROWS)
    store, reader = database.tables["t"], changed(database, rng, rng.choice((0, 2, 10)))
    rows, lines = reader.rows(store), count()

    def commit():
        if next(lines) >= seed * 5 and rng.random() < 0.04:
            changed(database, rng, rng.choice((1, 4, 30))).commit()

    traced(lambda: check(reader, store, rows, seed % 2 == 1), commit)
    assert store.changed_at > reader.snapshot


@pytest.mark.sampled
@pytest.mark.parametrize("number", [5, 30])
def test_scans_between_the_lines_of_a_commit(make_database, write, number):
    database, rng = make_database(DDL), Random(number)
    write(database, "t", *ROWS)
    database.is_debug = False
    store, reader = database.tables["t"], database.begin()
    traced(changed(database, rng, number).commit, lambda: check(reader, store, ROWS, rng.random() < 0.5))
    store.check()


@pytest.mark.parametrize("beside_commits", [False, True])
def test_a_transaction_that_fills_and_consumes_a_queue_is_linear(make_database, write, beside_commits):
    def lines(size):
        database, counter = make_database(DDL), count()
        database.is_debug = False
        write(database, "t", *[(i, i // size, i) for i in range(2 * size)])
        store, txn = database.tables["t"], database.begin()

        def work():
            for i in range(size):
                assert list(txn.range(store.indexes["t_ab"], (0,), (0,), limit=1)) == [(i, 0, i)]
                writing(txn).delete(store, i)
                writing(txn).insert(store, (-1 - i, 0, size + i))
                writing(txn).end_statement()
                if beside_commits:
                    write(database, "t", delete=(size + i,))

        traced(work, counter.__next__)
        return next(counter)

    assert lines(300) < 12 * lines(30)


@pytest.mark.parametrize("has_writes", [False, True])
@pytest.mark.parametrize("has_commit", [False, True])
def test_a_frequent_value_is_read_in_two_steps(make_database, write, has_writes, has_commit):
    database = make_database(DDL)
    write(database, "t", *[(i, 1, 1) for i in range(400)])
    store, txn = database.tables["t"], database.begin()
    if has_writes:
        writing(txn).delete(store, 0)
        writing(txn).insert(store, (400, 1, 1))
    expected = [(i + has_writes, 1, 1) for i in range(400)]
    assert txn.range(store.indexes["t_ab"], limit=3) == expected[:3]
    rows = txn.seek(store.indexes["t_ab"], (1, 1))
    first = next(rows)
    if has_commit:
        write(database, "t", (500, 1, 1), delete=(2, 300))
    assert sorted([first, *rows]) == expected
    assert txn.count(store) == 400


@pytest.mark.sampled
@pytest.mark.parametrize("order", ["a, b, c", "a, b DESC, c", "a DESC NULLS LAST, b NULLS FIRST, c DESC"])
def test_an_index_changes_no_answer(order):
    rng = Random(order)
    connection = exdbsql.connect()
    execute = connection.execute
    for name in "tu":
        execute(f"CREATE TABLE {name} (id integer PRIMARY KEY, a integer, b numeric, c integer)")
    execute(f"CREATE INDEX ON t ({order})")
    numbers = [None, "NaN", "Infinity", *map(str, range(9))]
    rows = [(i, rng.choice([None, 1, 1, 2, 3]), rng.choice(numbers), rng.randrange(30) or None) for i in range(1200)]
    for name in "tu":
        connection.cursor().executemany(f"INSERT INTO {name} VALUES (?, ?, CAST(? AS text)::numeric, ?)", rows)
    connection.commit()
    marker = "through_ties" if connection._session.engine.table("t").is_on_disk else "presorted"
    assert marker in str(execute(f"EXPLAIN PYTHON SELECT * FROM t ORDER BY {order}, id LIMIT 3").fetchall())
    assert "Index Scan" in str(execute("EXPLAIN SELECT * FROM t WHERE (a, c) > (3, 9)").fetchall())

    def compare():
        for where in (
            "true",
            "a = 1",
            "a > 1",
            "(a, c) < (2, 9)",
            "a = 2 AND b > 6",
            "a = 1 AND b <= 2",
            "a = 3 AND b IS NOT NULL",
        ):
            for columns, keys in (("a, b, c", order), ("*", f"{order}, id DESC"), ("*", "b DESC, id"), ("*", "c, id")):
                expected = execute(f"SELECT {columns} FROM u WHERE {where} ORDER BY {keys}").fetchall()
                for limit in (0, 2, 70):
                    found = execute(f"SELECT {columns} FROM t WHERE {where} ORDER BY {keys} LIMIT {limit}").fetchall()
                    assert found == expected[:limit], (where, keys, limit)
            sums = [execute(f"SELECT count(*), sum(id) FROM {name} WHERE {where}").fetchall() for name in "tu"]
            assert sums[0] == sums[1]

    def change(statement):
        for name in "tu":
            execute(statement.format(name))
        compare()

    compare()
    change("UPDATE {} SET a = 1, b = NULL WHERE id < 3")
    change("UPDATE {} SET c = c + 1 WHERE id % 7 = 0")
    execute("SAVEPOINT s")
    change("DELETE FROM {} WHERE a = 1 AND (b < 2 OR b > 7 OR b IS NULL)")
    execute("ROLLBACK TO s")
    compare()
    connection.close()


@pytest.mark.parametrize("batch", [1, 20])
@pytest.mark.memory_store
def test_a_queue_in_one_bucket_is_compacted(make_database, write, monkeypatch, batch):
    monkeypatch.setattr(short_scan, "LONG_QUEUE", 10)
    database = make_database(DDL + "; CREATE INDEX t_a ON t (a)")
    database.is_debug = False
    write(database, "t", *[(i, 1, i) for i in range(400)])
    by_a = database.tables["t"].indexes["t_a"]
    size, old = sys.getsizeof(by_a._buckets[1]), database.begin()
    for i in range(0, 380, batch):
        assert by_a.store.storage.seek_short(by_a, 1, 1, database.head[0], ()) == [(i, 1, i)]
        write(database, "t", delete=range(i, i + batch))
    assert sys.getsizeof(by_a._buckets[1]) < size / 2
    assert len(list(old.seek(by_a, 1))) == 400


@pytest.mark.parametrize("beside_a_commit", [False, True])
def test_a_transaction_passes_its_hidden_duplicates_once(make_database, write, beside_a_commit):
    lookups = count()

    class CountedKey(int):
        def __hash__(self):
            next(lookups)
            return int(self)

    database = make_database(DDL)
    database.is_debug = False
    write(database, "t", *[(CountedKey(i), 1, 1) for i in range(1000)])
    store, txn = database.tables["t"], database.begin()
    if beside_a_commit:
        write(database, "t", (5000, 1, 1))
    for i in range(700):
        assert next(iter(txn.seek(store.indexes["t_ab"], (1, 1)))) == (i, 1, 1)
        writing(txn).delete(store, i)
    assert next(lookups) < 700 * 700 / 4
