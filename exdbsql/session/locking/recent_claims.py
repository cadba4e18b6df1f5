"""Remembers which DISTRIBUTED rows optimistic transactions have selected FOR UPDATE and left unchanged.

In other tables, such a row is written again, so a transaction with an older snapshot cannot select it too. An exchange
would take that write for a change. A claim is remembered only while an older snapshot is open.
"""

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.locks import new_lock

MOST_ROWS: Final = 50_000

Claim = tuple[int, Key]
"""The ID of a table and the key of a row."""


class RecentClaims:
    """For each row, the version of the database after the last commit that had claimed it. The oldest comes first."""

    def __init__(self) -> None:
        self._versions: OrderedDict[Claim, int] = OrderedDict()
        self._forgotten_at = 0
        self._lock = new_lock()

    def add(self, engine: Engine, claims: Iterable[Claim]) -> None:
        """Record a commit, before it releases its locks."""
        with self._lock:
            versions, newest, floor = self._versions, engine.head[0], engine.snapshots.oldest_floor()
            for claim in claims:
                versions[claim] = newest
                versions.move_to_end(claim)
            while versions and (floor is None or len(versions) > MOST_ROWS or next(iter(versions.values())) <= floor):
                _, self._forgotten_at = versions.popitem(last=False)

    def after(self, snapshot: int, store: StoredTable, keys: Iterable[Key]) -> list[Key]:
        """The rows that were claimed by a commit that the snapshot lacks. Raises ConflictError if unknown."""
        with self._lock:
            if snapshot < self._forgotten_at:
                raise ConflictError(
                    f"more than {MOST_ROWS} DISTRIBUTED rows were selected FOR UPDATE after this transaction's snapshot",
                    hint="Run the transaction again, or use SET row_locks = wait.",
                    table=store.name,
                )
            return [key for key in keys if self._versions.get((store.definition.id, key), 0) > snapshot]
