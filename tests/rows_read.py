"""Counts the rows that statements read through the storage interface.

Example:

    @pytest.fixture(scope="module")
    def sizes():
        with two_sizes("CREATE TABLE t AS SELECT generate_series(1, {ROWS}) AS id; CREATE INDEX ON t (id)") as sizes:
            yield sizes

    def test_lookup(sizes):
        assert sizes.flat("SELECT id FROM t WHERE id = 7") == [(7,)]
"""

from contextlib import ExitStack, closing, contextmanager

import pytest

import exdbsql
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.shortcuts import Shortcuts
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.lexer.statements import split_statements

LISTS = ["get_many", "rows_at", "lookup", "search", "scan_short", "read_short", "read_group", "seek_short", "list_keys"]
SIZE_OF_RESULT = {
    **dict.fromkeys(LISTS, lambda rows: len(rows or ())),
    "get": lambda row: 1,
    "read_range": lambda found: len(found[0]),
}


class Counter:
    """`rows` counts the results of the outermost calls into the stores."""

    def __init__(self):
        self.rows = self._depth = 0

    def call(self, method, size_of):
        def counted(*args, **options):
            self._depth += 1
            try:
                result = method(*args, **options)
            finally:
                self._depth -= 1
            if not self._depth:
                self.rows += size_of(result)
            return result

        return counted

    def each(self, rows):
        for row in rows:
            self.rows += 1
            yield row


def _count_methods(patch, counter, kind):
    scan, seek = kind.scan, counter.call(kind.seek, lambda rows: 0)

    def counted_scan(store, snapshot, select, *args):
        return scan(store, snapshot, lambda rows: select(list(counter.each(rows))), *args)

    def counted_seek(*args):
        rows = seek(*args)
        return list(counter.each(rows)) if isinstance(rows, list | tuple) else counter.each(rows)

    for name, size_of in SIZE_OF_RESULT.items():
        patch.setattr(kind, name, counter.call(getattr(kind, name), size_of))
    patch.setattr(kind, "scan", counted_scan)
    patch.setattr(kind, "seek", counted_seek)
    patch.setattr(kind, "read_columns", Shortcuts.read_columns)  # It would bypass the counted calls.


@contextmanager
def counting():
    """Yield a `Counter` for the statements that are planned and run in the block."""
    counter, newest = Counter(), StoredTable.newest

    def counted_newest(store):
        return counter.call(newest.__get__(store), SIZE_OF_RESULT["get"])

    with pytest.MonkeyPatch.context() as patch:
        for kind in (DiskStore, MemoryStore):
            _count_methods(patch, counter, kind)
        for name in ("cached_columns", "has_cached_rows"):  # These would bypass the counted calls.
            patch.setattr(MemoryStore, name, getattr(Shortcuts, name))
        patch.setattr(StoredTable, "newest", property(counted_newest, newest.__set__))
        yield counter


def measure(counter, con, sql, parameters=()):
    """Return the rows read and the result. A first run does the planning, and both runs are rolled back."""
    for _ in range(2):
        counter.rows = 0
        try:
            cursor = con.execute(sql, parameters)
            result = cursor.fetchall() if cursor.description else cursor.rowcount
        finally:
            con.rollback()
    return counter.rows, result


class TwoSizes:
    """Connections to a small and a large database with one schema."""

    def __init__(self, counter, small, large):
        self.counter, self.small, self.large = counter, small, large

    def flat(self, sql, parameters=()):
        """Assert that the rows read do not grow with the tables. Return the result of the large database."""
        few, _ = measure(self.counter, self.small, sql, parameters)
        many, result = measure(self.counter, self.large, sql, parameters)
        assert many <= 1.5 * few + 50, f"read {few} rows of the small tables and {many} of the large ones"
        return result


@contextmanager
def two_sizes(script, sizes=(1000, 4000)):
    """Yield `TwoSizes` for a script in which {ROWS} stands for the size."""
    with counting() as counter, ExitStack() as stack:
        connections = [stack.enter_context(closing(exdbsql.connect())) for _ in sizes]
        for con, rows in zip(connections, sizes, strict=True):
            for statement in split_statements(script.replace("{ROWS}", str(rows))):
                con.execute(statement.text)
            con.commit()
        yield TwoSizes(counter, *connections)
