"""Finds the rows that an eviction must keep because something depends on them. All calls need the commit lock."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.pieces import piece_rows
from exdbsql.engine.txn.foreign_keys import Reference, Value
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.shipment import ScratchMap
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState


def without_pending_use(database: "EngineState", store: StoredTable, rows: dict[Key, Row]) -> dict[Key, Row]:
    """Return the rows that no open transaction, prepared commit or exchange has changed or referenced.

    Only its own thread may read a transaction's spilled writes, so those count as using every row.
    """
    for writes in _open_writes(database, store):
        rows = {key: row for key, row in rows.items() if isinstance(writes, dict) and key not in writes}
    for reference in database.links.incoming.get(store, ()) if rows else ():
        for writes in _open_writes(database, reference.child):
            if not isinstance(writes, dict):
                return {}
            values = set(map(reference.child_value, filter(None, list(writes.values()))))
            rows = {key: row for key, row in rows.items() if _referenced(reference, row) not in values}
    taken, relied_on = store.reserved.key_taken, store.reserved.is_relied_on
    return {key: row for key, row in rows.items() if not (taken(key, None) or relied_on(key, None))}


def _referenced(reference: Reference, row: Row) -> Value:
    return reference.normalized(reference.parent_value(row))


def _open_writes(database: "EngineState", store: StoredTable) -> list[Writes]:
    overlays = (one.by_table.get(store) for one in list(database.snapshots.holders) if isinstance(one, Transaction))
    return [overlay.writes for overlay in overlays if overlay is not None]


class ReferenceCounts:
    """Counts the committed rows that reference each row of one table. Concurrent commits only raise a count.

    A search for each piece would be unbounded without an index, or for a row with many children.
    """

    def __init__(self, database: "EngineState", references: Sequence[Reference]) -> None:
        self._database = database
        self._counts: list[tuple[Reference, ScratchMap]] = [
            (one, SpilledMap(database.disk) if one.parent.is_on_disk else {}) for one in references
        ]
        self._reader = database.begin(read_only=True)

    def count(self) -> Steps[None]:
        """Read the referencing tables."""
        for reference, counts in self._counts:
            for _, rows in reference.child.export(self._reader.snapshot, piece_rows()):
                _add(reference, counts, rows, 1)
                yield len(rows)

    def catch_up(self) -> None:
        """Add the rows that have been committed since the last call."""
        for reference, counts in self._counts:
            changed = reference.child.changed_keys(self._reader.snapshot)
            _add(reference, counts, filter(None, map(reference.child.newest, changed)), 1)
        self._reader.end()
        self._reader = self._database.begin(read_only=True)

    def release_unreferenced(self, rows: dict[Key, Row]) -> dict[Key, Row]:
        """Return the rows that can go, and stop counting their references to other rows of their table."""
        if not self._counts:
            return rows
        gone: dict[Key, Row] = {}
        inner = [(one, counts) for one, counts in self._counts if one.child is one.parent]
        for key, row in [*reversed(rows.items()), *rows.items()] if inner else rows.items():  # a chain runs either way
            if key not in gone and not any(counts.get(_referenced(one, row), 0) for one, counts in self._counts):
                gone[key] = row
                for one, counts in inner:
                    _add(one, counts, (row,), -1)
        return gone

    def close(self) -> None:
        """Release the snapshot."""
        self._reader.end()


def _add(reference: Reference, counts: ScratchMap, rows: Iterable[Row], sign: int) -> None:
    if reference.child is reference.parent:
        rows = (row for row in rows if reference.child_value(row) != reference.parent_value(row))
    found = Counter(value for value in map(reference.child_value, rows) if not reference.is_null(value))
    counts.update([(value, counts.get(value, 0) + sign * more) for value, more in found.items()])
