"""Queries and changes that PostgreSQL rejects, but that earlier releases accepted with an evident meaning."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for name, rows in {"a": "(1), (2), (3)", "b": "(1), (2)", "c": "(1)"}.items():
            con.execute(f"CREATE TABLE {name} (id integer PRIMARY KEY)")
            con.execute(f"INSERT INTO {name} VALUES {rows}")
        yield con


@pytest.mark.parametrize(
    ("query", "count"),
    [
        ("SELECT count(*) FROM a JOIN b CROSS JOIN c ON b.id = c.id", 3),
        ("SELECT count(*) FROM a GROUP BY 'all'", 3),
        ("SELECT count(e.e) FROM jsonb_array_elements('[1, 2]') e", 2),
        ("SELECT sum(e::int) FROM jsonb_array_elements_text('[1, 2]') WITH ORDINALITY e", 3),
    ],
)
def test_queries(con, query, count):
    con.execute(f"CREATE VIEW v AS {query}")
    assert con.execute(query).fetchall() == con.execute("SELECT * FROM v").fetchall() == [(count,)]


@pytest.mark.parametrize(
    ("change", "ids"),
    [
        ("DELETE FROM a USING b JOIN c ON c.id = a.id", [2, 3]),
        ("UPDATE c SET (id) = (4)", [1, 2, 3]),
        ("INSERT INTO a AS t VALUES (1), (4) ON CONFLICT (id) WHERE a.id > 0 DO NOTHING", [1, 2, 3, 4]),
    ],
)
def test_changes(con, change, ids):
    assert con.execute(change).rowcount == 1
    assert [row[0] for row in con.execute("SELECT id FROM a ORDER BY id")] == ids
