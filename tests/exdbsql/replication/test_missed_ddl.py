"""A node that misses DDL ends with the node-local rows of a node that applied each statement."""

import random

import pytest
from long_runs import soak_after

import exdbsql as exdb
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.schema.threads.steps import run_steps

from .. import real_nodes
from .absent_node import Cluster, ship
from .random_migrations import ROWS, SCHEMA, migrate, run, stored_rows


@pytest.fixture
def cluster(nodes, log, tmp_path):
    return Cluster(nodes, log, tmp_path)


SEEDS = soak_after(4, range(300))


@pytest.mark.parametrize("seed", SEEDS)
def test_random_ddl(cluster, seed, caplog):
    rng = random.Random(seed)
    run(cluster.origin, SCHEMA)
    cluster.on_both(ROWS)
    for _ in range(2):
        older = cluster.snapshot()
        done = migrate(cluster.origin, rng, 2)
        cluster.leave()
        done += migrate(cluster.origin, rng, 8)
        current = cluster.snapshot()
        cluster.come_back(*[[current], [current], [cluster.initial, current], [older]][seed % 4])
        assert stored_rows(cluster.absent) == stored_rows(cluster.witness), "\n".join(done)
        assert tombstones(cluster.absent) == tombstones(cluster.witness)
        assert "matched by name" not in caplog.text and "same columns" not in caplog.text


def tombstones(database):
    exchange = database.engine.exchange
    return {name: exchange.tombstones(name) for name in exchange.distributed_tables()}


def test_older_versions_that_arrive_during_a_replay_do_not_replace_kept_rows(cluster):
    cluster.away.execute("INSERT INTO d VALUES (1, 'old'), (2, 'old')")
    ship(cluster.absent, cluster.witness)
    run(cluster.away, "UPDATE d SET note = 'new'; DELETE FROM d WHERE id = 2")
    cluster.present.execute("INSERT INTO d VALUES (3, 'theirs')")
    cluster.absent.replication._kept.set_aside()
    ship(cluster.witness, cluster.absent)
    cluster.absent.replication.synchronised()
    assert sorted(cluster.away.execute("TABLE d").fetchall()) == [(1, "new"), (3, "theirs")]


REPLACE_NOTE = "ALTER TABLE {0} DROP note; ALTER TABLE {0} ADD note text"


@pytest.mark.parametrize("level", [2, SUPPORTED_LEVEL])
def test_a_replay_does_not_apply_ddl_to_rows_that_were_written_after_it(cluster, level):
    cluster.use_level(level)
    run(cluster.origin, REPLACE_NOTE.format("scratch"))
    cluster.away.execute("INSERT INTO scratch VALUES (1, 'later')")
    cluster.leave()
    cluster.come_back(cluster.initial)
    assert cluster.away.execute("TABLE scratch").fetchall() == [(1, "later")]


@pytest.mark.parametrize("more", ["", "; ALTER TABLE d DROP CONSTRAINT d_pkey"])
def test_a_later_exchange_ships_converted_rows_and_tombstones(cluster, more):
    cluster.away.execute("INSERT INTO d VALUES (1, 'dropped')")
    ship(cluster.absent, cluster.witness)
    cluster.leave()
    run(cluster.away, "INSERT INTO d VALUES (2, 'dropped'); DELETE FROM d WHERE id = 1")
    run(cluster.origin, REPLACE_NOTE.format("d") + more)
    with pytest.raises(exdb.ConflictError):
        ship(cluster.absent, cluster.witness)
    cluster.come_back()
    ship(cluster.absent, cluster.witness)
    assert cluster.present.execute("TABLE d").fetchall() == [(2, None)]


@pytest.mark.parametrize("more", ["", "; ALTER TABLE d DROP CONSTRAINT d_pkey"])
def test_a_prepared_exchange_is_converted(cluster, more):
    cluster.present.execute("INSERT INTO d VALUES (1, 'renamed')")
    target = cluster.absent.engine.exchange
    run_steps(target.prepare("exchange", [(1, list(cluster.witness.engine.exchange.read_changes({"d": {}})))]))
    cluster.leave()
    run(cluster.origin, "ALTER TABLE d RENAME note TO old; ALTER TABLE d ADD note text" + more)
    cluster.come_back()
    run_steps(target.finish("exchange", True))
    assert cluster.away.execute("TABLE d").fetchall() == [(1, "renamed", None)]
    cluster.away.execute("UPDATE d SET note = 'later'")
    ship(cluster.absent, cluster.witness)
    assert cluster.present.execute("TABLE d").fetchall() == [(1, "renamed", "later")]


def commit_in_doubt(cluster, script):
    """The others commit a transaction of the absent node. Returns the function that tells it the outcome."""
    run(cluster.away, f"BEGIN; INSERT INTO t (id) VALUES (1); {script}")
    cluster.leave()
    cluster.log.lose_answer = True
    with pytest.raises(exdb.CommitOutcomeUnknownError):
        cluster.away.execute("COMMIT")
    return lambda: cluster.away.execute("INSERT INTO t (id) VALUES (2)")


@pytest.mark.parametrize("replays", [False, True])
@pytest.mark.parametrize(
    "own_ddl",
    ["SELECT 1", REPLACE_NOTE.format("own"), "DROP TABLE own; CREATE LOCAL TABLE own (id integer, note text)"],
)
def test_writes_of_a_commit_in_doubt_are_converted(cluster, own_ddl, replays):
    cluster.origin.execute("CREATE LOCAL TABLE own (id integer PRIMARY KEY, note text)")
    resolve = commit_in_doubt(cluster, f"{own_ddl}; INSERT INTO own VALUES (1, 'mine')")
    run(cluster.origin, "ALTER TABLE own RENAME note TO old; ALTER TABLE own ADD note text DEFAULT 'first'")
    run(cluster.origin, "ALTER TABLE own ALTER note DROP DEFAULT; ALTER TABLE own RENAME TO moved")
    cluster.origin.execute("CREATE LOCAL TABLE own (id integer, note text)")
    cluster.come_back(cluster.initial if replays else cluster.snapshot())
    resolve()
    assert cluster.away.execute("TABLE moved").fetchall() == [(1, "mine", "first")]
    assert cluster.away.execute("TABLE own").fetchall() == []
    assert not cluster.saved()


WRITES = "UPDATE {0} SET note = 'new' WHERE id = 1; DELETE FROM {0} WHERE id = 2; INSERT INTO {0} VALUES (3, 'added')"


@pytest.mark.parametrize("level", [2, SUPPORTED_LEVEL])
@pytest.mark.parametrize(("table", "dropped"), [("scratch", "id"), ("d", "CONSTRAINT d_pkey")])
def test_a_prepared_commit_outlives_the_primary_key(cluster, monkeypatch, table, dropped, level):
    engine = cluster.absent.engine
    prepare = engine.prepare_commit

    def prepare_before_ddl(*arguments, **options):
        monkeypatch.undo()
        prepared = prepare(*arguments, **options)
        run(cluster.origin, f"ALTER TABLE {table} DROP {dropped}; ALTER TABLE {table} ADD n integer DEFAULT 5")
        assert set(engine.tables[table].rows_at()) < set(engine.tables[table].reserved.keys)
        return prepared

    cluster.use_level(level)
    cluster.away.execute(f"INSERT INTO {table} VALUES (1, 'old'), (2, 'old')")
    run(cluster.away, f"BEGIN; INSERT INTO t (id) VALUES (1); {WRITES.format(table)}")
    monkeypatch.setattr(engine, "prepare_commit", prepare_before_ddl)
    cluster.away.execute("COMMIT")
    assert sorted(cluster.away.execute(f"DELETE FROM {table} RETURNING note, n")) == [("added", 5), ("new", 5)]


@pytest.mark.parametrize("replays", [False, True])
@pytest.mark.parametrize("own_ddl", ["SELECT 1", REPLACE_NOTE.format("d")])
def test_a_commit_in_doubt_outlives_the_primary_key(cluster, own_ddl, replays):
    cluster.away.execute("INSERT INTO d VALUES (1, 'old'), (2, 'old')")
    resolve = commit_in_doubt(cluster, f"{own_ddl}; {WRITES.format('d')}")
    cluster.origin.execute("ALTER TABLE d DROP CONSTRAINT d_pkey")
    cluster.come_back(cluster.initial if replays else cluster.snapshot())
    resolve()
    ship(cluster.absent, cluster.witness)
    for con in (cluster.away, cluster.present):
        assert sorted(con.execute("TABLE d")) == [(1, "new"), (3, "added")]


@pytest.mark.parametrize(
    "actions",
    [
        "ADD CONSTRAINT one PRIMARY KEY (a)",
        "DROP CONSTRAINT two, ADD CONSTRAINT two PRIMARY KEY (b)",
        "ADD PRIMARY KEY USING INDEX i",
    ],
)
def test_a_node_local_table_gets_no_other_primary_key(cluster, actions):
    columns = "a integer CONSTRAINT one PRIMARY KEY, b integer NOT NULL CONSTRAINT two UNIQUE"
    run(cluster.origin, f"BEGIN; CREATE LOCAL TABLE own ({columns}); CREATE UNIQUE INDEX i ON own (b); COMMIT")
    with pytest.raises(exdb.Error, match="cannot be made in a cluster"):
        cluster.origin.execute(f"ALTER TABLE own DROP CONSTRAINT one, {actions}")


def test_writes_of_a_commit_in_doubt_that_fit_no_table_are_saved(cluster):
    cluster.use_level(2)
    resolve = commit_in_doubt(cluster, "INSERT INTO scratch VALUES (1, 'mine')")
    cluster.origin.execute("ALTER TABLE scratch RENAME note TO old")
    cluster.come_back()
    resolve()
    assert "'mine'" in cluster.saved()


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize(
    ("action", "rows", "report"),
    [
        ("ADD n integer DEFAULT 5", [(1, "mine", 5)], "matched by name"),
        ("RENAME note TO old", [], "cannot be converted"),
        ("DROP note, ADD note text", [(1, "mine")], "same columns"),
    ],
)
def test_ddl_below_level_3_is_reported(cluster, caplog, action, rows, report, is_upgraded):
    cluster.use_level(2)
    cluster.away.execute("INSERT INTO scratch VALUES (1, 'mine')")
    cluster.leave()
    cluster.origin.execute(f"ALTER TABLE scratch {action}")
    assert not any(b"layouts" in chunk for chunk in cluster.snapshot()[1])
    if is_upgraded:
        cluster.use_level(SUPPORTED_LEVEL)
        cluster.origin.execute("CREATE INDEX ON scratch (id)")
    cluster.come_back()
    assert cluster.away.execute("TABLE scratch").fetchall() == rows
    assert report in caplog.text
    assert ("'mine'" in cluster.saved()) == (rows != [(1, "mine")])


def test_tables_from_before_level_3_are_converted_exactly(cluster, caplog):
    cluster.use_level(2)
    cluster.origin.execute("ALTER TABLE scratch ADD n integer")
    cluster.away.execute("INSERT INTO scratch VALUES (1, 'mine', 2)")
    cluster.leave()
    cluster.use_level(SUPPORTED_LEVEL)
    run(cluster.origin, REPLACE_NOTE.format("scratch"))
    cluster.come_back()
    assert cluster.away.execute("TABLE scratch").fetchall() == [(1, 2, None)]
    assert not caplog.text


def test_rows_that_cannot_be_saved_stay(cluster):
    cluster.away.execute("INSERT INTO scratch VALUES (1, 'mine')")
    cluster.leave()
    run(cluster.origin, "DROP TABLE scratch; CREATE LOCAL TABLE scratch (id integer PRIMARY KEY, note text)")
    cluster.folder.rmdir()
    cluster.folder.touch()
    with pytest.raises(exdb.OperationalError, match="cannot be saved"):
        cluster.come_back()
    assert cluster.away.execute("TABLE scratch").fetchall() == [(1, "mine")]
    cluster.folder.unlink()
    cluster.come_back()
    assert cluster.away.execute("TABLE scratch").fetchall() == []
    assert "'mine'" in cluster.saved()


def test_a_durable_node_that_leaves_during_a_replay_saves_its_rows(tmp_path):
    with real_nodes.nodes(tmp_path, is_disk=True) as made, made.connect(1) as con:
        con.execute("INSERT INTO l VALUES (77)")
        kept = made.databases[1].replication._kept
        kept.bring_back = kept.convert_all = lambda *_: None  # the replay does not reach its end
        kept.set_aside()
        con.detach()
    (saved,) = tmp_path.rglob("discarded-rows-*.sql")
    assert "'77'" in saved.read_text()
