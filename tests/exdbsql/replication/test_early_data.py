"""EARLY_DATA_SEND: the rows of a large transaction travel before its commit is decided, and change nothing until then."""

import random
from pathlib import Path
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large import early_data
from exdbsql.replication.large.early_data import (
    COMMIT,
    FROM_ROWS,
    KEPT_POSITIONS,
    PART,
    EarlyData,
    Parts,
    new_token_prefix,
    put_together,
)
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.types import codec
from tests.row_writes import writing
from waiting import eventually

from ..real_nodes import Nodes, nodes

ROWS = [(i, f"{i} " + "x" * 200) for i in range(3000)]
BYTES = 200 * len(ROWS)


def received(made: Nodes, node_id: int) -> int:
    return made.connect(node_id).info().bytes_recv


def parts_at(made: Nodes, node_id: int) -> int:
    replication = made.databases[node_id].replication
    assert replication is not None
    return len(replication.log._parts)


def watch_commits(monkeypatch: pytest.MonkeyPatch, node: Any) -> list[int]:
    """The bytes of each commit that a node puts into the log from now on. (What travels may be more: a follower that is slow to answer is sent
    entries again.)"""
    sizes: list[int] = []
    submit = node.submit

    def watched(command: bytes, **more: Any) -> object:
        sizes.append(len(command))
        return submit(command, **more)

    monkeypatch.setattr(node, "submit", watched)
    return sizes


def rows(con: exdb.Connection, sql: str) -> list[tuple[Any, ...]]:
    return con.execute(sql).fetchall()


@pytest.mark.parametrize("early", [False, True])
def test_the_data_travels_before_the_commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, early: bool) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND if early else 0) as made:
        committed = watch_commits(monkeypatch, made.node(0))
        con, other = made.connect(0), made.connect(1)
        before = received(made, 1)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS)
        if early:
            eventually(lambda: received(made, 1) - before > BYTES and parts_at(made, 1) == 1)
            assert rows(other, "SELECT count(*) FROM t") == [(0,)], "nobody sees it yet"
        else:
            assert received(made, 1) - before < BYTES
        con.execute("COMMIT")
        eventually(lambda: rows(other, "SELECT count(*) FROM t") == [(len(ROWS),)])
        (size,) = committed
        assert (size < BYTES / 100) == early, "the commit itself is small"
        assert rows(con, "SELECT table_digest('t')") == rows(other, "SELECT table_digest('t')")
        assert parts_at(made, 0) == parts_at(made, 1) == 0
        eventually(lambda: other.info().rtrans_commit)  # The count follows the publication.
        assert other.info().rtrans_commit == 1, "a part is no transaction"


def test_what_changes_after_it_was_sent_ends_as_the_transaction_left_it(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(0), made.connect(1)
        con.execute("INSERT INTO t VALUES (-1, 'before'), (-2, 'before')")
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("SAVEPOINT s")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[1000:2000])
        con.execute("UPDATE t SET name = 'changed' WHERE id < 500")
        con.execute("ROLLBACK TO s")
        con.execute("UPDATE t SET name = 'again' WHERE id BETWEEN 10 AND 20")
        con.execute("DELETE FROM t WHERE id IN (30, -1)")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[1500:1700])
        con.execute("COMMIT")
        eventually(lambda: rows(other, "SELECT table_digest('t')") == rows(con, "SELECT table_digest('t')"))
        assert rows(other, "SELECT count(*), min(id), max(id) FROM t") == [(1200, -2, 1699)]
        assert rows(other, "SELECT count(*) FROM t WHERE name = 'again'") == [(11,)]
        assert rows(other, "SELECT count(*) FROM t WHERE name = 'changed'") == [(0,)]


def test_a_rollback_and_a_lost_conflict_leave_nothing(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(0), made.connect(1)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        eventually(lambda: parts_at(made, 1) == 1)
        con.execute("ROLLBACK")
        eventually(lambda: parts_at(made, 0) == parts_at(made, 1) == 0)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        other.execute("INSERT INTO t VALUES (7, 'first')")
        with pytest.raises((exdb.ConflictError, exdb.IntegrityError)):
            con.execute("COMMIT")
        for node in (con, other):
            eventually(lambda node=node: rows(node, "SELECT * FROM t") == [(7, "first")])
        eventually(lambda: parts_at(made, 0) == parts_at(made, 1) == 0)
        con.execute("INSERT INTO t VALUES (8, 'second')")


def test_rows_that_are_taken_back_and_commits_outside_of_the_cluster_leave_nothing(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con = made.connect(1)
        replication = made.databases[1].replication
        assert replication is not None and replication.log.early is not None
        con.execute("BEGIN")
        con.execute("SAVEPOINT s")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("ROLLBACK TO s")
        con.execute("INSERT INTO l VALUES (1)")
        con.execute("COMMIT")
        eventually(lambda: parts_at(made, 0) == 0, "nobody asks for these parts any more")
        con.detach()
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("COMMIT")
        assert rows(con, "SELECT count(*) FROM t") == [(1000,)]
        assert replication.log.early._sent == {}, "and this node does not remember them"


def test_under_read_committed_a_transaction_that_runs_again_leaves_nothing_of_its_first_try(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(0), made.connect(1)
        con.execute("INSERT INTO t VALUES (-1, 'a')")
        con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        con.execute("UPDATE t SET name = name || 'c' WHERE id = -1")
        other.execute("SET synchronous_commit = all")
        other.execute("UPDATE t SET name = 'b' WHERE id = -1")
        con.execute("UPDATE t SET name = name || 'd' WHERE id = -1")
        con.execute("COMMIT")
        assert rows(con, "SELECT name FROM t WHERE id = -1") == [("bcd",)]
        eventually(lambda: parts_at(made, 0) == parts_at(made, 1) == 0)
        replication = made.databases[0].replication
        assert replication is not None and replication.log.early is not None
        assert replication.log.early._sent == {}


def test_a_node_that_joins_meanwhile_has_the_parts_too(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 0), start=False, mode_mask=exdb.EARLY_DATA_SEND) as made:
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        con = made.connect(0)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        made.start(2)
        made.ready(2)
        con.execute("COMMIT")
        eventually(lambda: rows(made.connect(2), "SELECT count(*) FROM t") == [(500,)])


def test_the_memory_for_parts_is_bounded_and_part_of_the_state() -> None:
    """What a crashed origin leaves goes by distance in the log, the same on every node (R2)."""
    parts = Parts()
    data = codec.pack([1, [1], [[1]]])
    parts.add(1, b"crashed", data)
    parts.add(2, b"alive", data)
    parts.add(KEPT_POSITIONS, b"alive", data)
    copied = Parts.from_chunks(parts.chunks())
    for one in (parts, copied):
        assert len(one) == 2
        one.add(KEPT_POSITIONS + 2, b"new", data)
        assert list(one._kept) == [b"alive", b"new"]
        void = one.take(b"crashed", 1)
        assert isinstance(void, OperationalError) and void.retryable
    assert copied._bytes == parts._bytes == 3 * len(data)


def test_the_next_life_of_a_node_drops_what_it_had_under_way_when_it_crashed() -> None:
    parts = Parts()
    data = codec.pack([1, [1], [[1]]])
    former, other, now = new_token_prefix(7), new_token_prefix(8), new_token_prefix(7)
    for position, token in enumerate((former + b"1", former + b"2", other + b"1", now + b"1", now + b"2")):
        parts.add(position, token, data)
    assert list(parts._kept) == [other + b"1", now + b"1", now + b"2"]
    assert parts._bytes == 3 * len(data)


class Received:
    """In the place of a log: what was put into it, and at once came out."""

    def __init__(self) -> None:
        self.parts = Parts()
        self.rows_in_parts: list[int] = []

    def send_ahead(self, command: bytes) -> Received:
        kind, token, *rest = codec.unpack(command)
        if kind == PART:
            self.rows_in_parts.append(len(codec.unpack(rest[0])[1]))
            self.parts.add(len(self.rows_in_parts), token, rest[0])
        return self

    def wait(self, timeout_s: float | None = None) -> bool:
        return True

    result: object = None


def transaction_that_travels() -> tuple[Engine, Transaction, Received, EarlyData]:
    ddl = "CREATE TABLE t (a integer, b text, n integer, PRIMARY KEY (a, b))"
    engine = Engine(Dictionary().with_all(parse_ddl(ddl)))
    log = Received()
    return engine, engine.begin(), log, EarlyData(log, b"process ")


def arrived(engine: Engine, transaction: Transaction, log: Received, early: EarlyData) -> tuple[Any, Any, Any]:
    """What was committed; what another node makes of it, and what the node where it began."""
    sent = early.take(transaction)
    assert sent is not None and sent.arrived()
    prepared = engine.prepare_commit(transaction)
    kind, _, ahead, count, taken_back, data = codec.unpack(codec.pack(sent.command(b"token", prepared.write_set)))
    assert kind == COMMIT
    own = early.own(ahead, taken_back, data)
    assert early.own(ahead, taken_back, data + b" ") is None, "another commit than was proposed"
    parts = log.parts.take(ahead, count)
    assert not isinstance(parts, Error)
    return prepared.write_set, put_together(parts, taken_back, WriteSet.from_bytes(data)), own


@pytest.mark.parametrize("seed", range(25))
def test_other_nodes_get_what_the_transaction_left(seed: int) -> None:
    """Whatever was written again, taken back and written once more since it was sent; also values that are equal and not the same."""
    chance = random.Random(seed)
    engine, transaction, log, early = transaction_that_travels()
    store = engine.tables["t"]
    marks = []
    for number in range(30):
        keys = [(a, str(a)) for a in chance.sample(range(3000), chance.choice([1, 150, 700]))]
        there = [key for key in keys if transaction.get(store, key) is not None]
        match chance.choice(["insert", "insert", "insert", "update", "delete", "savepoint", "rollback"]):
            case "insert":
                writing(transaction).insert_many(
                    store, [(*key, chance.choice([1, True, number])) for key in keys if key not in there]
                )
            case "update" if there and chance.random() < 0.5:
                writing(transaction).update_many(
                    store, {key: (*key, chance.choice([1, True, number])) for key in there}
                )
            case "update":
                for key in there:
                    writing(transaction).update(store, key, (*key, chance.choice([1, True, number])))
            case "delete":
                for key in there[:20]:
                    writing(transaction).delete(store, key)
            case "savepoint":
                marks.append(transaction.savepoint())
            case "rollback" if marks:
                transaction.rollback_to(marks.pop())
        writing(transaction).end_statement()
        early.after_statement(transaction)
    if not log.rows_in_parts:
        return
    committed, elsewhere, here = arrived(engine, transaction, log, early)
    assert repr(dict(sorted(elsewhere.tables[0].rows.items()))) == repr(dict(sorted(committed.tables[0].rows.items())))
    assert here is None or here is committed


def test_every_row_travels_once_and_parts_become_as_large_as_they_may() -> None:
    engine, transaction, log, early = transaction_that_travels()
    for start in range(0, 60_000, 15_000):
        writing(transaction).insert_many(engine.tables["t"], [(a, "b", a) for a in range(start, start + 15_000)])
        writing(transaction).end_statement()
        early.after_statement(transaction)
    assert sum(log.rows_in_parts) == 60_000
    assert log.rows_in_parts[0] == FROM_ROWS
    assert max(log.rows_in_parts) > 5_000, "small rows"
    committed, elsewhere, here = arrived(engine, transaction, log, early)
    assert elsewhere.tables[0].rows == committed.tables[0].rows
    assert here is committed, "the node where it began need not read its parts"


def test_parts_of_large_rows_have_few() -> None:
    engine, transaction, log, early = transaction_that_travels()
    writing(transaction).insert_many(engine.tables["t"], [(a, "x" * 5_000, a) for a in range(170)])
    writing(transaction).end_statement()
    early.after_statement(transaction)
    assert log.rows_in_parts == [FROM_ROWS, *[13] * 5, 5], "the first part tells how large rows are"


def test_a_transaction_does_not_push_out_its_own_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would be void at every try."""
    monkeypatch.setattr(early_data, "KEPT_BYTES", 400_000)
    monkeypatch.setattr(early_data, "SENT_BYTES", 200_000)
    engine, transaction, log, early = transaction_that_travels()
    for statement in range(5):
        writing(transaction).insert_many(engine.tables["t"], [(statement, f"{a} " + "x" * 1000, a) for a in range(200)])
        writing(transaction).end_statement()
        early.after_statement(transaction)
    committed, elsewhere, here = arrived(engine, transaction, log, early)
    assert 0 < sum(log.rows_in_parts) < 1000
    assert elsewhere.tables[0].rows == committed.tables[0].rows
    assert here is committed
