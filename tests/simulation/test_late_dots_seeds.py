"""Commits, exchanges, DDL and checkpoints between the steps of `LateDots` leave the same dots.

They are compared with a replay, and with a twin that records all dots at once.
"""

from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.engine.mvcc.dots import version_vectors
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.origins import origin_of
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import late_dots
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge

pytestmark = pytest.mark.rocksdb

COUNTERS = "WITH (counters = 'n')"


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk"))
    monkeypatch.setattr(late_dots, "STEP_DOTS", 3)


def commit(engines, rng, size):
    low = rng.randrange(40)
    rows = {key: (key, rng.randrange(99)) if rng.random() < 0.6 else None for key in range(low, low + size)}
    for engine in engines:
        store = engine.tables["t"]
        writes = SpilledWrites(engine.disk, store) if size > 2 else {}
        writes.update(rows)
        engine.publish([(store, writes)], 0)


def state(engine):
    engine.exchange.complete_installation()
    dots = engine.tables["t"].distributed
    return dict(dots.items()), dots.vector


def run_seed(folder, seed, options):
    rng = Random(seed)
    with closing(exdbsql.connect(folder / f"{seed}")) as con, closing(exdbsql.connect(folder / f"{seed}t")) as twin:
        con.autocommit = twin.autocommit = True
        engine, twin.session.engine.origin = con.session.engine, con.session.engine.origin
        for one in (con, twin):
            one.execute(f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int NOT NULL) {options}")
        engine.late_dots.committers.add(con)
        for turn in range(24):
            commit((engine, twin.session.engine), rng, rng.choice((1, 2, 12)))
            for _ in range(rng.randrange(3)):
                engine.record_late_dots()
            if turn == 6 and seed % 2:
                con.session._database.storage.write_checkpoint()
            elif turn == 9 and seed % 3 == 0:
                for one in (con, twin):
                    one.execute("ALTER TABLE t ALTER n TYPE bigint")
            elif turn == 14:
                pieces = filter(None, engine.exchange.read_changes({"t": {}}))
                shipped = {key: tuple(dot) for piece in pieces for key, _, *dot in piece.changes}
                assert shipped == state(engine)[0]
        for one in (con, twin):
            one.execute("INSERT INTO t VALUES (-1, 0)")
        copy_at_one_moment(folder / f"{seed}", folder / f"{seed}b")
        with closing(exdbsql.connect(folder / f"{seed}b")) as again:
            assert state(again.session.engine) == state(engine) == state(twin.session.engine)


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 40), marks=pytest.mark.soak)])
@pytest.mark.parametrize("options", ["", COUNTERS])
def test_late_dots_equal_those_of_a_replay(tmp_path, seeds, options):
    for seed in seeds:
        run_seed(tmp_path, seed, options)


@pytest.mark.parametrize("options", ["", COUNTERS])
@pytest.mark.parametrize("seed", range(4))
def test_commits_during_a_sweep_get_the_same_dots_in_a_replay(tmp_path, monkeypatch, seed, options):
    monkeypatch.setattr(version_vectors, "_STEP_KEYS", 3)
    rng = Random(seed)
    with closing(exdbsql.connect(tmp_path / "live")) as con:
        con.autocommit, engine = True, con.session.engine
        con.execute(f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int NOT NULL) {options}")
        for _ in range(3):
            for _ in range(8):
                commit([engine], rng, 12)
            for _ in engine.exchange.forget_tombstones("t", []):
                commit([engine], rng, rng.choice((1, 12)))
        con.execute("INSERT INTO t VALUES (-1, 0)")
        copy_at_one_moment(tmp_path / "live", tmp_path / "copy")
        with closing(exdbsql.connect(tmp_path / "copy")) as again:
            assert state(again.session.engine) == state(engine)
            assert again.session.engine.tables["t"].distributed.floor == engine.tables["t"].distributed.floor


def test_a_tombstone_that_fills_a_gap_during_a_sweep_survives_the_replay(tmp_path):
    other = origin_of(7, 1)
    known = replace(Knowledge({other: 1000}), gaps=DotSet({other: (4, 5)}))
    with closing(exdbsql.connect(tmp_path / "live")) as con:
        con.autocommit, engine = True, con.session.engine
        con.execute("CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY)")
        store = engine.tables["t"]

        def receive_deletions(keys):
            dots, merge = [(key, (other, key)) for key in keys], (store, known, {}, (), ConflictLog())
            engine.publish([(store, dict.fromkeys(keys))], 0, [(store, dots)], [merge])
            store.distributed.knowledge = known

        receive_deletions(range(10, 400))
        steps = engine.exchange.forget_tombstones("t", [])
        next(steps)
        assert 10 < store.distributed.swept[other] < 399
        receive_deletions([5])
        list(steps)
        assert store.distributed.swept[other] == 4
        con.execute("INSERT INTO t VALUES (-1)")
        copy_at_one_moment(tmp_path / "live", tmp_path / "copy")
        with closing(exdbsql.connect(tmp_path / "copy")) as again:
            assert state(again.session.engine) == state(engine) and 5 in state(engine)[0]
        list(engine.exchange.forget_tombstones("t", []))
        assert list(state(engine)[0]) == [-1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "result", "options"),
    [
        (late_dots, "covers", True, ""),
        (late_dots.LateDots, "_used_counters", 1, ""),
        (Exchange, "_cost_of_waiting", 0, ""),
        (late_dots.LateDots, "has_states_for", False, COUNTERS),
    ],
)
def test_a_bug_is_found(tmp_path, monkeypatch, owner, name, result, options):
    monkeypatch.setattr(owner, name, lambda *_: result)
    with pytest.raises(AssertionError):
        test_late_dots_equal_those_of_a_replay(tmp_path, range(10), options)
