"""DISTRIBUTED tables on disk: their dots, and exchanges that do not fit in memory."""

import random
import tracemalloc
from contextlib import ExitStack, closing
from itertools import chain, count

import pytest

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.cluster.exchange import frames
from exdbsql.engine.bulk.preparation import prepare_on_origin
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.engine.distributed import installation, pieces, tombstones
from exdbsql.engine.distributed.key_ranges import KeyRanges
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log import redo
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.dots import dot_space, memory_dots
from exdbsql.engine.mvcc.dots.dot_moves import DotsMove, move_dots
from exdbsql.engine.mvcc.dots.dot_space import DotSpace
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.staged_batch import StagedBatch
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.schema.distribution.shipment import Phase
from exdbsql.schema.threads.steps import run_steps

TABLE = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, code int UNIQUE, up int REFERENCES t, body text)"


class Node:
    def __init__(self, folder, origin):
        self.folder, self.con = folder, exdbsql.connect(str(folder))
        self.con.autocommit = True
        self.run, self.engine = self.con.execute, self.con.session.engine
        self.engine.origin, self.exchange = origin, self.engine.exchange

    @property
    def store(self):
        return self.engine.tables["t"]

    def load(self, first, last, width=1):
        self.run(f"INSERT INTO t SELECT g, g, g, repeat('x', {width}) FROM generate_series({first}, {last}) g")

    def checkpoint(self):
        self.con.session._database.storage.write_checkpoint()

    def state(self):
        dots = self.store.distributed
        return dict(self.store.rows_at().items()), dict(dots.items()), dots.vector

    def prepare(self, source, keep=None):
        reader = frames.ShipmentReader(self.exchange.map_on_disk)
        for piece in source.exchange.read_changes(self.exchange.vectors(["t"])):
            reader.take(frames.shipment_frame("op", piece)[0][3:])
        return self.exchange.prepare("op", [(0, reader.shipments())], keep)

    def pull(self, source, keep=None):
        yield from self.prepare(source, keep)
        yield from self.exchange.finish("op", True)

    def pull_partly(self, source):
        steps = self.pull(source)
        next(_ for _ in steps if self.exchange.progress("op")[:2] > (Phase.APPLYING, 0))
        return steps


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a new node, or a copy of one as a crash would leave it."""
    monkeypatch.setattr(pieces, "PIECE_ROWS", 10)
    origins = count(1)

    def start_node(crashed=None, *, default="disk", spill=20_000, budget=None, table=TABLE):
        monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(default, budget, 1 << 20, spill))
        origin = next(origins)
        if crashed:
            copy_at_one_moment(crashed.folder, tmp_path / str(origin))
        node = Node(tmp_path / str(origin), origin)
        nodes.callback(node.con.close)
        if not crashed:
            node.run(table)
        return node

    with ExitStack() as nodes:
        yield start_node


@pytest.mark.parametrize("seed", range(3))
def test_dots_answer_alike_before_during_and_after_moves(seed, monkeypatch):
    monkeypatch.setattr(memory_dots, "BLOCK_BITS", 2)
    monkeypatch.setattr(dot_space, "SPAN_BITS", 3)
    rng, model, dots = random.Random(seed), Dots(), Dots()
    keys = [(number, "k") for number in range(40)]
    with closing(Disk(memory_bytes=1 << 20)) as disk:
        move = DotsMove(dots, disk)
        events = {20: move.begin_pass, 25: move.begin_pass, 40: move.finish, 90: lambda: move_dots(dots, None)}
        for turn in range(100):
            events.get(turn, move.step)()
            vector = {origin: rng.randint(0, last) for origin, last in model.vector.items()}
            expected, captured = list(chain(*model.batches_unknown_to(vector))), dots.batches_unknown_to(vector)
            assert dots.count_unknown_to(vector) == len(expected)
            origin, gone = rng.choice((0, 1, 2**64 - 1)), rng.sample(keys, 2)
            made = [(key, (origin, n)) for n, key in enumerate(rng.sample(keys, 4), model.vector.get(origin, 0) + 1)]
            for one in (model, dots):
                one.record(made)
                one.forget(gone)
            assert list(chain(*captured)) == expected
            assert (dots.get_many(keys), len(dots.items())) == (model.get_many(keys), len(model.items()))
            assert isinstance(dots.storage, DotSpace) is (40 <= turn < 90)


def test_recovery_restores_saved_dots_and_those_of_spilled_commits(start):
    node = start()
    node.load(1, 300)
    node.run("DELETE FROM t WHERE id < 9")
    node.checkpoint()
    node.run("BEGIN")
    node.load(301, 900, 100)
    node.run("DELETE FROM t WHERE id % 100 = 0")
    node.run("COMMIT")
    assert node.exchange.tombstones("t") == 11
    again = start(node)
    assert isinstance(again.store.distributed.storage, DotSpace) and again.state() == node.state()


def test_a_target_moves_to_disk_beside_commits(start):
    source, target = start(), start(default="auto", budget=600_000)
    source.load(1, 1000)
    target.load(2001, 2400)
    assert not target.store.is_on_disk
    for step, _ in enumerate(target.prepare(source)):
        if target.engine.placement.moves:
            target.run("UPDATE t SET body = ? WHERE id = 2001", [str(step)])
    assert (
        target.store.is_on_disk
        and isinstance(target.store.distributed.storage, DotSpace)
        and target.store.newest(2001)[3] != "x"
    )
    run_steps(target.exchange.finish("op", True))
    run_steps(source.pull(target))
    assert source.state() == target.state()


@pytest.mark.sampled
@pytest.mark.parametrize("spills", [(1 << 30, 5000), (5000, 1 << 30)])
def test_recovery_numbers_conflicts_alike_whether_or_not_it_spills(start, spills):
    source, target = start(spill=1 << 30), start(spill=spills[0])
    source.run("INSERT INTO t (id) SELECT 61 - g FROM generate_series(1, 60) g")
    target.load(1, 50)
    run_steps(target.pull(source, "source"))
    assert target.state()[0] == source.state()[0]
    assert start(target, spill=spills[1]).state() == target.state()


@pytest.mark.sampled
@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t (id) VALUES (99)",
        "INSERT INTO t (id, code) VALUES (500, 99)",
        "DELETE FROM t WHERE id = 0",
        "CREATE TABLE other (id int); INSERT INTO t (id) VALUES (99)",
    ],
)
def test_spilled_reservations_refuse_commits(start, sql):
    source, target = start(), start()
    source.load(0, 0)
    run_steps(target.pull(source))
    source.run("INSERT INTO t SELECT g, g, 0 FROM generate_series(1, 100) g")
    run_steps(target.prepare(source))
    assert 99 not in target.store.reserved.keys
    for statement in ("BEGIN", *sql.split(";")):
        target.run(statement)
    with pytest.raises(exdbsql.ConflictError, match="outcome is not known"):
        target.run("COMMIT")
    run_steps(target.exchange.finish("op", False))
    target.run(sql.split(";")[-1])


def prepared_for_the_log(node):
    """Return a transaction whose many rows reference row 0."""
    node.load(-1, 0)
    node.engine.in_cluster = True
    transaction = node.engine.begin()
    transaction.write(node.store, {n: (n, n, 0, "") for n in range(1, 100)})
    spill_table(transaction, node.store)
    prepare_on_origin(node.engine, transaction, transaction.online_builder())
    return transaction


@pytest.mark.sampled
@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize("writes", [{99: (99, None, None, "")}, {500: (500, 99, None, "")}, {0: (0, 0, 0, "new")}])
def test_reservations_that_were_collected_ahead_exclude_others(start, monkeypatch, writes, is_first):
    node = start()
    node.run("CREATE INDEX ON t (up)")
    large, small = prepared_for_the_log(node), node.engine.begin()
    node.run("UPDATE t SET body = 'other' WHERE id = -1")
    small.write(node.store, writes)
    with monkeypatch.context() as patches:
        if is_first:
            patches.delattr(constraints, "claimed_values")
        node.engine.prepare_commit(large if is_first else small)
    with pytest.raises(exdbsql.ConflictError, match="outcome is not known"):
        node.engine.prepare_commit(small if is_first else large)


def test_spilled_rows_survive_ddl_and_the_records_of_a_checkpoint(start):
    source, target = start(), start()
    source.load(1, 100)
    run_steps(target.prepare(source))
    run_steps(target.exchange.keep("op"))
    for node in (source, target):
        node.run("ALTER TABLE t ADD COLUMN more int DEFAULT 7")
    records = list(map(redo.read, target.exchange.log.kept_records()))
    assert [record[0] for record in records] == ["staged"] * 10 + ["shipped"]
    Replay(target.engine).play_all(records)
    assert target.store.reserved.key_taken(100, None) and not target.store.reserved.keys
    run_steps(target.exchange.finish("op", True))
    assert target.state() == source.state()


def test_a_complete_shipment_removes_more_rows_than_fit_in_memory(start):
    source, target = start(), start()
    source.load(1, 100)
    run_steps(target.pull(source))
    source.run("DELETE FROM t WHERE id % 20 > 0")
    run_steps(source.exchange.forget_tombstones("t", []))
    run_steps(target.pull(source))
    assert target.state() == source.state() == start(target).state()


@pytest.mark.parametrize("ddl", ["CREATE INDEX ON t (up)", "ALTER TABLE t ADD more int DEFAULT 7"])
def test_ddl_that_begins_during_the_installation_misses_no_row(start, ddl):
    source, target = start(), start()
    source.load(1, 100)
    steps = target.pull_partly(source)
    target.run("BEGIN ISOLATION LEVEL READ COMMITTED")
    target.run(ddl)
    run_steps(steps)
    target.run("COMMIT")
    source.run(ddl)
    target.store.check()
    assert target.state() == source.state()


@pytest.mark.sampled
@pytest.mark.parametrize("spill", [20_000, 1 << 30])
@pytest.mark.parametrize("known", [0, 50])
def test_commits_to_other_rows_pass_the_installation(start, monkeypatch, known, spill):
    source, target = start(), start(spill=spill)
    source.load(1, known)
    run_steps(target.pull(source))
    source.run("UPDATE t SET code = -code")
    source.load(known + 1, 100)
    apply, added = installation.apply_spilled, 0
    with monkeypatch.context() as patches:
        patches.setattr(
            installation, "apply_spilled", lambda *of: (patches.delattr(StagedBatch, "_compare"), apply(*of))
        )
        for _ in target.pull_partly(source):
            if target.exchange.is_installing:
                added += 1
                target.load(-1000 - added, -1000 - added)
                assert target.run("SELECT count(*) FROM t").fetchall() == [(known + added,)]
    target.store.check()
    assert added > 5 and target.store.count() == 100 + added and start(target).state() == target.state()


def test_a_commit_that_moves_the_table_lets_the_installation_finish(start):
    source, target = start(), start(default="auto", budget=600_000)
    source.load(1, 40)
    steps = target.pull_partly(source)
    assert not target.store.is_on_disk
    target.load(101, 1100, 1000)
    run_steps(steps)
    assert target.store.is_on_disk and target.store.count() == 1040 and start(target).state() == target.state()


def test_a_failed_installation_shows_no_row_until_recovery_completes_it(start, monkeypatch):
    def fail(*_):
        raise DiskError("the disk is full", sqlstate="53100")

    source, target = start(), start()
    source.load(1, 100)
    steps = target.pull_partly(source)
    reader = target.engine.begin(read_only=True)
    with monkeypatch.context() as faults, pytest.raises(DiskError):
        faults.setattr(DiskStore, "_begin_generation", fail)
        run_steps(steps)
    for refused in (lambda: reader.get(target.store, 1), lambda: target.load(0, 0), target.checkpoint):
        with pytest.raises(exdbsql.OperationalError, match="full"):
            refused()
    assert start(target).state() == source.state()


def test_a_sweep_reads_only_the_dots_since_there_was_no_tombstone(start):
    node = start()
    node.load(1, 100)
    assert node.exchange.tombstones("t") == 0
    node.run("DELETE FROM t WHERE id <= 5")
    read_and_removed = 2 * tombstones._COST_ON_DISK
    assert sum(node.exchange.forget_tombstones("t", [{1: 103}])) == 3 * read_and_removed
    assert sum(node.exchange.forget_tombstones("t", [])) == 2 * read_and_removed
    assert node.exchange.tombstones("t") == 0


def test_ranges_of_row_ids_cover_the_table(start):
    node = start(table="CREATE DISTRIBUTED TABLE t (n int)")
    node.run("INSERT INTO t SELECT generate_series(1, 25)")
    ranges = KeyRanges(node.engine, node.exchange, node.store)
    bounds = ranges.sample_keys(10)
    found = list(map(ranges.read_range, [None, *bounds], [*bounds, None]))
    assert [len(one.dots) for one in found] == [10, 10, 5]
    assert [row for one in found for row in one.rows] == [(n,) for n in range(1, 26)]


@pytest.mark.slow
def test_the_memory_of_an_exchange_does_not_grow_with_its_rows(start, monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_ROWS", 200)

    def peak(rows):
        source, target = start(), start()
        source.load(1, rows)
        tracemalloc.start()
        try:
            run_steps(target.pull(source))
            assert target.store.count() == rows
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    small = peak(2000)
    assert peak(6000) < small + 4000 * 30


def test_the_dots_are_flushed_before_the_step_that_ingests_the_rows(start, monkeypatch):
    source, target, unflushed, ingest = start(), start(), [], SortedFiles.ingest
    source.load(1, 600)
    target.load(0, 0)
    monkeypatch.setattr("exdbsql.engine.disk.disk.QUICK_FLUSH_BYTES", 8000)
    monkeypatch.setattr("exdbsql.engine.disk.disk.LONGEST_FLUSH_S", 600)
    disk = target.engine.disk
    monkeypatch.setattr(SortedFiles, "ingest", lambda files: unflushed.append(disk.unflushed_bytes()) or ingest(files))
    run_steps(target.pull(source))
    assert max(unflushed) <= 8000
    assert target.store.count() == 601
