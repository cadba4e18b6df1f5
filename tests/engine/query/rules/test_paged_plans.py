"""A page of a join or of groups follows an index. `paged_queries.jsonl` has PostgreSQL's answers to such queries."""

from contextlib import closing

import pytest

import exdbsql

ORDERS = "SELECT o.id FROM c JOIN o ON o.c = c.id WHERE c.{} ORDER BY o.day LIMIT 5"
GROUPS = "SELECT c.id, count(o.id) FROM c LEFT JOIN o ON o.c = c.id GROUP BY c.id ORDER BY {} LIMIT 5"


@pytest.fixture(scope="module")
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE c (id integer PRIMARY KEY, land integer)")
        con.execute("CREATE TABLE o (id integer PRIMARY KEY, c integer, day integer NOT NULL)")
        con.execute("CREATE INDEX ON o (c)")
        con.execute("CREATE INDEX ON o (day)")
        con.execute("INSERT INTO c SELECT g, g % 3 FROM generate_series(1, 1000) g")
        con.execute("INSERT INTO o SELECT g, g % 1000, g FROM generate_series(1, 3000) g")
        yield con


@pytest.mark.parametrize(
    ("query", "present", "absent"),
    [
        (ORDERS.format("land = 1"), "o_day_idx", "Sort"),
        (ORDERS.format("id = 1"), "o_c_idx", "o_day_idx"),
        (GROUPS.format("c.id DESC"), "GroupAggregate", "Seq Scan"),
        (GROUPS.format("2"), "GroupAggregate", "c_pkey"),
        ("SELECT id FROM c WHERE EXISTS (SELECT 1 FROM o WHERE o.c = c.id LIMIT 1)", "hashed subquery", "Limit"),
    ],
)
def test_plan(con, query, present, absent):
    plan = "\n".join(row[0] for row in con.execute(f"EXPLAIN {query}"))
    assert present in plan
    assert absent not in plan
