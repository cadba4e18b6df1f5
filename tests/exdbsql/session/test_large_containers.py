"""The collector does not visit a large cache of rows, and no single call frees it. Either would stop all threads."""

import gc
from contextlib import closing
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.cluster.locks.overlap import OverlappingKeys
from exdbsql.engine.mvcc.disk import row_cache
from exdbsql.engine.placement import settings
from exdbsql.schema.memory import lazy_free

ROWS = 5000


@pytest.fixture
def con(tmp_path, monkeypatch):
    monkeypatch.setattr(lazy_free, "LARGE", 100)
    with closing(exdbsql.connect(tmp_path / "db")) as made:
        made.autocommit = True
        made.execute("CREATE TYPE mood AS ENUM ('a')")
        made.execute("CREATE TABLE t (id int PRIMARY KEY, n int, m mood) WITH (storage = disk)")
        made.execute(f"INSERT INTO t SELECT i, 0, 'a' FROM generate_series(1, {ROWS}) AS i")
        yield made


def test_added_keys_reach_the_index_of_overlapping_keys():
    keys = OverlappingKeys(["="], [(1,), (2,)])
    assert keys.isdisjoint([(3,)])
    keys.update({(3,)})
    assert not keys.isdisjoint([(3,)])


def test_the_number_of_row_locks_is_bounded_without_a_memory_limit(monkeypatch, tmp_path):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert con.session.coordination._most_keys == 500_000


@pytest.mark.rocksdb
def test_a_large_commit_frees_the_cached_rows_gradually(con, monkeypatch):
    con.execute("SELECT * FROM t WHERE id = 1").fetchall()
    cache = con.session.coordination.database.engine.table("t").storage._contents.cache
    cached = cache.young
    monkeypatch.setattr(row_cache, "free_lazily", disposed := Mock())
    con.execute(f"INSERT INTO t SELECT i, 0, 'a' FROM generate_series({ROWS + 1}, {5 * ROWS}) AS i")
    assert cached and not cache.young and any(call.args[0] is cached for call in disposed.call_args_list)


@pytest.mark.parametrize(("large", "is_tracked"), [(0, False), (1, True)])
def test_only_a_large_cache_untracks_its_rows(monkeypatch, large, is_tracked):
    monkeypatch.setattr(row_cache, "LARGE", large)
    rows = [(key, []) for key in range(row_cache.BULK)]
    row_cache.CachedRows(Mock(memory_bytes=1 << 20)).keep({bytes(row[0]): (row[0], row) for row in rows}, 0, 0)
    assert set(map(gc.is_tracked, rows)) == {is_tracked}
