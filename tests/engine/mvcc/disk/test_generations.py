"""Old snapshots of a table on disk keep their rows and their conflicts, while the versions in memory stay few."""

from contextlib import ExitStack, closing
from dataclasses import asdict
from random import Random

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.engine.ddl.remote_ddl import _check_unchanged
from exdbsql.engine.mvcc import old_snapshots
from exdbsql.engine.txn.shared import pruning
from exdbsql.monitoring.status import database_status
from exdbsql.schema.errors import ConflictError
from exdbsql.shell.render.status import status_lines

ROWS = 300


@pytest.fixture
def connect(tmp_path, monkeypatch):
    monkeypatch.setattr(old_snapshots, "REVIEW_BYTES", 1)
    monkeypatch.setattr(old_snapshots, "MOST_POSTPONEMENTS", 0)
    monkeypatch.setattr(pruning, "_PRUNE_EVERY", 1)
    with ExitStack() as stack:

        def connect(*statements):
            con = stack.enter_context(closing(exdbsql.connect(tmp_path / "db")))
            con.autocommit = True
            for statement in statements:
                con.execute(statement)
            return con

        connect(
            "CREATE TABLE t (id int PRIMARY KEY, v int) WITH (storage = disk)",
            "CREATE INDEX ON t (v)",
            f"INSERT INTO t SELECT g, 0 FROM generate_series(0, {ROWS - 1}) g",
        )
        yield connect


def rows_in_memory(store):
    newest = store.storage._contents
    return sum(len(one.versions.chains) for one in (newest, *(one.contents for one in newest.past)))


def update_each(con, keys=range(100)):
    for key in keys:
        con.execute("UPDATE t SET v = v + 1 WHERE id = ?", (key,))


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(4))
def test_overlapping_snapshots_agree_with_a_model(connect, seed):
    rng, engine = Random(seed), connect().session.engine
    store, rows, changed_at, readers = engine.table("t"), {key: (key, 0) for key in range(ROWS)}, {}, []
    (index,) = store.indexes.values()
    for _ in range(250):
        if rng.random() < 0.1:
            reader = engine.begin()
            scan = store.export(reader.snapshot, 7)
            readers.append((reader, dict(rows), next(scan), scan))
        writes = {key: (key, rng.randrange(5)) for key in rng.sample(range(ROWS), 3)} | {rng.choice([*rows]): None}
        (writer := engine.begin()).write(store, dict(writes))
        writer.commit()
        rows = {key: row for key, row in (rows | writes).items() if row}
        changed_at |= dict.fromkeys(writes, engine.head[0])
        assert rows_in_memory(store) <= 20 * len(readers)
        if len(readers) > 3:
            reader, seen, first, scan = readers.pop(rng.randrange(4))
            assert [row for _, batch in (first, *scan) for row in batch] == sorted(seen.values())
            assert (dict(store.rows_at(reader.snapshot)), store.count_at(reader.snapshot)) == (seen, len(seen))
            assert set(store.lookup(index, [2], reader.snapshot)) == {key for key, v in seen.values() if v == 2}
            for version in reader.snapshot, rng.randint(reader.snapshot, engine.head[0]):
                expected = sorted(key for key, at in changed_at.items() if at > version)
                assert sorted(store.changed_keys(version)) == store.changed_keys(version, range(ROWS)) == expected
            reader.rollback()
    for reader, *_ in readers:
        reader.rollback()
    assert (store.storage._contents.past, store.storage._contents.changes, store.version_count()) == ([], [], 0)


def test_only_a_changed_row_conflicts(connect):
    old = connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t")
    update_each(writer := connect())
    writer.execute("UPDATE t SET v = v WHERE id = 250")
    update_each(writer)
    assert old.execute("UPDATE t SET v = 7 WHERE id = 200").rowcount == 1
    assert old.execute("SELECT sum(v) FROM t").fetchall() == [(7,)]
    with pytest.raises(ConflictError):
        old.execute("UPDATE t SET v = 7 WHERE id = 250")
        old.execute("COMMIT")


def test_a_statement_keeps_its_snapshot_while_its_routines_take_newer_ones(connect):
    engine = (writer := connect()).session.engine
    store, reader = engine.table("t"), engine.begin(isolation="read committed")
    reader.kept_snapshots = (first := reader.snapshot,)
    for key in range(100):
        update_each(writer, [key])
        reader.refresh()
        assert (store.get(key, first), reader.get(store, key)) == ((key, 0), (key, 1))
    assert rows_in_memory(store) < 15
    with pytest.raises(ConflictError, match="snapshot too old"):
        store.get(0, first + 50)


def test_a_released_snapshot_follows_ddl_after_its_generation_is_gone(connect):
    old = connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t")
    block = connect("BEGIN ISOLATION LEVEL READ COMMITTED", "UPDATE t SET v = 9 WHERE id = 299").session.block
    txn = block.transaction
    block.locks.release()  # The DDL and the exchanges of another node do not wait for these locks.
    update_each(writer := connect())
    old.execute("ROLLBACK")
    update_each(writer)
    (overlay,) = txn.overlays
    writer.execute("ALTER TABLE t ADD z int")
    _check_unchanged(txn, overlay)
    update_each(writer, [299])
    with pytest.raises(ConflictError, match="299"):
        _check_unchanged(txn, overlay)


def test_a_build_follows_the_next_generation(connect):
    store = connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t").session.engine.table("t")
    journal, first = store.new_journal(), store.followed()
    update_each(writer := connect())
    journal.take()
    update_each(writer, [99])
    assert store.storage._contents.past and journal.follows(first)
    assert (journal.rows, journal.take()) == (store.followed(), {99: (99, 1)})


@pytest.mark.parametrize("change", ["TRUNCATE t", "CREATE INDEX ON t (v, id)"])
def test_ddl_keeps_the_rows_of_an_old_snapshot(connect, change):
    old = connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1")
    update_each(writer := connect())
    writer.execute(change)
    for key in range(ROWS, ROWS + 20):
        writer.execute("INSERT INTO t VALUES (?, 0)", (key,))
    assert old.execute("SELECT count(*) FROM t WHERE v = 0 AND id >= 10").fetchall() == [(ROWS - 10,)]


def test_the_status_names_the_oldest_snapshot(connect):
    connect("BEGIN ISOLATION LEVEL READ COMMITTED", "TABLE t")
    old, writer = connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t"), connect()
    update_each(writer, range(ROWS))
    status = database_status(old.session._database)
    assert f"held by session {old.session.pid}, open for" in " ".join(status_lines(asdict(status)))


def test_an_old_snapshot_keeps_few_replaced_generations(connect, monkeypatch):
    stage_above(monkeypatch, 0)
    con, reader = connect(), connect("BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t")
    for turn in range(1, 12):
        con.execute("DELETE FROM t")
        con.execute("INSERT INTO t VALUES (-1, ?)", (turn,))
    assert len(con.session.engine.table("t").storage._contents.past) <= 3
    assert reader.execute("SELECT count(*) FROM t").fetchone() == (ROWS,)
    assert con.session.engine.table("t").changed_since(-1, reader.session.block.transaction.snapshot)
