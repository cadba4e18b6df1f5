"""What one connection does at any point within the statements of another ends as if it had come between two of them.

That the outcomes between statements are the right ones is the matter of tests/isolation.
"""

from collections.abc import Iterator
from contextlib import closing
from itertools import product
from typing import Any

import pytest

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, IntegrityError
from interleaving import at_each_line, intruders

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, name text NOT NULL UNIQUE, n integer);
CREATE INDEX by_n ON t (n);
CREATE TABLE parent (id integer PRIMARY KEY);
CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES parent ON DELETE CASCADE);
"""
ANEW = (
    "DELETE FROM t; INSERT INTO t VALUES (1, 'a', 0), (2, 'b', 0), (3, 'c', 1); "
    "DELETE FROM parent; INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1, 1)"
)
EVERYTHING = "SELECT * FROM t; SELECT * FROM t WHERE n >= 0; SELECT * FROM t WHERE name = 'a'; SELECT * FROM t WHERE id > 0; SELECT * FROM parent; SELECT * FROM child"
CHANGES = [
    "UPDATE t SET n = n + 1 WHERE id = 1",
    "UPDATE t SET n = n + 1",
    "UPDATE t SET name = 'd' WHERE id = 1",
    "DELETE FROM t WHERE id = 1",
    "INSERT INTO t VALUES (4, 'd', 0)",
    "INSERT INTO t VALUES (5, 'a', 0)",
    "INSERT INTO t VALUES (1, 'e', 0)",
    "INSERT INTO t SELECT i, 'n' || i, 0 FROM generate_series(4, 13) AS s(i)",
    "INSERT INTO t VALUES (1, 'e', 0) ON CONFLICT (id) DO UPDATE SET n = t.n + 5",
]
OF_REFERENCES = ["INSERT INTO child VALUES (2, 2)", "DELETE FROM parent", "UPDATE child SET parent = 2"]
PAIRS = [*product(CHANGES, repeat=2), *product(OF_REFERENCES, repeat=2)]
LEVELS = ["REPEATABLE READ", "SERIALIZABLE"]


def play(con: Connection, script: str) -> list[Any]:
    """What each statement gives, up to one that is refused."""
    answers: list[Any] = []
    try:
        for sql in filter(None, script.split("; ")):
            cursor = con.execute(sql)
            answers.append(sorted(cursor.fetchall()) if cursor.description else cursor.rowcount)
    except ConflictError, IntegrityError:
        con.rollback()
        return ["refused"]
    return answers


class Two:
    """Two connections to a database."""

    def __init__(self, database: Database) -> None:
        self.engine, self._lock_table = database.engine, database.locks.local
        self.one, self.other = database.connect(), database.connect()
        self.one.autocommit = self.other.autocommit = True

    def close(self) -> None:
        self.one.close()
        self.other.close()

    def _begin_anew(self, earlier: str) -> None:
        self.other.rollback()
        play(self.one, ANEW)
        play(self.other, earlier)

    def between(self, script: str, deed: str, earlier: str = "") -> Iterator[list[Any]]:
        """The answers of both and the rows in the end, for each place between the statements of `script`."""
        statements = script.split("; ")
        for at in range(len(statements) + 1):
            self._begin_anew(earlier)
            own = play(self.one, "; ".join(statements[:at]))
            others = play(self.other, deed)
            if "refused" not in own:
                own += play(self.one, "; ".join(statements[at:]))
            yield [["refused"] if "refused" in own else own, others, play(self.one, EVERYTHING)]

    def _would_wait(self, commits: bool) -> bool:
        """Whether another thread would need a mutex that this one holds.

        A commit uses the lock table only while rows are guarded, for example by the priority of a retry.
        """
        needs_table = bool(self._lock_table.guarded) and self._lock_table.mutex.locked()
        return commits and (needs_table or self.engine.commit_lock.locked())

    def hold(self, script: str, deed: str, earlier: str = "", *, commits: bool = True) -> None:
        """The other one, which has done `earlier`, does `deed` at each point; not within a commit if it `commits` itself."""
        allowed = list(self.between(script, deed, earlier))
        if "BEGIN" not in script and commits:  # its commit may come too late, as any
            late = self.between(f"BEGIN; {script}; COMMIT", deed, earlier)
            allowed += [[own if "refused" in own else own[1:-1], *rest] for own, *rest in late]
        others: list[Any] = []
        for intruder in intruders(lambda: others.extend(play(self.other, deed)), lambda: not self._would_wait(commits)):
            self._begin_anew(earlier)
            others.clear()
            with at_each_line(intruder):
                own = play(self.one, script)
            if intruder.has_come:
                assert [own, others, play(self.one, EVERYTHING)] in allowed, f"at point {intruder.after}"


@pytest.fixture
def two() -> Iterator[Two]:
    with Database("interleaved", Engine(load_dictionary(SCHEMA))) as database, closing(Two(database)) as made:
        yield made


@pytest.mark.slow
def test_a_serializable_transaction_ends_while_another_is_validated(two: Two) -> None:
    """The older one lets row versions go, while the younger one examines later ones."""
    older: list[Transaction] = []
    for intruder in intruders(lambda: older.pop().rollback()):
        older.append(two.engine.begin(isolation="serializable"))
        play(two.other, ANEW)
        play(two.one, "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET n = 7 WHERE id = 2")
        play(two.other, "UPDATE t SET n = 8 WHERE id = 1")
        with at_each_line(intruder):
            two.one.commit()
        assert play(two.other, "SELECT n FROM t") == [[(1,), (7,), (8,)]]
    older.pop().rollback()


@pytest.mark.sampled
def test_a_unique_value_of_the_snapshot_is_not_doubled_when_its_row_goes(two: Two) -> None:
    two.hold("BEGIN; INSERT INTO t VALUES (5, 'a', 0); SELECT name FROM t; COMMIT", "DELETE FROM t WHERE id = 1")


@pytest.mark.sampled
def test_a_range_while_two_rows_swap_their_unique_values(two: Two) -> None:
    """For a moment the index has two keys for a value."""
    swap = "UPDATE t SET name = CASE name WHEN 'a' THEN 'b' ELSE 'a' END WHERE id < 3"
    two.hold(swap, "SELECT * FROM t WHERE name BETWEEN 'a' AND 'b'", commits=False)


@pytest.mark.soak
@pytest.mark.parametrize("change", CHANGES + OF_REFERENCES)
def test_reads_within_a_commit(two: Two, change: str) -> None:
    two.hold(change, f"BEGIN; {EVERYTHING}; ROLLBACK", commits=False)
    two.hold(change, EVERYTHING, "BEGIN; SELECT * FROM t", commits=False)
    two.hold(change, "SELECT * FROM t WHERE id BETWEEN 1 AND 9", commits=False)


@pytest.mark.soak
@pytest.mark.parametrize(("change", "other"), PAIRS)
def test_a_commit_within_a_statement_that_is_alone(two: Two, change: str, other: str) -> None:
    two.hold(change, other)


@pytest.mark.soak
@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize(("change", "other"), PAIRS)
def test_a_commit_within_a_transaction(two: Two, level: str, change: str, other: str) -> None:
    two.hold(f"BEGIN ISOLATION LEVEL {level}; {change}; SELECT * FROM t; COMMIT", other)
