"""The search for rows whose primary keys have changed does a bounded amount of work."""

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.txn import moved_rows


def test_many_moved_rows_are_found_without_testing_all_pairs(monkeypatch):
    monkeypatch.setattr(moved_rows, "_MOST_TESTS", 50)
    database = Database(exdbsql.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY, n integer)"))
    store, keys, tested = database.table("t"), range(200), []

    def commit(rows):
        writer = database.begin()
        writer.write(store, rows)
        writer.commit()

    commit({key: (key, key) for key in keys})
    waiter = database.begin()
    commit(dict.fromkeys(keys) | {key + 1000: (key + 1000, key) for key in keys})
    moved = moved_rows.MovedRows(waiter, store, waiter.snapshot, lambda key: False)
    for key in reversed(keys):
        found = moved.take(key, lambda _, row, key=key: tested.append(row) or row[1] == key)
        assert found == (key + 1000, (key + 1000, key))
    assert len(tested) <= 50 + 2 * len(keys)
