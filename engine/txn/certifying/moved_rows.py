"""Tells which row a primary key stands for, so that a waiting statement or a cursor does not take another row for its own.

Stored rows have no identity besides their key. The writes of a commit therefore show a changed key as a deletion and an
insert, and a row that was deleted and inserted again as an update. Two records restore the difference:

1. A commit carries the *origins* of its rows. They affect neither certification nor stored rows.
2. `TableIdentity.moves` keeps these origins, and the keys that commits have deleted, while an older snapshot is open. Row
   versions cannot show a deletion between two rows, because they are thinned.

A row that goes to another partition *departs*. As in PostgreSQL, a statement cannot follow it, and fails with 40001.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping
from itertools import count
from operator import itemgetter
from typing import Final

from exdbsql.engine.mvcc.base.snapshots import SnapshotHolder
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import write_conflict
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.preemption import yielding

Origins = dict[Key, Key | None]
"""For each key that a row has left or entered: the committed key of the row that is there now, or None.

In a transaction, a row that was inserted under a deleted key has a `new_origin`. In a commit, it has None.
In a commit, the key None may have the committed keys of all rows that have departed.
"""

UNRECORDED: Final = None
"""Among the departed keys: the commit has too many origins to carry, so any row that it has changed may have moved."""

_DEPARTED: Final = object()
_FEW_COMMITS: Final = 64
_new_rows: Final = count()


class MovingWrites(dict[Key, Row | None]):
    """The writes of a commit that changes or reuses primary keys in a table."""

    def __init__(self, writes: Mapping[Key, Row | None], origins: Origins) -> None:
        super().__init__(writes)
        self.origins = origins


def new_origin() -> Key:
    """Return an origin that no other row has. It equals no primary key, because it contains NULL."""
    return None, next(_new_rows)


def committed_key(origin: Key | None) -> Key | None:
    """Return the key that an origin names, or None for a `new_origin`."""
    return None if type(origin) is tuple and origin[0] is None else origin


def record_moves(store: StoredTable, version: int, origins: Origins) -> None:
    """Add the moves of a commit to `TableIdentity.moves`, before its rows are applied."""
    targets = {origin: key for key, origin in origins.items() if origin is not None and key is not None}
    departed = dict.fromkeys(origins.get(None) or (), _DEPARTED)
    store.identity.moves.append((version, dict.fromkeys(origins) | departed | targets))


def record_deletions(
    store: StoredTable, version: int, writes: Mapping[Key, Row | None], holders: Mapping[SnapshotHolder, int]
) -> None:
    """Add the deleted keys of a commit to `TableIdentity.moves`, because a later commit may insert them again.

    Call this after the version is published, so that `holders` has all older snapshots. A table without a primary
    key does not reuse its row IDs.
    """
    if store.key_of is None or not (writes.deletions if type(writes) is SpilledWrites else None in writes.values()):
        return
    if next(_needed_floors(holders), None) is None:
        return
    length = len(store.identity.moves)
    if length >= _FEW_COMMITS and length.bit_count() == 1:  # Other snapshots may delay pruning.
        floor = min(_needed_floors(holders), default=version)
        store.identity.moves = [one for one in store.identity.moves if one[0] > floor or _has_targets(one[1])]
    if type(writes) is SpilledWrites:
        store.identity.moves.append((version, writes.deleted_keys()))
    else:
        store.identity.moves.append((version, {key: None for key, row in writes.items() if row is None}))


def _needed_floors(holders: Mapping[SnapshotHolder, int]) -> Iterator[int]:
    """Yield the version after which each holder that may lock a row needs deletions. Its cursors may be older."""
    for holder, floor in dict(holders).items():
        if getattr(holder, "may_wait_for_rows", False):
            yield 0 if getattr(holder, "has_updatable_cursors", False) else min(floor, holder.snapshot)


def _has_targets(moves: object) -> bool:
    return isinstance(moves, dict) and any(target is not None for target in moves.values())


def with_origins(writes: Mapping[Key, Row | None], origins: Origins) -> Mapping[Key, Row | None]:
    """Attach origins to the writes of a commit."""
    if isinstance(writes, SpilledWrites):
        writes.origins = origins
        return writes
    return MovingWrites(writes, origins) if origins else writes


def with_origins_of(model: Mapping[Key, Row | None], writes: Mapping[Key, Row | None]) -> Mapping[Key, Row | None]:
    """Writes that take the place of `model` in a commit, with its origins."""
    return MovingWrites(writes, model.origins) if isinstance(model, MovingWrites) else writes


def moved_keys(
    store: StoredTable, keys: Collection[Key], snapshot: int, *, may_depart: bool = False
) -> dict[Key, Key | None]:
    """The present keys of those rows of a snapshot that have moved. A deleted row has None, even if its key is in use.

    A row that has departed raises ConflictError, or with `may_depart` counts as deleted.
    """
    commits, moved = store.identity.moves, dict[Key, Key | None]()
    if not commits or commits[-1][0] <= snapshot:
        return moved
    origins = {key: key for key in keys}
    for _, targets in yielding(commits[bisect_right(commits, snapshot, key=itemgetter(0)) :]):
        if not isinstance(targets, dict):
            targets = dict.fromkeys(targets(origins))
        if targets.get(UNRECORDED) is _DEPARTED and (changed := store.changed_keys(snapshot, origins)):
            raise write_conflict(store, changed[0], None)
        step = {origins.pop(key): targets[key] for key in origins.keys() & targets.keys()}
        if may_depart:
            step = {origin: None if key is _DEPARTED else key for origin, key in step.items()}
        elif any(key is _DEPARTED for key in step.values()):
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
