"""Readers take no lock (engine/mvcc/tables/table.py): wherever in a statement another one's commit comes, it is seen whole or not at all."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing
from typing import Any

import pytest

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base import sorted_set
from exdbsql.engine.mvcc.indexing import grouped_entries
from exdbsql.engine.query.runtime import scans
from interleaving import at_each_collection, at_each_line, intruders

Points = Callable[[Callable[[], None]], AbstractContextManager[None]]

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, kind integer, name text, n integer);
CREATE INDEX by_kind ON t (kind);
CREATE INDEX by_both ON t (kind, name DESC);
CREATE UNIQUE INDEX by_name ON t (name);
"""
ROWS = [(i, i % 3, f"n{i}", 0) for i in range(10, 34, 2)]
READS = [
    "SELECT * FROM t WHERE id = 12",
    "SELECT * FROM t WHERE id IN (10, 11, 12)",
    "SELECT * FROM t WHERE name = 'n12'",
    "SELECT * FROM t WHERE kind = 0",
    "SELECT * FROM t WHERE kind IN (0, 1)",
    "SELECT * FROM t WHERE id BETWEEN 13 AND 15",
    "SELECT * FROM t WHERE id BETWEEN 13 AND 15 ORDER BY id DESC",
    "SELECT * FROM t WHERE id BETWEEN 12 AND 28",
    "SELECT * FROM t WHERE id > 31",
    "SELECT * FROM t WHERE name BETWEEN 'n13' AND 'n19'",
    "SELECT * FROM t WHERE kind BETWEEN 1 AND 1",
    "SELECT * FROM t WHERE kind = 0 AND name < 'n13'",
    "SELECT * FROM t ORDER BY id LIMIT 2",
    "SELECT min(id), max(name) FROM t",
    "SELECT count(*) FROM t",
    "SELECT count(*) FROM t WHERE kind = 0 AND name > 'n1'",
    "SELECT sum(id) FROM t WHERE kind < 2",
    "SELECT * FROM t WHERE kind = 0 ORDER BY name LIMIT 3",
    "SELECT * FROM t WHERE n = 0 LIMIT 50",
    "SELECT kind, sum(id), sum(n) FROM t GROUP BY kind",
    "SELECT * FROM t",
    "SELECT a.id, b.id FROM t a JOIN t b ON b.id = a.id + 2 WHERE a.kind = 0",
    "UPDATE t SET n = 5 WHERE id % 7 = 0 RETURNING *",
    "UPDATE t SET n = 5 WHERE 1 / (n - 1) < kind - 1 RETURNING *",
    "DELETE FROM t WHERE id BETWEEN 13 AND 15 RETURNING *",
]
COMMITS = [
    "DELETE FROM t WHERE id IN (10, 12, 18, 24, 26)",
    "INSERT INTO t SELECT i, 0, 'n' || i, 0 FROM generate_series(5, 13, 2) AS s(i)",
    "UPDATE t SET kind = 1, name = 'n99', n = 1 WHERE id = 12",
    "UPDATE t SET n = n + 1",
    "DELETE FROM t",
]


@pytest.fixture
def database(monkeypatch: pytest.MonkeyPatch) -> Iterator[Database]:
    monkeypatch.setattr(sorted_set, "BLOCK_ENTRIES", 4)  # so that blocks split, and go
    monkeypatch.setattr(grouped_entries, "SMALL_GROUP", 5)
    monkeypatch.setattr(scans, "CACHED_ROWS", 5)
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.table_scans.CACHED_ROWS", 5)
    monkeypatch.setattr(scans, "_LAZY_SHARE", 1)
    with Database("interleaved", Engine(load_dictionary(SCHEMA))) as opened:
        yield opened


def hold(database: Database, read: str, commit: str, state: str, points: Points) -> None:
    reader, writer = database.connect(), database.connect()
    reader.autocommit = writer.autocommit = True

    def answer() -> list[Any]:
        return sorted(reader.execute(read).fetchall())

    def begin_anew() -> list[Any]:
        reader.rollback()
        writer.execute("DELETE FROM t")
        writer.executemany("INSERT INTO t VALUES (?, ?, ?, ?)", ROWS)
        reader.execute("BEGIN")
        before = answer()
        reader.rollback()
        if state != "alone":
            reader.execute("BEGIN")
            reader.execute("SELECT count(*) FROM t")
        if state == "behind":
            writer.execute("UPDATE t SET n = 9 WHERE id > 27")
        elif state == "has written":
            reader.execute("UPDATE t SET n = 0 WHERE id = 30")
        return before

    allowed = [begin_anew()]
    writer.execute(commit)
    if state == "alone":
        allowed.append(answer())
    for intruder in intruders(lambda: writer.execute(commit), lambda: not database.engine.commit_lock.locked()):
        begin_anew()
        with points(intruder):
            found = answer()
        assert found in allowed, f"{commit}, at point {intruder.after}"
    reader.close()
    writer.close()


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("read", "state", "points"),
    [
        pytest.param(
            "SELECT * FROM t WHERE id BETWEEN 13 AND 15 ORDER BY id DESC",
            "begun",
            at_each_line,
            id="a block changes under the search",
        ),
        pytest.param("SELECT * FROM t WHERE id BETWEEN 13 AND 15", "alone", at_each_collection, id="under a slice"),
        pytest.param(
            "SELECT * FROM t WHERE id BETWEEN 12 AND 28", "alone", at_each_collection, id="under slices of several"
        ),
        pytest.param("SELECT * FROM t WHERE id > 11", "begun", at_each_collection, id="under a lazy range"),
        pytest.param("SELECT * FROM t", "behind", at_each_collection, id="rows and chains change under their copy"),
    ],
)
def test_a_read_sees_its_snapshot(database: Database, read: str, state: str, points: Points) -> None:
    for commit in COMMITS:
        hold(database, read, commit, state, points)


def test_rows_with_their_keys(database: Database) -> None:
    with closing(database.connect()) as writer:
        writer.autocommit = True
        for intruder in intruders(lambda: writer.execute("DELETE FROM t")):
            writer.executemany("INSERT INTO t VALUES (?, ?, ?, ?)", ROWS)
            transaction = database.engine.begin()
            with at_each_collection(intruder):
                found = transaction.items(database.engine.tables["t"])
            transaction.rollback()
            assert sorted(found) == [(row[0], row) for row in ROWS]


@pytest.mark.soak
@pytest.mark.parametrize("points", [at_each_line, at_each_collection])
@pytest.mark.parametrize(
    ("read", "state"),
    [
        (read, state)
        for read in READS
        for state in ("alone", "begun", "behind", "has written")
        if state != "alone" or read.startswith("SELECT")
    ],
)
def test_every_read_beside_every_commit(database: Database, read: str, state: str, points: Points) -> None:
    for commit in COMMITS:
        hold(database, read, commit, state, points)
