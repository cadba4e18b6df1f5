"""ORDER BY with LIMIT: postponed subqueries, and indexes with mixed directions."""

import random
import sqlite3
from contextlib import closing

import pytest

import exdbsql

COUNT = "(SELECT count(*) FROM child c WHERE c.parent = p.id AND c.n > p.b)"
QUERIES = [
    f"SELECT {COUNT}, id FROM parent p ORDER BY a + b DESC NULLS LAST, id LIMIT 7 OFFSET 3",
    f"SELECT a, 1 + {COUNT} + id, {COUNT} AS k FROM parent p ORDER BY k DESC, id LIMIT 5",
    f"SELECT id, CASE WHEN a > 3 THEN {COUNT} END FROM parent p ORDER BY id % 7, id LIMIT 0",
    "SELECT a, (SELECT max(n) FROM child WHERE parent = p.a), count(*) FROM parent p GROUP BY a ORDER BY 3, 1 NULLS LAST LIMIT 4",
    (
        "SELECT p.id, c.n IN (SELECT b FROM parent q WHERE q.a = c.n) FROM parent p LEFT JOIN child c ON c.id = p.id * 2"
        " ORDER BY -p.id LIMIT 120"
    ),
    (
        f"SELECT o.id, (SELECT {COUNT} + o.id FROM parent p WHERE p.b = o.b ORDER BY -p.id LIMIT 1) FROM parent o"
        " ORDER BY -o.id LIMIT 9"
    ),
    (
        f"WITH w AS (SELECT id, {COUNT} AS k, rank() OVER (ORDER BY b) FROM parent p ORDER BY -id LIMIT 9)"
        " SELECT x.*, (SELECT sum(k) FROM w WHERE w.id < x.id) FROM w x ORDER BY -x.id LIMIT 4"
    ),
    (
        f"UPDATE parent SET b = (SELECT {COUNT} FROM parent p WHERE p.a = parent.a ORDER BY -p.id LIMIT 1) WHERE id = 8"
        " RETURNING b"
    ),
]


@pytest.fixture
def both():
    generator = random.Random(1)
    parents = [(i, generator.choice([None, *range(9)]) if i != 8 else 1, generator.randrange(9)) for i in range(200)]
    children = [(i, generator.randrange(200), generator.randrange(12)) for i in range(300)]
    with closing(exdbsql.connect()) as ours, closing(sqlite3.connect(":memory:")) as theirs:
        for con in (ours, theirs):
            con.execute("CREATE TABLE parent (id integer PRIMARY KEY, a integer, b integer)")
            con.execute("CREATE TABLE child (id integer PRIMARY KEY, parent integer, n integer)")
            con.executemany("INSERT INTO parent VALUES (?, ?, ?)", parents)
            con.executemany("INSERT INTO child VALUES (?, ?, ?)", children)
            con.commit()
        yield ours, theirs


@pytest.mark.parametrize("query", QUERIES)
def test_postponed_subqueries_agree_with_sqlite(both, query):
    ours, theirs = both
    expected = theirs.execute(query).fetchall()
    for _ in range(1 if query.startswith("UPDATE") else 3):
        assert ours.execute(query).fetchall() == expected


def test_a_subquery_runs_only_for_the_rows_of_the_result(both):
    con, seen = both[0], []
    con.create_function("note", ["integer"], "integer", lambda value: seen.append(value) or value, deterministic=True)
    query = "SELECT (SELECT note(p.id) FROM child LIMIT 1) FROM parent p ORDER BY -id LIMIT 2 OFFSET 1"
    assert con.execute(query).fetchall() == [(198,), (197,)] and set(seen) == {198, 197}


@pytest.mark.sampled
@pytest.mark.parametrize("spread", [2, 15, 500])
@pytest.mark.parametrize("order", ["b DESC, c, id DESC", "b, c DESC, id"])
def test_an_index_with_mixed_directions_gives_the_order(order, spread):
    generator = random.Random(spread)

    def rows(ids):
        return [(i, i % 2, *(generator.choice([None, *range(spread)]) for _ in "bc")) for i in ids]

    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, a integer, b integer, c integer)")
        con.execute("CREATE INDEX mixed ON t (a, b DESC, c, id DESC)")
        con.executemany("INSERT INTO t VALUES (?, ?, ?, ?)", rows(range(3000)))
        con.commit()
        query = f"SELECT * FROM t WHERE a = 1 ORDER BY {order} LIMIT"
        assert "Sort" not in str(con.execute(f"EXPLAIN {query} 5").fetchall())
        for _ in range(2):
            expected = con.execute(f"SELECT * FROM t WHERE a + 0 = 1 ORDER BY {order}").fetchall()
            for limit in (5, 12, 13, 100, 2000):
                assert con.execute(f"{query} {limit}").fetchall() == expected[:limit]
            con.execute("DELETE FROM t WHERE id % 5 = 0")
            con.executemany("INSERT INTO t VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING", rows(range(3000, 3300)))
