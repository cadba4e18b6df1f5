"""Verdicts at a place in the log: first committer wins, unique values, the window, and the same on every node."""

import contextlib
import gc
import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.tables import definition_compiler
from exdbsql.engine.txn.certifying import certification
from exdbsql.engine.txn.certifying.certification import WINDOW
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.schema.errors import (
    ConflictError,
    DataError,
    DdlNotSupportedError,
    Error,
    IntegrityError,
    InternalError,
    OperationalError,
    ProgrammingError,
    ProtocolError,
)
from exdbsql.schema.isolation.isolation_levels import SERIALIZABLE
from exdbsql.schema.memory.gc_untracking import BULK
from logged_ddl import apply_ddl
from tests.row_writes import writing

DDL = """
create table t (id integer primary key, code integer unique, note text);
create table pairs (a integer, b integer, primary key (a, b));
create local table here (id integer primary key, mark integer unique);
create distributed table spread (id integer primary key, mark integer unique);
"""
Make = Callable[..., Database]


class Cluster:
    """Databases that are fed one log, each also with a local life of its own."""

    def __init__(self, make: Make, nodes: int = 2) -> None:
        self.nodes = [make(DDL) for _ in range(nodes)]
        for number, node in enumerate(self.nodes):
            node.enter_cluster(number, incarnation=1)
        self.position = 0

    def propose(self, node: int, work: Callable[[Any, Database], None], isolation: str | None = None) -> Any:
        """Run a transaction on a node as far as its preparation; gives what `order` wants."""
        db = self.nodes[node]
        txn = db.begin() if isolation is None else db.begin(isolation=isolation)
        work(txn, db)
        writing(txn).end_statement()
        prepared = db.prepare_commit(txn)
        return node, prepared, prepared.to_bytes()

    def order(self, proposal: Any) -> Error | None:
        """Append to the log and apply everywhere; the verdict, which must be the same everywhere."""
        origin, prepared, data = proposal
        self.position += 1
        verdicts = [
            db.apply_write_set(self.position, origin, WriteSet.from_bytes(data), prepared if n == origin else None)
            for n, db in enumerate(self.nodes)
        ]
        assert len({(type(verdict), str(verdict)) for verdict in verdicts}) == 1
        first = verdicts[0]
        assert first is None or isinstance(first, Error)
        return first

    def commit(self, node: int, *rows: tuple[Any, ...], table: str = "t") -> Error | None:
        return self.order(self.propose(node, putting(*rows, table=table)))


def putting(*rows: tuple[Any, ...], table: str = "t") -> Callable[[Any, Database], None]:
    def work(txn: Any, db: Database) -> None:
        store = db.tables[table]
        for row in rows:
            key = store.key_of(row) if store.key_of else None
            if txn.get(store, key) is None:
                writing(txn).insert(store, row)
            else:
                writing(txn).update(store, key, row)

    return work


@pytest.fixture
def cluster(make_database: Make) -> Cluster:
    return Cluster(make_database)


def test_a_commit_shows_on_every_node(cluster: Cluster) -> None:
    assert cluster.commit(0, (1, 10, "a")) is None
    for db in cluster.nodes:
        assert list(db.begin().rows(db.tables["t"])) == [(1, 10, "a")]
        assert db.applied_position == 1


def test_the_first_in_the_log_wins(cluster: Cluster) -> None:
    cluster.commit(0, (1, 10, "a"))
    mine, theirs = (cluster.propose(n, putting((1, 10, f"from {n}"))) for n in (0, 1))
    assert cluster.order(theirs) is None
    lost = cluster.order(mine)
    assert isinstance(lost, ConflictError)
    assert (lost.table, lost.key, lost.winner) == ("t", "(id)=(1)", 1)
    assert cluster.nodes[0].begin().get(cluster.nodes[0].tables["t"], 1) == (1, 10, "from 1")


@pytest.mark.parametrize("between", [0, 1, 2, 3, 30])
def test_the_first_wins_however_many_entries_of_other_tables_lie_between(cluster: Cluster, between: int) -> None:
    cluster.commit(0, (1, 10, "a"), (2, 20, "b"))
    mine, theirs = (cluster.propose(n, putting((1, 10, f"from {n}"), (2, 20, f"from {n}"))) for n in (0, 1))
    alone = cluster.propose(0, putting((3, 30, "nobody else's"), (4, 40, "nobody else's")))
    assert cluster.order(theirs) is None
    for number in range(between):
        assert cluster.commit(1, (number, number), table="pairs") is None
    assert isinstance(cluster.order(mine), ConflictError)
    assert cluster.order(alone) is None


def test_a_conflict_that_is_known_costs_no_entry(cluster: Cluster) -> None:
    cluster.commit(0, (1, 10, "a"))
    db = cluster.nodes[0]
    txn = db.begin()
    writing(txn).update(db.tables["t"], 1, (1, 10, "late"))
    writing(txn).end_statement()
    cluster.commit(1, (1, 10, "b"))
    with pytest.raises(ConflictError) as caught:
        db.prepare_commit(txn)
    assert caught.value.winner == 1
    assert len(db.snapshots) == 0


def test_two_nodes_insert_one_key_or_one_unique_value(cluster: Cluster) -> None:
    same_key = [cluster.propose(n, putting((5, 50 + n, ""))) for n in (0, 1)]
    assert cluster.order(same_key[0]) is None
    assert isinstance(cluster.order(same_key[1]), ConflictError)
    same_code = [cluster.propose(n, putting((6 + n, 60, ""))) for n in (0, 1)]
    assert cluster.order(same_code[0]) is None
    lost = cluster.order(same_code[1])
    assert isinstance(lost, IntegrityError)
    assert lost.constraint == "t_code_key"


def test_a_unique_value_given_up_in_the_same_transaction_may_be_taken(cluster: Cluster) -> None:
    cluster.commit(0, (1, 10, "a"), (2, 20, "b"))
    assert cluster.commit(1, (1, 20, "a"), (2, 10, "b")) is None


def test_keys_of_several_columns_survive_the_wire(cluster: Cluster) -> None:
    cluster.commit(0, (1, 2), table="pairs")
    db = cluster.nodes[1]
    assert db.begin().get(db.tables["pairs"], (1, 2)) == (1, 2)


def test_beyond_the_window_a_snapshot_is_too_old(cluster: Cluster) -> None:
    proposal = cluster.propose(0, putting((1, 10, "a")))
    cluster.position = WINDOW
    lost = cluster.order(proposal)
    assert isinstance(lost, ConflictError)
    assert lost.sqlstate == "72000"


def test_the_memory_is_bounded_and_pruned_by_position(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(certification, "WINDOW", 3)
    for number in range(20):
        assert cluster.commit(0, (number % 2, number, "")) is None
    for db in cluster.nodes:
        assert len(db.certification.entries) <= 4
        assert set(db.tables["t"].touched) == {0, 1}
        assert db.tables["t"].touched[1] == (20, 0)


def test_large_entries_that_change_the_same_rows_are_not_remembered_over_and_over(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(certification, "SPARE", 1000)
    rows = [(number, number, "") for number in range(200)]
    for _ in range(100):
        assert cluster.commit(0, *rows) is None
    for db in cluster.nodes:
        assert sum(len(keys) for *_, keys in db.certification.entries) <= 2 * len(rows) + 1000 + len(rows)
        assert len(db.certification.entries) == 100


def test_a_node_that_joined_remembers_no_more_than_the_others(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(certification, "SPARE", 4000)
    rows = [(number, number, "") for number in range(100)]
    for _ in range(40):
        assert cluster.commit(0, *rows) is None
    joined = cluster.nodes[1]
    joined.import_replicated(cluster.nodes[0].export_replicated())
    for _ in range(40):
        assert cluster.commit(0, *rows) is None
        assert sum(len(keys) for *_, keys in joined.certification.entries) <= 4000 + 3 * len(rows)


@pytest.mark.sampled
def test_the_memory_is_gone_through_in_small_steps(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also where it is long, and nothing is left of most entries: others wait for the commit meanwhile."""
    monkeypatch.setattr(certification, "SPARE", 50 * BULK)
    rows = [(number, number, "") for number in range(BULK)]
    memory = cluster.nodes[0].certification
    for _ in range(1000):
        before = memory._place
        assert cluster.commit(0, *rows) is None
        if memory._place >= 0:
            assert memory._place <= max(0, before) + 4 * len(rows)
        elif before >= 0:
            assert len(memory.entries) <= before + 4 * len(rows)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(4))
def test_what_is_not_remembered_twice_changes_no_verdict(
    make_database: Make, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """One node forgets whatever it may, one nothing, and one has it from either of them; transactions are old when they come."""
    cluster = Cluster(make_database, 3)
    monkeypatch.setattr(certification, "BULK", 1)
    monkeypatch.setattr(certification, "WINDOW", 40)
    draw = random.Random(seed)
    under_way: list[Any] = []
    verdicts = []
    for _ in range(400):
        cluster.nodes[0].certification._held = -(10**9)
        cluster.nodes[1].certification._held = 10**9
        if draw.random() < 0.1:
            cluster.nodes[2].import_replicated(cluster.nodes[draw.randrange(2)].export_replicated(max_rows=1))
        rows = [(number, number, "") for number in draw.sample(range(12), draw.randint(1, 6))]
        isolation = draw.choice([None, SERIALIZABLE])

        def work(txn: Any, db: Database, rows: list[tuple[Any, ...]] = rows) -> None:
            if isinstance(txn, SerializableTransaction):
                txn.rows(db.tables["t"])
            putting(*rows)(txn, db)

        with contextlib.suppress(ConflictError):
            under_way.append(cluster.propose(draw.randrange(2), work, isolation))
        if len(under_way) > draw.randrange(8):
            verdicts.append(cluster.order(under_way.pop(draw.randrange(len(under_way)))))
    assert 50 < sum(verdict is None for verdict in verdicts) < len(verdicts) - 50
    remembered = [sum(len(keys) for *_, keys in db.certification.entries) for db in cluster.nodes]
    assert remembered[1] < remembered[0] / 2


def test_what_is_remembered_is_out_of_the_collectors_sight(cluster: Cluster, request: pytest.FixtureRequest) -> None:
    """They are untracked before the collector runs. Otherwise a full collection follows every few seconds."""
    request.addfinalizer(gc.enable)
    gc.disable()
    assert cluster.commit(0, (1, 1, "a")) is None
    assert cluster.commit(0, (2, 2, "a"), (3, 3, "a")) is None
    for db in cluster.nodes:
        assert len(db.certification.entries) == 2
        assert not any(map(gc.is_tracked, db.certification.entries))


def test_a_snapshot_from_the_future_is_void(cluster: Cluster) -> None:
    writes = WriteSet(7, (TableWrites(1, cluster.nodes[0].tables["t"].shape, {1: (1, 1, "")}),))
    assert isinstance(cluster.nodes[0].apply_write_set(7, 0, writes, None), ProtocolError)


def test_a_dropped_table_voids_what_was_on_its_way(cluster: Cluster) -> None:
    proposal = cluster.propose(0, putting((1, 10, "a")))
    cluster.position += 1
    for db in cluster.nodes:
        statements = "drop table t; create table t (id integer primary key, code integer unique, note text)"
        assert apply_ddl(db, cluster.position, statements) is None
    assert isinstance(cluster.order(proposal), ConflictError)
    assert cluster.commit(0, (1, 10, "a")) is None


def test_ddl_from_the_log_is_all_or_none(cluster: Cluster) -> None:
    db = cluster.nodes[0]
    verdict = apply_ddl(db, 1, "create table n (x integer); drop table missing")
    assert isinstance(verdict, ProgrammingError)
    assert "n" not in db.tables
    verdict = apply_ddl(db, 2, "create unique index u on here (mark)")
    assert isinstance(verdict, DdlNotSupportedError)


@pytest.mark.parametrize(
    "ddl",
    [
        "alter table t add check (code > 0)",
        "alter table t add column twice integer generated always as (code * 2) stored",
    ],
)
def test_what_an_expression_raises_over_rows_is_a_verdict(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, ddl: str
) -> None:
    assert cluster.commit(0, (1, 10, "a")) is None

    def fails(row: object) -> Any:
        raise ValueError("no such thing")

    failing = replace(definition_compiler.compiler(), accepted_function=lambda table, catalog, checks: fails)
    monkeypatch.setattr(definition_compiler, "_compiler", failing)
    cluster.position += 1
    for db in cluster.nodes:
        verdict = apply_ddl(db, cluster.position, ddl)
        assert isinstance(verdict, DataError)
        assert (verdict.sqlstate, str(verdict)) == ("22000", "an expression of table t fails for a row: no such thing")
    monkeypatch.undo()
    assert cluster.commit(0, (2, 20, "b")) is None


def test_a_position_is_applied_once(cluster: Cluster) -> None:
    cluster.commit(0, (1, 10, "a"))
    with pytest.raises(InternalError):
        cluster.nodes[0].apply_write_set(1, 0, WriteSet(0, ()), None)


def test_a_local_commit_to_a_replicated_table_in_a_cluster_is_refused(cluster: Cluster) -> None:
    db = cluster.nodes[0]
    txn = db.begin()
    writing(txn).insert(db.tables["t"], (1, 10, "a"))
    writing(txn).end_statement()
    with pytest.raises(InternalError):
        txn.commit()


@pytest.mark.parametrize("data", [b"", b"\x93\x01\x02\x03", b"\x92\x01\x91\x91\x01", b"\x92\xa1x\x90"])
def test_garbage_is_no_write_set(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        WriteSet.from_bytes(data)


# A commit that is prepared


def both(txn: Any, db: Database) -> None:
    writing(txn).insert(db.tables["t"], (1, 10, "a"))
    writing(txn).insert(db.tables["here"], (1, 100))
    writing(txn).insert(db.tables["spread"], (1, 100))


def rows_of(db: Database, *tables: str) -> list[Any]:
    txn = db.begin()
    return [list(txn.rows(db.tables[table])) for table in tables]


def test_local_and_distributed_writes_commit_with_the_replicated_ones(cluster: Cluster) -> None:
    assert cluster.order(cluster.propose(0, both)) is None
    assert rows_of(cluster.nodes[0], "t", "here", "spread") == [[(1, 10, "a")], [(1, 100)], [(1, 100)]]
    assert rows_of(cluster.nodes[1], "t", "here", "spread") == [[(1, 10, "a")], [], []]
    assert cluster.nodes[0].exchange.vectors(["spread"]) == {"spread": {1 << 16: 1}}


def test_a_void_commit_leaves_nothing_anywhere(cluster: Cluster) -> None:
    proposal = cluster.propose(0, both)
    cluster.commit(1, (1, 11, "first"))
    assert isinstance(cluster.order(proposal), ConflictError)
    assert rows_of(cluster.nodes[0], "t", "here", "spread") == [[(1, 11, "first")], [], []]
    assert not cluster.nodes[0].tables["here"].reserved


@pytest.mark.parametrize("table", ["here", "spread"])
@pytest.mark.parametrize("row", [(1, 7), (2, 100)], ids=["key", "unique value"])
def test_nobody_takes_what_a_pending_commit_has_set_aside(cluster: Cluster, table: str, row: tuple[int, int]) -> None:
    db = cluster.nodes[0]
    proposal = cluster.propose(0, both)
    for _ in range(2):
        txn = db.begin()
        writing(txn).insert(db.tables[table], row)
        writing(txn).end_statement()
        with pytest.raises(ConflictError, match="not known yet"):
            txn.commit()
    other = db.begin()
    writing(other).insert(db.tables[table], (3, 300))
    writing(other).end_statement()
    other.commit()
    assert cluster.order(proposal) is None
    assert sorted(rows_of(db, table)[0]) == [(1, 100), (3, 300)]


def test_after_an_abort_the_keys_are_free(cluster: Cluster) -> None:
    db = cluster.nodes[0]
    _, prepared, _ = cluster.propose(0, both)
    db.abort_prepared(prepared)
    db.abort_prepared(prepared)
    txn = db.begin()
    writing(txn).insert(db.tables["here"], (1, 100))
    writing(txn).end_statement()
    txn.commit()
    assert rows_of(db, "here") == [[(1, 100)]]


def test_a_verdict_that_came_with_another_nodes_state_completes_the_local_part(cluster: Cluster) -> None:
    node, other = cluster.nodes
    _, prepared, data = cluster.propose(0, both)
    other.apply_write_set(1, 0, WriteSet.from_bytes(data), None)
    node.import_replicated(other.export_replicated())
    node.commit_prepared_locally(prepared)
    node.commit_prepared_locally(prepared)
    assert rows_of(node, "t", "here", "spread") == [[(1, 10, "a")], [(1, 100)], [(1, 100)]]
    assert not node.tables["here"].reserved


def test_a_local_table_dropped_meanwhile_does_not_change_the_verdict(cluster: Cluster) -> None:
    proposal = cluster.propose(0, both)
    cluster.position += 1
    for db in cluster.nodes:
        assert apply_ddl(db, cluster.position, "drop table here") is None
    assert cluster.order(proposal) is None
    assert rows_of(cluster.nodes[0], "spread") == [[(1, 100)]]


@pytest.mark.memory_store
def test_the_memory_limit_is_checked_before_the_proposal_and_never_by_the_verdict(make_database: Make) -> None:
    small, large = make_database(DDL, memory_limit=100_000), make_database(DDL)
    rows = {n: (n, n, "x" * 1000) for n in range(200)}
    writes = WriteSet(0, (TableWrites(1, small.tables["t"].shape, rows),))
    assert small.apply_write_set(1, 1, writes, None) is None
    assert large.apply_write_set(1, 1, writes, None) is None
    txn = small.begin()
    with pytest.raises(OperationalError) as caught:
        writing(txn).insert(small.tables["t"], (1000, 1000, "y"))
        writing(txn).end_statement()
    assert caught.value.sqlstate == "53200"


# The same log, different lives


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(12))
def test_nodes_fed_one_log_end_equal(make_database: Make, seed: int) -> None:
    rng = random.Random(seed)
    cluster = Cluster(make_database, nodes=3)
    waiting: list[Any] = []
    readers: list[Any] = []
    verdicts = {"committed": 0, "void": 0}
    for _ in range(150):
        node = rng.randrange(3)
        db = cluster.nodes[node]
        step = rng.random()
        if step < 0.4:
            readers.append(db.begin())
            if len(readers) > 4:
                readers.pop(rng.randrange(5)).end()
        elif step < 0.6:  # a local life that the others know nothing of
            txn = db.begin()
            try:
                putting((rng.randrange(5), rng.randrange(5)), table="here")(txn, db)
                writing(txn).end_statement()
                txn.commit()
            except IntegrityError, ConflictError:
                txn.rollback()
        try:
            row = (rng.randrange(12), rng.choice([None, rng.randrange(12)]), str(rng.random()))
            waiting.append(cluster.propose(node, putting(row)))
        except IntegrityError, ConflictError:
            pass
        while waiting and rng.random() < 0.6:
            verdict = cluster.order(waiting.pop(rng.randrange(len(waiting))))
            verdicts["void" if verdict else "committed"] += 1
    assert verdicts["committed"] > 20
    assert verdicts["void"] > 5
    states = [sorted(rows_of(db, "t")[0]) for db in cluster.nodes]
    assert states[0] == states[1] == states[2]
    touched = [db.tables["t"].touched for db in cluster.nodes]
    assert touched[0] == touched[1] == touched[2]
    codes = [row[1] for row in states[0] if row[1] is not None]
    assert len(codes) == len(set(codes))


@pytest.mark.parametrize("unique", ["", "unique "])
@pytest.mark.parametrize("beside", [True, False])
def test_an_expression_that_fails_at_the_place_in_the_log(make_database: Make, unique: str, *, beside: bool) -> None:
    """The index came first; with rows of its own beside it, the origin takes the general form and the others the short one."""
    cluster = Cluster(make_database)

    def work(txn: Any, db: Database) -> None:
        putting((1, 0, "x"))(txn, db)
        if beside:
            putting((1, 1), table="here")(txn, db)

    proposal = cluster.propose(0, work)
    cluster.position += 1
    for db in cluster.nodes:
        assert apply_ddl(db, cluster.position, f"create {unique}index i on t ((1 / code))") is None
    assert cluster.order(proposal) is not None
    assert [db.tables["t"].count() for db in cluster.nodes] == [0, 0]


FORMS = """
create table t (id integer primary key, code integer unique, note text);
create table pairs (a integer, b integer, c integer, primary key (a, b), unique (c) deferrable initially deferred);
create local table here (id integer primary key, mark integer unique);
create unique index few on t (note) where code > 5;
create unique index folded on t ((code / 2)) where code > 20;
create index divided on pairs ((100 / (c - 3)));
"""


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(6))
def test_short_form_and_bulk_give_the_verdicts_of_the_general_way(make_database: Make, seed: int) -> None:
    """A node without generated checks goes row by row through the general form; the other one takes every short cut."""
    rng = random.Random(seed)
    cluster = Cluster(make_database)
    cluster.nodes = [make_database(FORMS), make_database(FORMS, memory_limit=1 << 40)]
    cluster.nodes[1].code = SchemaCode({}, cluster.nodes[1].links)
    for number, node in enumerate(cluster.nodes):
        node.enter_cluster(number, incarnation=1)
    waiting: list[Any] = []
    readers: list[Any] = []
    verdicts = {True: 0, False: 0}

    def change(txn: Any, db: Database) -> None:
        table = rng.choice(["t", "pairs"])
        for _ in range(rng.choice([1, 1, 1, 2, 20])):
            a, b, c = rng.randrange(40), rng.randrange(400), rng.randrange(200)
            row = (a, b, str(c)) if table == "t" else (a // 8, b, c)
            store = db.tables[table]
            assert store.key_of is not None
            if rng.random() < 0.2 and txn.get(store, store.key_of(row)) is not None:
                writing(txn).delete(store, store.key_of(row))
            else:
                putting(row, table=table)(txn, db)
        if rng.random() < 0.2:
            putting((rng.randrange(10), rng.randrange(1000)), table="here")(txn, db)

    for _ in range(400):
        if rng.random() < 0.3:
            readers.append(cluster.nodes[rng.randrange(2)].begin())
            if len(readers) > 3:
                readers.pop(rng.randrange(4)).end()
        with contextlib.suppress(Error):
            waiting.append(cluster.propose(rng.randrange(2), change))
        while waiting and rng.random() < len(waiting) / 16:
            verdicts[cluster.order(waiting.pop(rng.randrange(len(waiting)))) is None] += 1
        one, other = (
            {name: (s.rows_at(), s.touched) for name, s in db.tables.items() if name != "here"} for db in cluster.nodes
        )
        assert one == other
    assert min(verdicts.values()) > 10


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(10))
def test_an_index_with_corrected_operators_stays_unique_under_concurrent_writes(cluster: Cluster, seed: int) -> None:
    cluster.position += 1
    index = "create unique index i on t (note) where note not like any (array['a', 'b'])"
    for db in cluster.nodes:
        assert apply_ddl(db, cluster.position, index) is None
    rng = random.Random(seed)
    notes = rng.choices("abc", k=6)
    proposals = [cluster.propose(rng.randrange(2), putting((i, i, note))) for i, note in enumerate(notes)]
    rng.shuffle(proposals)
    for proposal in proposals:
        cluster.order(proposal)
    for db in cluster.nodes:
        assert sorted(row[2] for row in db.tables["t"].rows_at().values()) == sorted(set(notes))


def replace_table(cluster: Cluster, mark=certification.REWRITTEN) -> None:
    """Record an entry of node 0 that replaces the table `t` and keeps its shape."""
    cluster.position += 1
    for db in cluster.nodes:
        db.certification.remember(cluster.position, 0, [(db.tables["t"], {mark: None})])


@pytest.mark.parametrize("mark", [certification.REWRITTEN, certification.REDEFINED])
def test_a_write_to_a_table_that_was_replaced_meanwhile_fails(cluster: Cluster, mark) -> None:
    late = cluster.propose(1, putting((1, 10, "a")))
    replace_table(cluster, mark)
    assert isinstance(cluster.order(late), ConflictError)


@pytest.mark.parametrize("has_level_3", [False, True])
def test_a_read_of_a_replaced_table_fails_only_from_level_3(cluster: Cluster, has_level_3: bool) -> None:
    """Below that level, the verdict must be that of the older releases."""

    def work(txn: Any, db: Database) -> None:
        txn.get(db.tables["t"], 1)
        putting((1, 1), table="pairs")(txn, db)

    for db in cluster.nodes:
        db.certification.claims.are_required = has_level_3
    late = cluster.propose(1, work, SERIALIZABLE)
    replace_table(cluster)
    assert isinstance(cluster.order(late), ConflictError) is has_level_3


def test_the_generated_checks_suffice_for_an_ordinary_commit(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.engine.database.certify", lambda *_: pytest.fail("the complete checks ran"))
    assert cluster.commit(0, (1, 10, "a")) is None
