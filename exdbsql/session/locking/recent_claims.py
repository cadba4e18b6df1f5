"""Remembers which DISTRIBUTED rows optimistic transactions have selected FOR UPDATE and left unchanged.

In other tables, such a row is written again, so a transaction with an older snapshot cannot select it too. An exchange
would take that write for a change. Rows share a fixed number of slots, so a collision can cause a needless conflict.
"""

from collections.abc import Iterable
from typing import Final

from exdbsql.engine.mvcc.versions import Key
from exdbsql.schema.base.locks import new_lock

SLOTS: Final = 65_521


def slots_of(table_id: int, keys: Iterable[Key]) -> set[int]:
    """The slots of a table's rows."""
    return {hash((table_id, key)) % SLOTS for key in keys}


class RecentClaims:
    """For each slot, the version of the database after the last commit that had claimed one of its rows."""

    def __init__(self) -> None:
        self._versions: dict[int, int] = {}
        self._lock = new_lock()

    def add(self, slots: Iterable[int], version: int) -> None:
        """Record a commit, before it releases its locks."""
        with self._lock:
            for slot in slots:
                self._versions[slot] = max(version, self._versions.get(slot, 0))

    def any_after(self, snapshot: int, table_id: int, keys: Iterable[Key]) -> bool:
        """Whether a commit that the snapshot lacks may have claimed one of the rows."""
        return any(self._versions.get(slot, 0) > snapshot for slot in slots_of(table_id, keys))
