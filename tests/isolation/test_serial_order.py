"""Random SERIALIZABLE transactions, over one database and over nodes that lag: the committed ones, run again one after the other in the
order of their commits, read exactly what they read, and leave exactly what they left.

That is the definition of serializability, with the order known; so nothing has to be searched. Under REPEATABLE READ the same test
finds anomalies, which shows that it would.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ConflictError, IntegrityError
from tests.row_writes import writing

DDL = """
create table t (id integer primary key, tag integer, n integer);
create index t_tag on t (tag);
create index t_n on t (n desc);
create index t_tag_n on t (tag, n);
create table u (id integer primary key, code integer unique);
"""
KEYS, TAGS, NUMBERS = 12, 4, 10
Step = tuple[Any, ...]


def make_database() -> Database:
    return Database(Dictionary().with_all(parse_ddl(DDL)), debug=True)


def do(database: Database, txn: Transaction, step: Step) -> Any:
    """Do one step of a transaction; what it saw. Same transaction, same state: same steps, same answers."""
    t, u = database.tables["t"], database.tables["u"]
    kind, *args = step
    match kind:
        case "get":
            return txn.get(t, args[0])
        case "seek":
            return sorted(txn.seek(t.indexes["t_tag"], args[0]))
        case "range":
            return list(txn.range(t, args[0], args[0] + 3, reverse=args[1]))
        case "range n":
            return sorted(txn.range(t.indexes["t_n"], args[0], args[0] + 3, low_inclusive=args[1]))
        case "range tag n":
            return sorted(txn.range(t.indexes["t_tag_n"], (args[0], args[1]), (args[0],)))
        case "scan":
            return len(txn.rows(t)), txn.count(u)
        case "put":
            row = (args[0], args[1], args[2])
            there = txn.get(t, args[0])
            if there is None:
                writing(txn).insert(t, row)
            else:
                writing(txn).update(t, args[0], row)
            writing(txn).end_statement()
            return there
        case "move":
            if txn.get(t, args[0]) is None or txn.get(t, args[1]) is not None:
                return "no"
            writing(txn).update(t, args[0], (args[1], 0, 0))
            writing(txn).end_statement()
            return "yes"
        case "delete":
            if txn.get(t, args[0]) is None:
                return "no"
            writing(txn).delete(t, args[0])
            writing(txn).end_statement()
            return "yes"
        case "claim":
            mark = txn.savepoint()
            try:
                if txn.get(u, args[0]) is None:
                    writing(txn).insert(u, (args[0], args[1]))
                    writing(txn).end_statement()
            except IntegrityError:
                txn.rollback_to(mark)
                return "taken"
            return "mine"
    raise AssertionError(step)


def random_step(rng: random.Random) -> Step:
    key, tag, n = rng.randrange(KEYS), rng.randrange(TAGS), rng.randrange(NUMBERS)
    return rng.choice(
        (
            *(("get", key), ("seek", tag), ("range", key, rng.random() < 0.5), ("range n", n, rng.random() < 0.5)),
            *(("range tag n", tag, n), ("put", key, tag, n), ("put", key, tag, n), ("delete", key)),
            *(("claim", key, n), ("move", key, rng.randrange(KEYS)), ("scan",)),
        )
    )


@dataclass
class History:
    """One transaction and what it saw."""

    steps: list[Step] = field(default_factory=list)
    seen: list[Any] = field(default_factory=list)


class Log:
    """Nodes over one log; each applies what the others wrote when chance says so."""

    def __init__(self, nodes: int, rng: random.Random) -> None:
        self.databases = [make_database() for _ in range(nodes)]
        self.rng = rng
        self.entries: list[tuple[int, WriteSet, PreparedCommit]] = []
        self.verdicts: list[Any] = []
        self.committed: list[History] = []
        if nodes > 1:
            for number, database in enumerate(self.databases):
                database.enter_cluster(number, 1)

    def commit(self, node: int, txn: Transaction, history: History) -> None:
        database = self.databases[node]
        if not txn.has_writes:
            txn.rollback()
            return
        if not database.in_cluster:
            txn.commit()
            self.committed.append(history)
            return
        prepared = database.prepare_commit(txn)
        self.entries.append((node, WriteSet.from_bytes(prepared.to_bytes()), prepared))
        self.catch_up(node)
        verdict = self.verdicts[-1]
        if verdict is None:
            self.committed.append(history)
        else:
            raise verdict

    def catch_up(self, node: int) -> None:
        database = self.databases[node]
        for position in range(database.applied_position + 1, len(self.entries) + 1):
            origin, write_set, prepared = self.entries[position - 1]
            verdict = database.apply_write_set(position, origin, write_set, prepared if origin == node else None)
            if position > len(self.verdicts):
                self.verdicts.append(verdict)
            assert repr(self.verdicts[position - 1]) == repr(verdict), "verdicts differ (R2)"

    def drift(self) -> None:
        if self.databases[0].in_cluster and self.rng.random() < 0.3:
            self.catch_up(self.rng.randrange(len(self.databases)))


def run(seed: int, nodes: int, level: str) -> tuple[Log, int]:
    """A random history; the log, and how many transactions were refused."""
    rng = random.Random(seed)
    log = Log(nodes, rng)
    open_ones: list[tuple[int, Transaction, History]] = []
    refused = 0
    for _ in range(400):
        log.drift()
        if len(open_ones) < 5 and rng.random() < 0.3:
            node = rng.randrange(nodes)
            open_ones.append((node, log.databases[node].begin(isolation=level), History()))
        elif open_ones:
            one = rng.choice(open_ones)
            node, txn, history = one
            if len(history.steps) > 1 and rng.random() < 0.3:
                open_ones.remove(one)
                try:
                    log.commit(node, txn, history)
                except ConflictError, IntegrityError:
                    refused += 1
            else:
                step = random_step(rng)
                history.seen.append(do(log.databases[node], txn, step))
                history.steps.append(step)
    for _, txn, _ in open_ones:
        txn.rollback()
    for node in range(nodes):
        log.catch_up(node) if nodes > 1 else None
    return log, refused


def serial(log: Log) -> bool:
    """Whether the committed transactions, run one after the other, see and leave the same."""
    again = make_database()
    for history in log.committed:
        txn = again.begin()
        if [do(again, txn, step) for step in history.steps] != history.seen:
            return False
        txn.commit()
    states: list[Callable[[], Any]] = []
    for database in [*log.databases, again]:
        txn = database.begin()
        states.append(lambda txn=txn, db=database: [sorted(txn.rows(store)) for store in db.tables.values()])
    return all(state() == states[0]() for state in states)


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_order_of_commits_is_a_serial_order(nodes: int) -> None:
    committed = refused = 0
    for seed in range(60):
        log, lost = run(seed, nodes, "serializable")
        assert serial(log), f"seed {seed} is not serializable"
        for database in log.databases:
            assert not database.pending_reads
        committed += len(log.committed)
        refused += lost
    assert committed > 500, "hardly anything commits"
    assert refused > 100, "hardly anything was in conflict"


@pytest.mark.parametrize("nodes", [1, 3])
def test_snapshots_alone_are_not_serializable(nodes: int) -> None:
    assert not all(serial(run(seed, nodes, "repeatable read")[0]) for seed in range(60))
