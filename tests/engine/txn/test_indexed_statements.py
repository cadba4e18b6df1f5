"""Repeated statements over indexes of many shapes, against sqlite3, with own writes and concurrent commits."""

import sqlite3
from contextlib import closing
from random import Random

import pytest
from long_runs import soak_after

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base import batches, sorted_set
from exdbsql.engine.mvcc.indexing import grouped_entries
from exdbsql.engine.mvcc.memory import store as memory_store
from exdbsql.engine.mvcc.memory import table_scans
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.runtime import scans

INDEXES = [
    "(a, b)",
    "(a)",
    "(a, b, c)",
    "(a, b DESC)",
    "(a, b NULLS FIRST)",
    "(a, b) WHERE c > 2",
    "(a, id)",
    "(a, b, id)",
]
KEYS = [", PRIMARY KEY (id)", "", ", PRIMARY KEY (c, id)"]
CONDITIONS = [
    *["true", "a = ?", "a = ? AND b = ?", "a = ? AND b > ?", "a = ? AND b <= ?", "a >= ?", "a < ?", "c = ?"],
    *["a = ? AND b IS NOT NULL", "a = ? AND c > 2", "a = ? AND b = ? AND c < ?", "id > ?", "c = ? AND id >= ?"],
    *["a BETWEEN ? AND ?", "id > ? AND id % 3 = 1", "a = ? AND b IS NULL"],
]
QUERIES = [
    "SELECT * FROM t WHERE {}",
    "SELECT count(*) FROM t WHERE {}",
    "SELECT count(b), sum(c), min(b), max(b), count(*) FROM t WHERE {}",
    "SELECT EXISTS (SELECT 1 FROM t WHERE {})",
    "SELECT * FROM t WHERE {} LIMIT 1000",
    "SELECT id, c * 2 FROM t WHERE {} ORDER BY b NULLS LAST, id LIMIT 3 OFFSET 2",
    "SELECT b FROM t WHERE {} ORDER BY b NULLS LAST LIMIT 2 OFFSET 3",
    "SELECT id, (SELECT count(*) FROM t u WHERE u.a = t.c), (SELECT b FROM t u WHERE u.id = t.c) FROM t WHERE {}",
    "SELECT id, v FROM t LEFT JOIN names ON k = c WHERE {}",
    "SELECT id, v FROM t JOIN names ON k = c WHERE {} ORDER BY id LIMIT 9",
    "SELECT max(b) FROM t WHERE {}",
    "SELECT 1 FROM t WHERE {} LIMIT 3",
    "SELECT b FROM t WHERE {} ORDER BY b NULLS LAST LIMIT 1",
    "SELECT b FROM t WHERE {} ORDER BY b DESC NULLS FIRST LIMIT 5",
    "SELECT b FROM t WHERE {} ORDER BY b NULLS FIRST LIMIT 4",
    "SELECT a, b FROM t WHERE {} ORDER BY a NULLS LAST, b NULLS LAST LIMIT 20",
    "SELECT a FROM t WHERE {} ORDER BY a DESC NULLS FIRST LIMIT 7",
    "SELECT * FROM t WHERE {} ORDER BY id DESC LIMIT 3",
]
CHANGES = [
    "UPDATE t SET b = (SELECT -v FROM names WHERE k = c) WHERE c + 0 = ?",
    "UPDATE names SET v = (SELECT count(*) FROM t WHERE a = k) WHERE k < 6",
    "UPDATE names SET v = ? WHERE k = 3",
    "UPDATE t SET a = ? WHERE id % 9 = 4",
    "UPDATE t SET a = ?, b = ? WHERE id = ? * 7",
    "UPDATE t SET b = b + 1 WHERE id % 5 = ? AND id < 250",
    "UPDATE t SET a = ? WHERE a = ? AND b < 4",
    "DELETE FROM t WHERE id % 23 = ? AND id > 3",
    "DELETE FROM t WHERE a = ? AND b = ?",
]


@pytest.mark.sampled
@pytest.mark.parametrize("seed", soak_after(4, range(24)))
def test_answers_equal_those_of_sqlite(monkeypatch, seed):
    monkeypatch.setattr(sorted_set, "BLOCK_ENTRIES", 4)
    monkeypatch.setattr(grouped_entries, "SMALL_GROUP", 6)
    for module in (memory_store, batches, scans, table_scans):
        monkeypatch.setattr(module, "CACHED_ROWS", 7)
    rng = Random(seed)

    def values(count):
        return rng.choices([None, 0, 1, 1, 1, 2, 2, 3, rng.randrange(12), rng.randrange(12)], k=count)

    def both(sql, parameters=None):
        parameters = parameters or values(sql.count("?"))
        mine, other = ours.execute(sql, parameters), theirs.execute(sql, parameters)
        if sql.startswith("SELECT"):
            key = (lambda row: 0) if "ORDER" in sql else repr
            assert sorted(mine.fetchall(), key=key) == sorted(other.fetchall(), key=key), (sql, parameters)

    def insert(ids):
        for key in ids:
            both("INSERT INTO t VALUES (?, ?, ?, ?)", [key, *values(2), rng.randrange(6)])

    def compare():
        for query in queries:
            both(query)

    queries = [rng.choice(QUERIES).format(rng.choice(CONDITIONS)) for _ in range(24)]
    with (
        Database("indexed", Engine(Dictionary())) as database,
        closing(sqlite3.connect(":memory:", isolation_level=None)) as theirs,
    ):
        ours, writer = database.connect(), database.connect()
        ours.autocommit = writer.autocommit = True
        both(f"CREATE TABLE t (id integer, a integer, b integer, c integer{KEYS[seed % len(KEYS)]})")
        both("CREATE TABLE names (k integer PRIMARY KEY, v integer)")
        both(f"INSERT INTO names VALUES {', '.join(f'({k}, {-k})' for k in range(1, 999, 2))}")
        theirs.executescript("CREATE INDEX t_a ON t (a); CREATE INDEX t_id ON t (id)")
        ours.execute(f"CREATE INDEX ON t {INDEXES[seed % len(INDEXES)]}")
        insert(range(rng.choice((40, 400))))
        for turn in range(4):
            both(rng.choice(CHANGES))
            compare()
            both("BEGIN")
            insert(range(1000 + 10 * turn, 1003 + 10 * turn))
            compare()
            both("SAVEPOINT s")
            if turn == 3:
                writer.execute("DELETE FROM t WHERE id % 2 = 0")
            for change in [*rng.sample(CHANGES, 3), "ROLLBACK TO s", rng.choice(CHANGES)]:
                both(change)
                compare()
            both("ROLLBACK" if turn == 3 else "COMMIT")
            database.engine.tables["t"].check()


def test_a_subquery_in_a_set_list_uses_an_index():
    with Database("indexed", Engine(Dictionary())) as database, database.connect() as connection:
        connection.execute("CREATE TABLE t (id integer PRIMARY KEY, a integer)")
        connection.execute("INSERT INTO t SELECT i, i FROM generate_series(1, 500) i")
        update = "UPDATE t SET a = (SELECT u.a FROM t u WHERE u.id = t.id + 1) WHERE id < 3 RETURNING a"
        assert "txn.scan" not in str(connection.execute(f"EXPLAIN PYTHON {update}").fetchall())
        assert connection.execute(update).fetchall() == [(2,), (3,)]
