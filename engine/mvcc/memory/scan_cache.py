"""Caches the rows and columns of a table as lists for sequential scans.

Scanning a column list is faster than scanning rows. Building it costs one row scan, so it is built on first use.

The lists are shared and must not be modified. Commits record their changes, and the next scan applies them to a copy of
the list (:mod:`.memory.scan_replay`). After many changes the lists are dropped, so they do not retain dead
values.

One atomic C call builds a list (:mod:`exdbsql.engine.mvcc.memory.rows`). The list is valid for all snapshots from
`changed_at` on, provided that this version was published before the call and is unchanged after it. The recorded
changes are then complete, because commits record before they publish.

When a column is read again, its numbers are copied for memory locality (measured: 14 ns per row instead of 28).
NaN is not copied, because it is found
by identity (:mod:`.base.keys`). A numeric column takes 32 bytes per row, and any other list 8. The lists
count towards the memory limit, are cached only if they fit, and are evicted when rows need the space.
"""

from array import array
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from math import isnan
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base import fixed_point
from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.mvcc.base.versions import ROWS, Key, Row
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.memory.scan_replay import NUMBER_BYTES, ScanCache, applied, replayed
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.memory.size_limits import POINTER_BYTES

MOST_CHANGES: Final = 256
"""So many changed rows are noted; with more the lists are made anew."""

_LONG: Final = 2000
"""Shorter lists are made anew sooner than the places of changed rows are found."""

_MOST_DERIVED: Final = 8


# what commits call, under the commit lock and before they publish


def note_change(store: MemoryRows, version: int, key: Key, is_new: bool, row: Row | None) -> None:
    """Record one row change for the scan cache."""
    changes = store._scan_changes
    if len(changes) >= MOST_CHANGES:
        scans = store._scans
        kept = [] if scans is None else [change for change in changes if change[0] > scans.version]
        if scans is None or len(kept) >= MOST_CHANGES:
            forget(store, version, len(changes))
            return
        store._changes_from = scans.version  # First, so that no reader takes the shorter list for complete.
        store._scan_changes = changes = kept
    changes.append((version, key, is_new, row))


def note_changes(store: MemoryRows, version: int, writes: Mapping[Key, Row | None]) -> None:
    """Record upcoming row changes for the scan cache."""
    if len(writes) > MOST_CHANGES:
        forget(store, version, len(writes))
        return
    for key, row in writes.items():
        note_change(store, version, key, key not in store._rows, row)


def forget(store: MemoryRows, version: int, changes: int | None = None) -> None:
    """Drop the lists: what commits up to `version` have changed is not known.

    The derived caches stay while the number of `changes` is small for the table, because they may retain dead rows.
    """
    store._changes_from = version
    former, store._scans = store._scans, None
    if former and former.derived and changes and 4 * (former.unnoted + changes) < len(store._rows):
        scans = ScanCache(-1, None)
        scans.derived, scans.unnoted = former.derived, former.unnoted + changes
        store._scans = scans
    store._scan_changes = []


# what scans call


def derived(store: MemoryRows, key: Hashable, make: Callable[[], Any]) -> Any:
    """The cache that a batch form keeps under `key`. A table keeps only the most recently made ones."""
    scans = store._scans
    if scans is None:
        scans = store._scans = ScanCache(-1, None)
    scans.unnoted = 0
    found = scans.derived.get(key)
    if found is None:
        found = scans.derived.setdefault(key, make())
        for old in list(scans.derived)[:-_MOST_DERIVED]:
            scans.derived.pop(old, None)
    return found


def columns(
    store: MemoryRows, snapshot: int, positions: Sequence[int], writes: Writes | None, room: int | None
) -> list[list[Any]] | None:
    """See `Shortcuts.cached_columns`. Return None after a newer commit or many `writes`."""
    found = None if writes and len(writes) > MOST_CHANGES else _shared(store, snapshot, positions, room)
    if found is None:
        return None
    scans, lists = found
    if not writes:
        return lists
    rows = store._rows
    changes = [(0, key, key not in rows, row) for key, row in writes.items() if row is not None or key in rows]
    if scans.keys is None or store.table.changed_at != scans.version:
        return None
    made = replayed(scans.keys, changes)
    return None if made is None else [applied(values, made[1], at) for at, values in zip(positions, lists, strict=True)]


def integers(
    store: MemoryRows, position: int, values: list[Decimal], scale: int, room: int | None = None
) -> list[int] | None:
    """See `Shortcuts.cached_integers`."""
    scans = store._scans
    kept = None if scans is None else scans.lists.get(position)
    if scans is None or kept is None or kept[1] is not values or len(values) < fixed_point.LEAST_ROWS:
        return None  # a list that nobody else will ask for
    known = scans.fixed.get(position)
    if known is None or known[0] is not values:
        scans.fixed[position] = values, None, False
        return None
    _, made, is_tried = known
    if not is_tried and (room is None or room >= len(values) * fixed_point.BYTES):
        made = fixed_point.as_integers(values, scale)
        if made is not None:
            untrack(made)  # it is long, and stays
        scans.fixed[position] = values, made, True
    return made


def _shared(
    store: MemoryRows, snapshot: int, positions: Sequence[int], room: int | None
) -> tuple[ScanCache, list[list[Any]]] | None:
    changed_at = store.table.changed_at
    if changed_at > snapshot:
        return None
    scans = store._scans
    is_first = scans is None
    if scans is None or scans.version != changed_at:
        former, scans = scans, _replayed(store, scans, changed_at) or ScanCache(changed_at, None)
        if former is not None:
            scans.derived, scans.unnoted = former.derived, former.unnoted
        store._scans = scans
    if scans.keys is None and not is_first:  # a table that is scanned only once needs no keys
        _keep_keys(store, scans, room)
    found = []
    for position in positions:
        kept = scans.lists.get(position)
        if kept is not None and scans.read_once.pop(position, False):
            _copy_numbers(store, position, kept[1])
        if kept is not None and kept[0] == len(scans.steps):
            found.append(kept[1])
            continue
        if kept is not None:
            made = applied(kept[1], scans.steps[kept[0] :], position)
        else:
            try:
                rows = store._rows.values()
                made = list(rows if position == ROWS else map(itemgetter(position), rows))
            except RuntimeError:  # a commit came between the making of the iterator and the first row
                return None
            if store.table.changed_at != changed_at:
                return None
            scans.read_once[position] = position != ROWS
            if room is not None:
                room -= len(made) * (POINTER_BYTES if position == ROWS else NUMBER_BYTES)
        untrack(made)  # it may be long, and stay
        if room is None or room >= 0:
            scans.lists[position] = len(scans.steps), made
        found.append(made)
    return scans, found


def _keep_keys(store: MemoryRows, scans: ScanCache, room: int | None) -> None:
    """Record the keys of a long table, so that later changes can be applied to its lists."""
    if len(store._rows) >= _LONG and (room is None or room >= len(store._rows) * POINTER_BYTES):
        keys = list(store._rows)
        if store.table.changed_at == scans.version:
            untrack(keys)
            scans.keys = keys


def _replayed(store: MemoryRows, scans: ScanCache | None, changed_at: int) -> ScanCache | None:
    changes = list(store._scan_changes)  # Read before `_changes_from`, which tells whether the list is complete.
    if scans is None or scans.keys is None or not store._changes_from <= scans.version <= changed_at:
        return None
    found = replayed(scans.keys, [change for change in changes if scans.version < change[0] <= changed_at])
    if found is None:
        return None
    keys, steps = found
    if len(scans.steps) + len(steps) > MOST_CHANGES:  # what nobody has asked for since long goes
        made = ScanCache(changed_at, keys, steps)
        made.lists = {
            at: (0, values) for at, (done, values) in copy_of(scans.lists).items() if done == len(scans.steps)
        }
    else:
        made = ScanCache(changed_at, keys, scans.steps + steps)
        made.lists = copy_of(scans.lists)
    made.read_once = copy_of(scans.read_once)
    return made


def _copy_numbers(store: MemoryRows, position: int, values: list[Any]) -> None:
    """Replace the numbers of a shared list by equal ones, in one step that other readers cannot observe."""
    kind = store.table.definition.columns[position].type
    with suppress(TypeError):  # a NULL
        if kind.is_integer:
            values[:] = array("q", values).tolist()
        elif kind.is_float and not isnan(sum(values)):  # One NaN makes the sum NaN.
            values[:] = array("d", values).tolist()
