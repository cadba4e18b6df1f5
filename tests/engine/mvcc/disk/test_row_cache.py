"""The row cache never keeps a row that a commit has replaced."""

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.disk.row_cache import CachedRows


def test_a_read_during_a_write_does_not_restore_the_old_row():
    cache, reads = CachedRows(Disk()), []

    class ReadBeforeEviction(dict):
        def pop(self, key, default):
            reads.append(({key: self[key]}, 1, cache.writes))
            return super().pop(key, default)

    cache.old = ReadBeforeEviction({b"k": (1, (1, "old"))})
    cache.replace({b"k": (1, (1, "new"))}, 1)
    cache.keep(*reads.pop())
    assert cache.young == {b"k": (1, (1, "new"))}
