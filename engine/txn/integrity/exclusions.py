"""Searches for the rows that violate an EXCLUDE constraint. :mod:`.constraints` calls them at each check of R1.

A statement finds committed rows through the newest index entries. It therefore misses a row of its snapshot that has
since been deleted or moved. That is harmless, because the commit is checked against the newest rows of a changed table.
"""

from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.values.spans import ConflictSet

Clash = tuple[Any, Any]
"""The index value of a written row, and that of another row which conflicts with it."""

_MANY: Final = 8
"""The rows of a larger statement are compared with each other first."""


def had_value(index: Index, key: Key, value: Any) -> bool:
    """Whether a committed row has this value in an index that `may_have_conflicts`. An update may keep that value."""
    if not index.may_have_conflicts or index.is_null(value) or index.store.newest(key) is None:
        return False
    return key in index.store.lookup(index, (value,))


def seen_conflict(
    index: ExclusionIndex, overlay: Overlay | None, value: Any, key: Key | None, snapshot: int
) -> tuple[Any, Key] | None:
    """Return the value and key of a visible row, other than that of `key`, which conflicts with `value`."""
    if overlay is None:
        return _committed_conflict(index, {}, value, key, snapshot)
    for found in overlay.own_conflicts(index, value):
        if found[1] != key:
            return found
    return _committed_conflict(index, overlay.writes, value, key, snapshot)


def _committed_conflict(
    index: ExclusionIndex, writes: Mapping[Key, Row | None], value: Any, key: Key | None, snapshot: int
) -> tuple[Any, Key] | None:
    store = index.store
    for other_value, other in index.conflicting(value):
        if other == key or other in writes:
            continue
        if not store.changed_since(other, snapshot):
            return other_value, other
        row = store.get(other, snapshot)
        if row is not None and index.conflict(value, former := index.value_of(row)):
            return former, other
    return None


def statement_clash(index: ExclusionIndex, overlay: Overlay, written: Mapping[Key, Any], snapshot: int) -> Clash | None:
    """Compare the values that a statement has written, by key, with all rows that the transaction sees."""
    kept = {key: value for key, value in written.items() if value is not OUTSIDE and had_value(index, key, value)}
    for value in kept.values():
        for other_value, other in overlay.own_conflicts(index, value):
            if not had_value(index, other, other_value):
                return other_value, value
    written = {key: value for key, value in written.items() if key not in kept}
    is_alone = len(written) == len(overlay.writes)
    if (is_alone or len(written) > _MANY) and (clash := mutual_clash(index, written.values())) is not None:
        return clash
    for key, value in written.items():
        if is_alone:
            found = _committed_conflict(index, overlay.writes, value, key, snapshot)
        else:
            found = seen_conflict(index, overlay, value, key, snapshot)
        if found is not None:
            return value, found[0]
    return None


def newest_clash(index: ExclusionIndex, writes: Mapping[Key, Row | None]) -> Clash | None:
    """Compare written rows with each other and with the newest rows. The caller holds the commit lock."""
    values, kept = [], set()
    for key, row in writes.items():
        if row is not None:
            value, old = index.verify(row), index.store.newest(key)
            if old is not None and index.value_of(old) == value:
                kept.add(key)
            else:
                values.append(value)
    for value in values:
        for other_value, other in index.conflicting(value):
            if other not in writes or other in kept:
                return value, other_value
    return mutual_clash(index, values) if len(values) > 1 else None


def spilled_clash(index: ExclusionIndex, writes: SpilledWrites, part: Mapping[Key, Row | None]) -> Clash | None:
    """Like `newest_clash` for some or all of the writes, without memory for each row."""
    for key, row in part.items():
        give_way()
        if row is None:
            continue
        value = index.verify(row)
        committed = (other_value for other_value, other in index.conflicting(value) if other not in writes)
        own = (other_value for other_value, other in writes.conflicting(index, value) if other != key)
        if (found := next(chain(committed, own), OUTSIDE)) is not OUTSIDE:
            old = index.store.newest(key)
            if old is None or index.value_of(old) != value:
                return value, found
    return None


def mutual_clash(index: ExclusionIndex, values: Iterable[Any]) -> Clash | None:
    """Compare the values of different rows with each other."""
    earlier, distinct = ConflictSet(index.comparison), set()
    for value in values:
        if value in distinct:
            if index.conflict(value, value):
                return value, value
        elif value is not OUTSIDE:
            distinct.add(value)
            if found := earlier.add_if_free(value):
                return value, found[0]
    return None


def reserved_conflict(index: ExclusionIndex, values: Iterable[Any], holder: object) -> Any:
    """Return a value that another prepared commit has reserved and that conflicts with one of `values`, or OUTSIDE."""
    reserved = ConflictSet(index.comparison)
    for (name, value), other in index.store.reserved.values.items():
        if name == index.name and other is not holder:
            reserved.add(value)
    found = (other for value in values if value is not OUTSIDE for other in reserved.conflicting(value))
    return next(found, OUTSIDE)
