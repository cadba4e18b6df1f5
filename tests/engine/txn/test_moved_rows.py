"""A table remembers the new primary keys of its rows for older snapshots."""

import pytest

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.row_locks import changed_rows, follow_moves
from exdbsql.engine.upgrade.early_commits import put_together
from exdbsql.schema.isolation.lock_modes import UPDATED
from exdbsql.schema.types import codec


def changed(database, text):
    transaction, bound = database.begin(), Planner(database).prepare(text)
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
