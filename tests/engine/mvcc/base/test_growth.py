"""The dicts of a large table grow in different commits."""

from sys import getsizeof

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.base import growth
from exdbsql.engine.mvcc.memory import store as memory_store
from tests.row_writes import writing


def test_rows_and_indexes_grow_in_different_commits(monkeypatch):
    for module in (growth, memory_store):
        monkeypatch.setattr(module, "LARGE_KEYS", 1024)
    database = Database(exdbsql.load_dictionary("CREATE TABLE t (id int PRIMARY KEY, a int UNIQUE, b text UNIQUE)"))
    store = database.table("t")
    dicts = [store.storage._rows, *(index._buckets for index in store.indexes.values())]
    grown_at = []
    for number in range(1400):
        before = list(map(getsizeof, dicts))
        transaction = database.begin()
        writing(transaction).insert(store, (number, number, str(number)))
        transaction.commit()
        if number > 1024:
            grown_at += [number for one, size in zip(dicts, before, strict=True) if getsizeof(one) > size]
    assert len(grown_at) == len(set(grown_at)) == 3
    assert list(map(len, dicts)) == [1400] * 3
    store.check()
