"""A statement that has run before still observes snapshots, own writes, modes and settings."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random

import pytest

from exdbsql import Error, load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base import sorted_set
from interleaving import at_each_line, intruders

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, a integer, b integer);
CREATE INDEX by_both ON t (a, b);
CREATE INDEX by_b ON t (b DESC);
"""
RANGES = [
    "SELECT b FROM t WHERE a = ? ORDER BY b NULLS LAST LIMIT 1",
    "SELECT b FROM t WHERE a = ? ORDER BY b DESC NULLS FIRST LIMIT 4",
    "SELECT b FROM t WHERE a = ? AND id > 9 ORDER BY b NULLS LAST",
    "SELECT b FROM t WHERE b > ? ORDER BY b LIMIT 5",
    "SELECT b FROM t WHERE b <= ? ORDER BY b DESC",
    "SELECT * FROM t WHERE id >= ? AND id < 20 ORDER BY id",
    "SELECT * FROM t ORDER BY id DESC LIMIT ?",
]
UPDATE = "UPDATE t SET b = ? WHERE id = ?"


@pytest.fixture
def database(monkeypatch):
    monkeypatch.setattr(sorted_set, "BLOCK_ENTRIES", 4)
    with Database("repeated", Engine(load_dictionary(SCHEMA), debug=True)) as opened:
        yield opened


@pytest.fixture
def con(database):
    with closing(database.connect()) as connection:
        yield connection


@pytest.mark.sampled
@pytest.mark.parametrize("values", [4, 15, 100])
def test_short_ranges_agree_with_sqlite(con, values):
    random = Random(values)
    with closing(sqlite3.connect(":memory:")) as reference:
        reference.executescript(SCHEMA)
        for _ in range(500):
            key, a, b = random.randrange(70), random.choice([0, 1, None]), random.choice([None, *range(values)])
            insert = "INSERT INTO t VALUES (?, ?, ?) ON CONFLICT DO NOTHING", (key, a, b)
            change = random.choice([insert, insert, (UPDATE, (b, key)), ("DELETE FROM t WHERE id = ?", (key,))])
            end = random.randrange(50)
            for side in con, reference:
                side.execute(*change)
                if end < 3:
                    side.commit() if end else side.rollback()
            for query in RANGES:
                given = (random.randrange(3),)
                assert con.execute(query, given).fetchall() == reference.execute(query, given).fetchall(), query


@pytest.mark.sampled
@pytest.mark.parametrize("change", ["DELETE FROM t WHERE id > 3", "UPDATE t SET b = -1 WHERE id = 5"])
def test_the_first_read_of_a_transaction_is_repeatable(database, con, change):
    with closing(database.connect()) as writer:
        writer.autocommit = True
        for intruder in intruders(lambda: writer.execute(change), lambda: not database.engine.commit_lock.locked()):
            writer.execute("DELETE FROM t")
            writer.executemany("INSERT INTO t VALUES (?, 0, ?)", [(n, n) for n in range(6)])
            for _ in range(2):
                con.execute(RANGES[1], (0,))
                con.rollback()
            with at_each_line(intruder):
                first = con.execute(RANGES[1], (0,)).fetchall()
            writer.execute("DELETE FROM t")
            assert len(first) == 4
            assert con.execute(RANGES[1], (0,)).fetchall() == first
            con.rollback()


@pytest.mark.parametrize("mode", ["BEGIN READ ONLY", "SET default_transaction_read_only = on"])
def test_a_later_mode_and_a_later_error_apply(con, mode):
    con.autocommit = True
    for _ in range(3):
        con.execute(UPDATE, (1, 1))
    con.execute(mode)
    con.execute("BEGIN")
    for state in "25006", "25P02":
        with pytest.raises(Error) as caught:
            con.execute(UPDATE, (1, 1))
        assert caught.value.sqlstate == state


def test_a_stored_timestamp_uses_the_session_time_zone(con):
    con.autocommit = True
    con.execute("CREATE TABLE e (id integer PRIMARY KEY, at timestamp)")
    con.execute("SET TIME ZONE 'Asia/Tokyo'")
    earliest = datetime.now(UTC).replace(tzinfo=None) + timedelta(hours=8)
    for key in range(3):
        con.execute("INSERT INTO e VALUES (?, now())", (key,))
    assert con.execute("SELECT min(at) FROM e").fetchone()[0] > earliest


def test_floats_and_decimals_alternate(con):
    con.autocommit = True
    con.execute("CREATE TABLE m (id integer PRIMARY KEY, v numeric)")
    con.execute("INSERT INTO m VALUES (1, 0)")
    for amount in 0.5, 0.5, 0.5, Decimal("1e-20"):
        con.execute("UPDATE m SET v = v + ? WHERE id = ?", (amount, 1))
    assert con.execute("SELECT v FROM m").fetchone() == (Decimal("1.50000000000000000001"),)
