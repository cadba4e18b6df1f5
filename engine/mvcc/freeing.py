"""Frees the rows and index entries of a table that DDL has dropped or replaced.

A table is part of reference cycles, and so are the plans that name it. It therefore gets an empty store and empty
indexes. No container is changed, because a successor may have inherited it. The same happens to the uncommitted
tables that DDL has derived from it, which refer to its store and can no longer be installed.

The table's transactions must have ended. The planner and a query's short form need none, and may still come. They find
a table that has changed after every snapshot, and start over. A read of a snapshot fails instead of finding no rows.
The newest rows, `count` and `touched` are empty without an error.
"""

from collections.abc import Collection, Sequence
from typing import Any, NoReturn

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.identity import TableIdentity
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import AFTER_ALL, NEWEST
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError


class _FreedStore(MemoryStore):
    def _refuse(self, *arguments: Any, **options: Any) -> NoReturn:
        raise ConflictError("another transaction has dropped or altered a table of the statement", hint="Run it again.")

    get = rows_at = scan = export = seek = read_range = changed_since = changed_keys = _refuse

    def get_many(self, keys: Collection[Key], snapshot: int = NEWEST) -> list[Any]:
        return [None] * len(keys) if snapshot == NEWEST else self._refuse()

    def search(self, branches: Sequence[Any], snapshot: int, overlay: Any, most: int) -> None:
        return None  # The caller scans instead.

    def lookup(self, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
        return [] if snapshot == NEWEST else self._refuse()


def free_table(table: StoredTable) -> None:
    """Empty a dropped table, unless a build or a move still follows it. The caller holds the commit lock."""
    assert table.is_obsolete
    if table._journals:
        return
    table.changed_at = AFTER_ALL
    _empty(table)
    for reference in () if table.definition.is_temporary else table._derived.copy():  # A session keeps private tables.
        if (derived := reference()) is not None and (derived.inheritance is not None or not derived.is_committed):
            _empty(derived)


def _empty(table: StoredTable) -> None:
    table.arm_lazy_frees()
    table.use(_FreedStore(table))
    table.drop_index_entries()
    table.inheritance, table.touched = None, {}
    if table.identity.current is table:
        table.identity = TableIdentity(table)
