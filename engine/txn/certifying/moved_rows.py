"""Connects the old and the new primary key of an updated row, so that a statement can follow it after a lock wait.

The rows of a commit show such an update only as a deletion and an insert. The commit therefore carries the *origins* of
its rows, and the table keeps them while an older snapshot is open. They affect neither certification nor stored rows.

A row that goes to another partition *departs*. As in PostgreSQL, a statement cannot follow it, and fails with 40001.
"""

from bisect import bisect_right
from collections.abc import Collection, Mapping
from operator import itemgetter
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import write_conflict
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.preemption import yielding

Origins = dict[Key, Key | None]
"""For each key that a row has left or entered: the committed key of the row that is there now, or None.

In a commit, the key None may have the committed keys of all rows that have departed.
"""

UNRECORDED: Final = None
"""Among the departed keys: the commit has too many origins to carry, so any row that it has changed may have moved."""

_DEPARTED: Final = object()


class MovingWrites(dict[Key, Row | None]):
    """The writes of a commit that changes primary keys in a table."""

    def __init__(self, writes: Mapping[Key, Row | None], origins: Origins) -> None:
        super().__init__(writes)
        self.origins = origins


def record_moves(store: StoredTable, version: int, origins: Origins) -> None:
    """Add the moves of a commit to `store.identity.moves`, before its rows are applied."""
    targets = {origin: key for key, origin in origins.items() if origin is not None and key is not None}
    departed = dict.fromkeys(origins.get(None) or (), _DEPARTED)
    store.identity.moves.append((version, dict.fromkeys(origins) | departed | targets))


def with_origins_of(model: Mapping[Key, Row | None], writes: Mapping[Key, Row | None]) -> Mapping[Key, Row | None]:
    """Writes that take the place of `model` in a commit, with its origins."""
    return MovingWrites(writes, model.origins) if isinstance(model, MovingWrites) else writes


def moved_keys(store: StoredTable, keys: Collection[Key], snapshot: int) -> dict[Key, Key | None]:
    """The present keys of those rows of a snapshot that have moved. A row that another has replaced has None."""
    commits, moved = store.identity.moves, dict[Key, Key | None]()
    origins = {key: key for key in keys}
    for _, targets in yielding(commits[bisect_right(commits, snapshot, key=itemgetter(0)) :]):
        if targets.get(UNRECORDED) is _DEPARTED and (changed := store.changed_keys(snapshot, origins)):
            raise write_conflict(store, changed[0], None)
        step = {origins.pop(key): targets[key] for key in origins.keys() & targets.keys()}
        if any(key is _DEPARTED for key in step.values()):
            raise ConflictError(
                "tuple to be locked was already moved to another partition due to concurrent update",
                hint="Run the transaction again.",
                table=store.name,
            )
        origins.update({key: origin for origin, key in step.items() if key is not None})
        moved |= step
    return {key: moved[key] for key in keys if key in moved}


def with_guessed_origins(store: StoredTable, writes: Mapping[Key, Row | None]) -> Mapping[Key, Row | None]:
    """An entry below feature level 3 has no origins. Its deleted and its new rows are paired in their order."""
    if store.key_of is None or isinstance(writes, MovingWrites) or all(writes.values()):
        return writes
    deleted = (key for key, row in writes.items() if row is None and store.newest(key) is not None)
    new = (key for key, row in writes.items() if row is not None and store.newest(key) is None)
    return MovingWrites(writes, origins) if (origins := dict(zip(new, deleted, strict=False))) else writes
