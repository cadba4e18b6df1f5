"""A table is read at its snapshot, whatever commits between two chunks."""

import random

import pytest

import exdbsql
from exdbsql.engine.durability import table_reader
from exdbsql.schema.types.codec import unpack_tuples

CHANGES = [
    "DELETE FROM t WHERE a BETWEEN ? AND ?",
    "UPDATE t SET v = v + 1 WHERE a BETWEEN ? AND ?",
    "INSERT INTO t SELECT i, i::text, 0 FROM generate_series(?::integer, ?::integer) i ON CONFLICT DO NOTHING",
]


@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (a)", ", PRIMARY KEY (b, a)"])
@pytest.mark.parametrize("listed", [-1, 10_000])
def test_commits_between_chunks(key, listed, monkeypatch):
    monkeypatch.setattr(table_reader, "LISTED_ROWS", listed)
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
            expected, found = dict(store.rows), []
            for _ in range(number % 3):
                change()
            for chunk, count in table_reader.row_chunks(transaction, store, 40, 50):
                _, _, keys, rows = unpack_tuples(chunk)
                assert len(rows) == count
                assert sum(len(row[1]) for row in rows) <= 50
                found += zip(keys or map(store.key_of, rows), rows, strict=True)
                change()
            transaction.end()
            assert (dict(found), len(found)) == (expected, len(expected))
