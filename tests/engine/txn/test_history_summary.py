"""The certification history stays bounded under a load, and its summary neither hides nor needlessly adds conflicts."""

import pytest

from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.txn.certifying import history_summary
from exdbsql.replication.replicator import Replication
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.errors import ConflictError

KEPT_BYTES = 100_000
DDL = """
CREATE TABLE t (id text PRIMARY KEY, n integer); CREATE TABLE other (id integer PRIMARY KEY);
CREATE TABLE named (id text PRIMARY KEY); CREATE UNIQUE INDEX ON named (lower(id));
"""


class Node:
    def __init__(self, engine):
        self.engine, self.log = engine, Replication(engine, 0).log
        self.log.use_level(SUPPORTED_LEVEL)

    def begin(self, *texts, isolation="repeatable read"):
        transaction = self.engine.begin(isolation=isolation)
        for bound in map(Planner(self.engine).prepare, texts):
            bound.statement.run(transaction, bound.bind(()))
        return transaction

    def propose(self, transaction):
        return transaction_command(bytes(16), self.engine.prepare_commit(transaction))

    def apply(self, command):
        return self.log.apply(self.engine.applied_position + 1, Origin(0, 1, 1), command)

    def commit(self, text):
        assert self.apply(self.propose(self.begin(text))) is None

    def load(self, table="t", key_bytes=1, batches=30):
        for _ in range(batches):
            key = f"repeat('x', {key_bytes}) || '{self.engine.applied_position} ' || i"
            self.commit(f"INSERT INTO {table} SELECT {key} FROM generate_series(1, 30) AS i")


@pytest.fixture
def node(make_database, monkeypatch):
    monkeypatch.setattr(history_summary, "KEPT_BYTES", KEPT_BYTES)
    monkeypatch.setattr(history_summary, "PERIOD_BYTES", 5000)
    made = Node(make_database(DDL))
    made.engine.is_debug = False
    made.commit("INSERT INTO t VALUES ('old', 0)")
    made.load(batches=3)
    return made


@pytest.mark.parametrize("key_bytes", [1, 300])
def test_keys_and_claims_are_bounded(node, key_bytes):
    node.load("named", key_bytes, 50)
    history, most = node.engine.certification, 1.1 * KEPT_BYTES / (history_summary.KEY_BYTES + key_bytes)
    assert 0 < node.engine.stats()["certification_keys"] == sum(len(entry[4]) for entry in history.entries) < most
    assert 0 < sum(len(claim[3]) for claim in history.claims.entries) < most


def test_a_node_with_a_snapshot_drops_the_same_keys(node, make_database):
    joined = Node(make_database(DDL))
    joined.log.restore(node.log.snapshot())
    for one in (node, joined):
        one.load()
    assert node.engine.certification.summary.horizon
    assert node.engine.certification.summary == joined.engine.certification.summary
    assert node.engine.table("t").touched == joined.engine.table("t").touched


def test_long_transactions_and_delayed_inserts_commit_beside_a_load(node):
    long = node.begin("UPDATE t SET n = 1 WHERE id = 'old'")
    delayed = node.propose(node.begin("INSERT INTO t VALUES ('new')", "INSERT INTO other VALUES (1)"))
    node.load()
    assert node.apply(node.propose(long)) is None
    assert node.apply(delayed) is None


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("UPDATE t SET n = 1 WHERE id = 'old'", "UPDATE t SET n = 2 WHERE id = 'old'"),
        ("DELETE FROM t WHERE id = 'old'", "UPDATE t SET n = 2 WHERE id = 'old'"),
        ("INSERT INTO t VALUES ('new')", "INSERT INTO t VALUES ('new')"),
        ("INSERT INTO t VALUES ('new')", "INSERT INTO other SELECT count(*) FROM t"),
        ("INSERT INTO t VALUES ('new')", "INSERT INTO other SELECT count(*) FROM t WHERE id = 'new'"),
        ("INSERT INTO named VALUES ('a')", "INSERT INTO named VALUES ('A')"),
    ],
)
def test_a_conflict_behind_the_horizon_is_found(node, first, second):
    delayed = node.propose(node.begin(second, isolation="serializable" if "count" in second else "repeatable read"))
    node.commit(first)
    position = node.engine.applied_position
    node.load("named")
    assert node.engine.certification.summary.horizon >= position
    assert isinstance(node.apply(delayed), ConflictError)


def test_the_horizon_passes_only_the_periods_that_do_not_fit():
    summary = history_summary.HistorySummary()
    for position in range(1, history_summary.KEPT_PERIODS + 3):
        summary.weight = history_summary.KEPT_BYTES
        summary.close_period(position, 0)
    assert summary.horizon == 2


def test_the_horizon_passes_the_oldest_of_too_many_ranges(monkeypatch):
    monkeypatch.setattr(history_summary, "KEPT_RANGES", 2)
    summary = history_summary.HistorySummary()
    for position in range(1, 5):
        summary.add_range(position, 7, history_summary.ALL_KEYS, False)
        summary.close_period(position, 0)
    assert (summary.horizon, [position for position, _, _ in summary.ranges]) == (2, [3, 4])


def test_any_row_may_have_been_deleted_before_the_first_period_ended():
    summary = history_summary.HistorySummary(began_at=10, horizon=20)
    assert summary.may_have_deleted(7, 9)
    assert not summary.may_have_deleted(7, 10)
