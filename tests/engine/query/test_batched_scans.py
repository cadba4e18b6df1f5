"""Scans without cached lists, running aggregates, and readers that stop early."""

from contextlib import closing

import pytest
from rows_read import two_sizes

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.memory import table_scans
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.shortcuts import Shortcuts
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.reading import table_scan

SCRIPT = """
CREATE TABLE t (id integer PRIMARY KEY, g integer NOT NULL, a integer, d numeric(8, 2) NOT NULL);
INSERT INTO t SELECT i, i / 4, nullif(i % 7, 0), i / 8.0 FROM generate_series(1, {ROWS}) i;
CREATE INDEX ON t (g)
"""
CHANGES = [
    "DELETE FROM t WHERE id < 40",
    "UPDATE t SET a = 3, d = 1 WHERE id > 700",
    "INSERT INTO t VALUES (-1, 1, 3, 1)",
]
QUERIES = [
    "SELECT count(*) FROM t",
    "SELECT sum(g), sum(id) FROM t",
    "SELECT a, sum(d), avg(d * d) FROM t WHERE d > 1 + 1 GROUP BY a ORDER BY a",
    "SELECT a, count(*) FROM t GROUP BY ROLLUP (a) ORDER BY 1, 2",
    "SELECT * FROM t WHERE a = 3 ORDER BY id",
    "SELECT count(*) FROM t x JOIN t y ON x.a = y.d",
    "SELECT (SELECT max(id + 0) FROM t WHERE a < i AND t IS NOT NULL) FROM generate_series(1, 4) i",
]


@pytest.fixture
def database():
    with Database("batched_scans", Engine(Dictionary())) as database:
        yield database


@pytest.fixture
def con(database):
    with closing(database.connect()) as con:
        for sql in SCRIPT.replace("{ROWS}", "1500").split(";"):
            con.execute(sql)
        con.commit()
        yield con


@pytest.mark.parametrize("listed_rows", [0, 10_000])
@pytest.mark.parametrize("state", ["own writes", "old snapshot"])
def test_a_scan_without_cached_lists_copies_no_table(database, con, monkeypatch, state, listed_rows):
    monkeypatch.setattr(table_scan, "COPIED_ROWS", 0)
    monkeypatch.setattr(table_scans, "LISTED_ROWS", listed_rows)
    con.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
    for sql in CHANGES if state == "own writes" else ():
        con.execute(sql)
    with monkeypatch.context() as patch:
        patch.setattr(table_scan.TableScan, "batches", lambda scan: [copied(scan)])
        expected = [con.execute(sql).fetchall() for sql in QUERIES]
    if state == "old snapshot":
        with closing(database.connect()) as other:
            for sql in CHANGES:
                other.execute(sql)
            other.commit()
    monkeypatch.setattr(MemoryStore, "cached_columns", Shortcuts.cached_columns)
    monkeypatch.setattr(MemoryStore, "rows_at", None)
    assert [con.execute(sql).fetchall() for sql in QUERIES] == expected
    assert con.execute("INSERT INTO t SELECT id + 5000, g, a, d FROM t").rowcount == expected[0][0][0]


def copied(scan):
    return list(scan._store.rows_at(scan._snapshot, scan._writes).values())


@pytest.mark.sampled
@pytest.mark.parametrize("grouping", ["()", "id > 900", "ROLLUP (id > 900)", "id / 2"])
@pytest.mark.parametrize(
    ("names", "value"),
    [
        ("sum", "(d / a)::real"),
        ("sum avg", "a * interval '1 month 1.5 seconds'"),
        ("stddev variance stddev_pop var_pop", "d / a"),
        ("stddev variance stddev_pop var_pop", "d::float8 / a"),
    ],
)
def test_running_states_equal_aggregates_over_lists(con, names, value, grouping):
    def result(order):
        calls = ", ".join(f"{name}({value} {order})::text" for name in names.split())
        return con.execute(f"SELECT {calls} FROM t GROUP BY {grouping} ORDER BY {calls}").fetchall()

    assert result("") == result("ORDER BY id")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("SELECT id, row_number() OVER () FROM t WHERE a = 2 LIMIT 2 OFFSET 1", [(9, 2), (16, 3)]),
        ("SELECT EXISTS (SELECT FROM t GROUP BY g)", [(True,)]),
        ("SELECT EXISTS (SELECT g FROM t GROUP BY g HAVING count(*) > 3)", [(True,)]),
        ("WITH c AS MATERIALIZED (SELECT * FROM t ORDER BY id) SELECT id FROM c LIMIT 2", [(1,), (2,)]),
        ("WITH c AS MATERIALIZED (SELECT * FROM t ORDER BY g) SELECT g FROM c LIMIT 2", [(0,), (0,)]),
    ],
)
def test_a_reader_stops_early(sql, expected):
    with two_sizes(SCRIPT) as sizes:
        assert sizes.flat(sql) == expected


def test_a_serializable_limit_stops_early_and_records_its_read(database, con, monkeypatch):
    monkeypatch.setattr(MemoryStore, "cached_columns", None)
    monkeypatch.setattr(MemoryStore, "has_cached_rows", Shortcuts.has_cached_rows)
    with closing(database.connect()) as other:
        for one, read, written in ((con, 1, 2), (other, 2, 1)):
            one.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            assert one.execute(f"SELECT id FROM t WHERE a = {read} LIMIT 1").fetchall() == [(read,)]
            one.execute(f"DELETE FROM t WHERE id = {written}")
        other.commit()
    with pytest.raises(exdbsql.Error) as raised:
        con.commit()
    assert raised.value.sqlstate == "40001"


def test_one_left_row_hashes_only_its_partners(con):
    sql = "SELECT count(*), count(y.id) FROM t x LEFT JOIN t y ON y.a = x.a WHERE x.id = "
    assert [con.execute(sql + key).fetchone() for key in "071"] == [(0, 0), (1, 0), (215, 215)]
    assert "left_keys" in str(con.execute(f"EXPLAIN PYTHON {sql} 1").fetchall())
