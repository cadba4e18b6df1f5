"""What a database keeps beside its rows, while another thread or the collector comes in between."""

import threading
from collections.abc import Iterator
from dataclasses import replace
from operator import attrgetter
from typing import Any
from unittest.mock import Mock

import pytest

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.atomic import last_of
from exdbsql.engine.mvcc.tables import definition_compiler
from exdbsql.engine.query.definitions import row_functions
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication import commit_ids
from exdbsql.replication.durability.in_doubt_recovery import InDoubtRecovery
from interleaving import at_each_collection, at_each_line, intruders
from waiting import DEADLINE_S, eventually

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY);
CREATE TABLE other (id integer PRIMARY KEY);
"""


@pytest.fixture
def database() -> Iterator[Database]:
    with Database("interleaved", Engine(load_dictionary(SCHEMA))) as opened:
        yield opened


@pytest.mark.parametrize(
    ("sql", "lock"),
    [
        ("CREATE TEMPORARY TABLE scratch (id integer)", "engine.commit_lock"),
        ("SET statement_timeout = '1h'", "watch._lock"),
    ],
)
def test_a_forgotten_connection_may_be_collected_under_a_lock(database: Database, sql: str, lock: str) -> None:
    forgotten = [database.connect()]
    forgotten[0].autocommit = True
    forgotten[0].execute(sql)
    forgotten[0].execute("SELECT * FROM t")
    with attrgetter(lock)(database):
        collector = threading.Thread(target=forgotten.clear)  # another thread, so that a failure is no deadlock
        collector.start()
        collector.join(DEADLINE_S)
        assert not collector.is_alive(), "the destructor waits for the lock"
    eventually(lambda: database.n_sessions == 0, "its session ends")
    assert len(database.engine.snapshots) == 0


def test_a_forgotten_connection_may_be_collected_while_sessions_are_counted(database: Database) -> None:
    stopping, forgotten = database.open_session(), []
    for intruder in intruders(forgotten.clear):
        forgotten.append(database.connect())
        with at_each_line(intruder):
            assert database.sessions_with_writes(other_than=stopping) == 0


def test_to_count_those_with_writes_takes_no_write_from_them(database: Database) -> None:
    stopping, con = database.open_session(), database.connect()
    for intruder in intruders(lambda: con.execute("INSERT INTO other VALUES (2)")):
        for _ in range(3):  # until it goes by its shortcut
            con.rollback()
            con.execute("INSERT INTO t VALUES (?)", (1,))
        with at_each_line(intruder):
            assert database.sessions_with_writes(other_than=stopping) == 1
        assert con.execute("SELECT * FROM t, other").fetchall() == ([(1, 2)] if intruder.has_come else [])


def test_a_commit_is_never_absent_while_its_session_commits_again() -> None:
    session = commit_ids.bound_session(1, 7)
    first = commit_ids.BoundCommitId(0, 7, 0, commit_ids.name_of(session, 1))
    elsewhere = commit_ids.CommitRegistry()
    elsewhere.add(first.name, 5)
    named = commit_ids.CommitRegistry().after(elsewhere.chunks())
    said = set()
    with at_each_line(lambda: said.add(named.status_of_bound(first))):
        named.add(commit_ids.name_of(session, 2), 6)
    assert said == {commit_ids.COMMITTED, commit_ids.UNKNOWN}


def test_a_commit_is_prepared_while_a_checkpoint_lists_them() -> None:
    prepared = {bytes([i]): PreparedCommit(None) for i in range(8)}
    lives = InDoubtRecovery(Mock(), Mock(), prepared, Mock())
    for intruder in intruders(lambda: prepared.update({b"new": PreparedCommit(None)})):
        prepared.pop(b"new", None)
        with at_each_collection(intruder):
            assert list(lives.with_local_writes()) == []


def test_a_default_that_is_altered_while_it_is_compiled_does_not_stay(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    def overtaken(*arguments: Any) -> Any:
        monkeypatch.undo()
        other.execute("ALTER TABLE child ALTER parent SET DEFAULT 2")
        return row_functions.row_functions(*arguments)

    con, other = database.connect(), database.connect()
    con.autocommit = other.autocommit = True
    con.execute(
        "CREATE TABLE child (id integer PRIMARY KEY, parent integer DEFAULT 1 REFERENCES t ON DELETE SET DEFAULT)"
    )
    con.execute("INSERT INTO t VALUES (1), (2), (3), (4)")
    con.execute("INSERT INTO child VALUES (3, 3), (4, 4)")
    monkeypatch.setattr(
        definition_compiler, "_compiler", replace(definition_compiler.compiler(), row_functions=overtaken)
    )
    con.execute("DELETE FROM t WHERE id = 3")
    con.execute("DELETE FROM t WHERE id = 4")
    assert con.execute("SELECT parent FROM child WHERE id = 4").fetchall() == [(2,)]


def test_the_last_rows_are_taken_while_their_table_is_compacted() -> None:
    """As that of a queue is: it has as many rows afterwards, in less room."""
    rows: dict[int, int] = {}

    def compact() -> None:
        rows.clear()
        rows.update({1: 1, 2: 2})

    for intruder in intruders(compact):
        rows.update(dict.fromkeys(range(3, 100_000), 0) | {1: 1, 2: 2})
        for key in range(3, 100_000):
            del rows[key]
        with at_each_collection(intruder):
            found = last_of(rows.values(), 5)
        assert found == [2, 1]
