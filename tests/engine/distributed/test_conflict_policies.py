"""The table parameter on_conflict, and the view exdb_conflicts."""

from contextlib import ExitStack
from datetime import UTC, datetime

import pytest

import exdbsql
from exdbsql.engine.mvcc.dots import conflict_log
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.distribution.shipment import RowFilter
from exdbsql.schema.threads.steps import run_steps

LENIENT = "SET exdbsql.default_strict_conflicts = off"
NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


class Node:
    def __init__(self, place, number):
        self.con, self.number, self.seconds = exdbsql.connect(place), number, 0
        self.con.autocommit = True
        self.run, self.engine = self.con.execute, self.con.session.engine
        self.engine.origin, self.exchange = number, self.engine.exchange
        self.engine.clock_us = lambda: (int(NOON.timestamp()) + self.seconds) * 10**6

    def close(self):
        self.con.close()

    def rows(self, query="SELECT * FROM t ORDER BY id"):
        return self.run(query).fetchall()

    def prepare(self, *sources, keep=None):
        wanted = self.exchange.vectors(list(self.exchange.distributed_tables()))
        run_steps(
            self.exchange.prepare(
                "op", [(one.number, list(one.exchange.read_changes(wanted))) for one in sources], keep
            )
        )

    def pull(self, *sources, keep=None):
        self.prepare(*sources, keep=keep)
        run_steps(self.exchange.finish("op", True))

    @property
    def policy(self):
        return str(self.engine.tables["t"].definition.on_conflict)


@pytest.fixture
def start():
    """Starts a node for each value, which it inserts under the key 1. Each clock is a second ahead of the last."""

    def start_nodes(policy, *values, kind="int", setup="SELECT 1", first=None):
        nodes = [Node(None if number else first, number) for number in range(len(values))]
        for node, value in zip(nodes, values, strict=True):
            stack.callback(node.close)
            node.seconds = node.number
            node.run(setup)
            node.run(f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, v {kind}) WITH (on_conflict = '{policy}')")
            node.run(f"INSERT INTO t VALUES (1, {value})")
        return nodes

    with ExitStack() as stack:
        yield start_nodes


@pytest.mark.parametrize(
    ("create", "policy"),
    [
        ("TABLE u (n int) WITH (storage = memory) DISTRIBUTED WITH (on_conflict = NEWEST)", "newest"),
        ("""DISTRIBUTED TABLE u ("It's" int) WITH (on_conflict = 'Greatest ( "It''s" )')""", 'greatest("It\'s")'),
        ("DISTRIBUTED TABLE u WITH (on_conflict = 'greatest(V)') AS SELECT * FROM t", "greatest(v)"),
        ("DISTRIBUTED TABLE u (LIKE t) WITH (on_conflict = 'greatest(v)')", "greatest(v)"),
        ("DISTRIBUTED TABLE u (LIKE t INCLUDING ALL)", "error"),
    ],
)
def test_the_parameter_is_kept(start, create, policy):
    (node,) = start("newest", 1)
    node.run(f"CREATE {create}")
    made = node.engine.dictionary
    copies = made, dictionary_from_wire(Dictionary, dictionary_to_wire(made)), exdbsql.load_dictionary(made.to_sql())
    assert {str(one.table("u").on_conflict) for one in copies} == {policy}
    assert node.rows("SELECT reloptions FROM pg_class WHERE relname = 'u'") == [(None,)]


@pytest.mark.parametrize(
    ("statement", "code"),
    [
        ("CREATE TABLE u (n int) WITH (on_conflict = 'newest')", "42809"),
        ("CREATE TEMP TABLE u (n int) WITH (on_conflict = 'newest')", "42809"),
        ("CREATE MATERIALIZED VIEW u WITH (on_conflict = 'newest') AS SELECT 1", "42809"),
        ("CREATE INDEX ON t (v) WITH (on_conflict = 'newest')", "22023"),
        ("ALTER TABLE t SET (on_conflict = 'oldest')", "22023"),
        ("ALTER TABLE t SET (on_conflict = 'greatest(\"v)')", "22023"),
        ("ALTER TABLE t SET (on_conflict)", "22023"),
        ("ALTER TABLE t SET (on_conflict = 'greatest(w)')", "42703"),
        ("ALTER TABLE t ALTER v TYPE json USING '1'", "42883"),
        ('ALTER TABLE t ALTER v TYPE text COLLATE "de-x-icu"', "0A000"),
        ("ALTER TABLE t DROP v", "2BP01"),
    ],
)
def test_a_bad_policy_is_refused(start, statement, code):
    (node,) = start("greatest(v)", 1)
    with pytest.raises(exdbsql.Error) as raised:
        node.run(statement)
    assert raised.value.sqlstate == code


def test_the_policy_and_the_losing_rows_outlast_ddl(start):
    a, b = start("greatest(v)", 1, 2)
    a.pull(b)
    for action, policy in [
        ("RENAME v TO w", "greatest(w)"),
        ("ALTER w TYPE bigint, SET (fillfactor = 50)", "greatest(w)"),
        ("DROP w CASCADE", "error"),
        ("ADD x int, SET (on_conflict = 'greatest(x)')", "greatest(x)"),
        ("RESET (on_conflict), DROP x", "error"),
    ]:
        a.run(f"ALTER TABLE t {action}")
        assert (a.policy, a.rows("SELECT losing_row ->> 'v' FROM exdb_conflicts")) == (policy, [("1",)])


def test_both_nodes_need_the_same_policy(start):
    a, b = start("newest", 1, 2)
    b.run("ALTER TABLE t RESET (on_conflict)")
    with pytest.raises(exdbsql.ConflictError, match="being altered"):
        a.pull(b)


def test_only_identical_rows_need_no_policy(start):
    a, b, c = start("error", "1.0", "1.0", "1.00", kind="numeric", setup=LENIENT)
    a.pull(b)
    assert a.rows("SELECT rule FROM exdb_conflicts") == [("merge",)]
    with pytest.raises(exdbsql.ConflictError, match="changed both"):
        a.pull(c)


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("kind", "low", "high"),
    [
        ("int", "NULL", "-5"),
        ("float8", "'Infinity'", "'NaN'"),
        ("numeric", "9.5", "10"),
        ("text", "'aa'", "'b'"),
        ("timestamptz", "'2026-01-01'", "'infinity'"),
        ("interval", "'1 day'", "'25 hours'"),
        ("int[]", "'{1,2}'", "'{1,NULL}'"),
        ("jsonb", "'5'", "'true'"),
        ("state", "'open'", "'closed'"),
    ],
)
def test_greatest_follows_the_order_of_the_type(start, kind, low, high):
    a, b, c = start("greatest(v)", low, high, low, kind=kind, setup="CREATE TYPE state AS ENUM ('open', 'closed')")
    a.pull(b)
    b.pull(c)
    for node in (a, b):
        assert node.rows(f"SELECT v = {high}, winning_row = to_jsonb(t) FROM t, exdb_conflicts") == [(True, True)]


@pytest.mark.parametrize(("policy", "rows"), [("greatest(v)", [(1, None)]), ("newest", [])])
def test_a_later_delete_meets_a_row(start, policy, rows):
    a, b = start(policy, "NULL", 2)
    b.run("DELETE FROM t")
    a.pull(b)
    b.pull(a)
    assert a.rows() == b.rows() == rows


def test_keep_overrides_the_policy_and_is_no_newer_change(start):
    a, b, c = start("newest", 1, 2, 3)
    a.seconds = 60
    a.pull(b, keep="target")
    b.pull(a)
    assert b.rows() == [(1, 1)]
    a.pull(c)
    assert a.rows("SELECT v, rule FROM t, exdb_conflicts") == [(3, "keep target"), (3, "newest")]


def test_a_winner_keeps_its_time_if_a_filter_has_passed_over_it(start):
    site, hub = start("newest", 1, 2)
    dots = hub.engine.tables["t"].distributed
    former = dots.get(1)
    site.engine.tables["t"].distributed.knowledge |= dots.knowledge.passed_on("v = 1")
    hub.exchange.compile_filter = lambda *_: RowFilter(lambda row: row[1] == 1)
    hub.pull(site)
    assert (hub.rows(), dots.get(1)) == ([(1, 2)], former)


def test_a_losing_row_appears_at_the_commit_and_survives_a_restart(start, tmp_path):
    a, b = start("newest", "'[1]'", "'[2]'", kind="json", first=tmp_path / "a")
    query = "SELECT resolved_at, relname, key::text, losing_row::text, losing_node, winning_node FROM exdb_conflicts"
    for commits in (False, True):
        a.prepare(b)
        assert a.rows(query) == []
        run_steps(a.exchange.finish("op", commits))
    a.con.close()
    a.con = exdbsql.connect(tmp_path / "a")
    assert a.con.execute(query).fetchall() == [(NOON, "t", '{"id": 1}', '{"v": [1], "id": 1}', 0, 1)]
    assert b.rows(query) == []


def test_the_view_needs_the_privileges_of_a_query(start):
    a, b = start("newest", 1, 2, setup="CREATE ROLE reader")
    a.pull(b)
    for grant, count in [
        ("SELECT 1", 0),
        ("GRANT SELECT ON t TO reader", 1),
        ("REVOKE USAGE ON SCHEMA public FROM PUBLIC", 0),
    ]:
        a.run(grant)
        a.run("SET ROLE reader")
        assert len(a.rows("TABLE exdb_conflicts")) == count
        a.run("RESET ROLE")


@pytest.mark.parametrize(
    ("width", "kept", "shown"), [(1, 10, "0"), (100_000, 5, "0" * 30), (140_000, 10, "(140005 bytes omitted)")]
)
def test_the_view_is_bounded(start, monkeypatch, width, kept, shown):
    monkeypatch.setattr(conflict_log, "MAX_ENTRIES", 10)
    a, b = start("newest", "''", "''", kind="text", setup=LENIENT)
    for node in (a, b):
        node.run(f"INSERT INTO t SELECT g, repeat('{node.number}', {width}) FROM generate_series(2, 21) g")
    a.pull(b)
    assert a.rows("SELECT left(losing_row ->> 'v', 30) FROM exdb_conflicts") == [("",)] + [(shown,)] * kept
    assert a.rows("SELECT exdb_status()::jsonb #>> '{tables,0,resolved_conflicts}'") == [("21",)]
