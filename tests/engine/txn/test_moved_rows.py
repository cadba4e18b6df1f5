"""A table remembers the changed and deleted primary keys of its rows for older snapshots."""

import pytest

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.row_locks import changed_rows, follow_moves
from exdbsql.engine.upgrade.early_commits import put_together
from exdbsql.schema.isolation.lock_modes import UPDATED
from exdbsql.schema.types import codec


def changed(database, *texts, spills=False):
    transaction = database.begin()
    if spills:
        spill_table(transaction, database.table("t"))
    for bound in map(Planner(database).prepare, texts):
        bound.statement.run(transaction, bound.bind(()))
    return transaction


@pytest.fixture
def database():
    made = Database(exdbsql.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY)"))
    changed(made, "INSERT INTO t VALUES (1), (2), (3)").commit()
    return made


def test_moves_are_kept_until_the_last_older_snapshot_ends(database):
    store, waiter = database.table("t"), database.begin()
    changed(database, "UPDATE t SET id = id + 1").commit()
    changed(database, "UPDATE t SET id = 9 WHERE id = 2").commit()
    assert moved_keys(store, [1, 2, 3], waiter.snapshot) == {1: 9, 2: 3, 3: 4}
    waiter.rollback()
    assert store.identity.moves == []


@pytest.mark.parametrize("spills", [False, True])
@pytest.mark.parametrize("place", ["memory", "disk"])
def test_a_deleted_row_stays_deleted_when_its_key_is_reused(place, spills):
    database = Database(exdbsql.load_dictionary(f"CREATE TABLE t (id integer PRIMARY KEY) WITH (storage = '{place}')"))
    changed(database, "INSERT INTO t VALUES (1), (2), (3), (4)").commit()
    store, waiter = database.table("t"), database.begin(isolation="read committed")
    assert store.is_on_disk == (place == "disk")
    for texts in (
        ["DELETE FROM t WHERE id = 1", "INSERT INTO t VALUES (1)"],
        ["UPDATE t SET id = 9 WHERE id = 3", "DELETE FROM t WHERE id IN (2, 9)"],
        ["INSERT INTO t VALUES (2), (3), (9)", "UPDATE t SET id = id"],
    ):
        changed(database, *texts, spills=spills).commit()
    assert moved_keys(store, [1, 2, 3, 4], waiter.snapshot) == {1: None, 2: None, 3: None}
    waiter.rollback()
    assert store.identity.moves == []


def test_deletions_are_kept_only_beside_transactions_that_lock(database):
    reader = database.begin(isolation="repeatable read")
    changed(database, "DELETE FROM t").commit()
    assert (reader.count(database.table("t")), database.table("t").identity.moves) == (3, [])


def test_a_long_snapshot_does_not_keep_the_deletions_of_a_queue(database):
    store, backup = database.table("t"), database.begin(isolation="repeatable read")
    for key in range(10, 210):
        changed(database, f"INSERT INTO t VALUES ({key})").commit()
        waiter = database.begin(isolation="read committed")
        changed(database, f"DELETE FROM t WHERE id = {key}").commit()
        assert moved_keys(store, [key], waiter.snapshot) == {key: None}
        waiter.rollback()
    assert len(store.identity.moves) <= 64 and backup.count(store) == 3


def test_the_moves_of_an_entry_below_level_3_are_guessed(database):
    database.in_cluster, waiter = True, database.begin()
    writes = {1: None, 2: None, 9: (9,), 8: (8,)}  # UPDATE t SET id = 10 - id WHERE id < 3
    entry = write_set_of([(database.table("t"), writes)], waiter.position).to_bytes()
    assert [len(table) for table in codec.unpack(entry)[1]] == [4]
    assert database.apply_write_set(1, 2, WriteSet.from_bytes(entry), None) is None
    assert moved_keys(database.table("t"), [1, 2, 3], waiter.snapshot) == {1: 9, 2: 8}


def test_a_commit_in_parts_keeps_its_moves(database):
    database.in_cluster = True
    waiter = database.begin()
    entry = database.prepare_commit(changed(database, "UPDATE t SET id = 4 - id")).to_bytes()
    assert database.apply_write_set(1, 2, put_together([], [], WriteSet.from_bytes(entry)), None) is None
    assert moved_keys(database.table("t"), [1, 2, 3], waiter.snapshot) == {1: 3, 3: 1}


def test_a_row_that_a_replicated_snapshot_has_removed_may_have_moved(database):
    lagging = Database(database.dictionary)
    lagging.import_replicated(database.export_replicated())
    store, waiter = lagging.table("t"), lagging.begin(isolation="read committed")
    changed(database, "UPDATE t SET id = 9 WHERE id = 2").commit()
    lagging.import_replicated(database.export_replicated())
    gone = changed_rows(waiter, store, [1, 2], UPDATED, waiter.snapshot)
    assert gone == {2: None}
    with pytest.raises(exdbsql.ConflictError, match="synchronised"):
        follow_moves(waiter, store, [1, 2], gone, UPDATED, waiter.snapshot)
