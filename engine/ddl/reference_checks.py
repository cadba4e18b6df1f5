"""Checks the foreign keys of the rows that a commit with DDL leaves alone.

The table that replaces an altered one lacks the rows that the commit overwrites, so the check of a write set cannot tell
which referenced values are lost. A scan of the children decides. `_leaves_no_orphan` shows when it would find nothing.
It must never change an outcome, because an earlier release may have applied the same entry with a scan (R2).
"""

from collections.abc import Callable, Iterator

from exdbsql.engine.ddl.definitions import SchemaChange
from exdbsql.engine.ddl.referenced_partitions import shrunk_references
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import (
    Written,
    is_prevalidated,
    orphaned_values,
    removal_of,
    validate_rows,
    violation_except,
)
from exdbsql.engine.txn.integrity.foreign_keys import Reference, Waivers
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.changes.relabelling import former_keys


def check_references(
    database: EngineState,
    schema_change: SchemaChange,
    resolved: ResolvedDdl,
    written: Written,
    has_changed: Callable[[int], bool],
    waivers: Waivers,
) -> None:
    """Repeat the origin's checks of foreign keys whose tables have changed since its snapshot.

    Args:
        database: before the schema change.
        schema_change: made from `resolved`.
        resolved: the DDL.
        written: the rows that the same commit changes, by final table id.
        has_changed: whether another commit has changed the table with an id since the snapshot.
        waivers: the values that the commit does not check.

    Raises:
        IntegrityError: 23503.
        ConflictError: the key is NOT VALID, so its new orphans cannot be told from the old ones.
    """
    relied_on = [
        (one, change.table_id)
        for change in resolved.tables
        for one in _relied_on(database, schema_change, resolved, change, written, has_changed)
    ]
    relied_on += [(one, 0) for one, _, _ in shrunk_references(database.links, schema_change.links)]
    for reference, table_id in relied_on:
        child, parent = reference.child.definition.id, reference.parent.definition.id
        is_unchecked = reference.key.deferrable and parent == table_id and parent in written
        if not reference.key.is_valid and has_changed(child):
            raise constraints.changed_source_conflict(reference.child.name)
        tables = child, *(store.definition.id for store in reference.parent_stores)
        is_outdated = reference.key.is_valid and (is_unchecked or any(map(has_changed, tables)))
        if is_outdated and validate_rows(reference, written) is not None:
            tolerated = {*waivers.get(reference.name, ()), *_former_orphans(database, reference)}
            if (violation := violation_except(reference, written, tolerated)) is not None:
                raise violation


def _former_orphans(database: EngineState, reference: Reference) -> Iterator[object]:
    """The values that earlier waivers have left without a parent, if the commit does not add or validate the key."""
    child = database.tables_by_id.get(reference.child.definition.id)
    for former in () if child is None else database.links.outgoing.get(child, ()):
        if former.key == reference.key:
            yield from orphaned_values(former, former.child.rows_at())


def _relied_on(
    database: EngineState,
    schema_change: SchemaChange,
    resolved: ResolvedDdl,
    change: TableChange,
    written: Written,
    has_changed: Callable[[int], bool],
) -> Iterator[Reference]:
    """The new foreign keys of a table, and those to it if it loses values that the write set does not show."""
    old, store = database.tables_by_id[change.table_id], schema_change.stores[change.table_id]
    if change.has_new_references:
        yield from (one for one in schema_change.links.outgoing.get(store, ()) if one.key.is_valid)
    mapping, writes = change.mapping, written.get(change.table_id, {})
    for one in schema_change.links.incoming.get(store, ()):
        if not (one.key.deferrable or any(has_changed(t.definition.id) for t in (one.child, *one.parent_stores))):
            continue
        if is_prevalidated(_scan_of(one), writes):
            continue
        if change.is_emptied or (
            mapping is not None and any(mapping.sources[at].is_computed for at in one.parent_positions)
        ):
            yield one
        elif mapping is not None:
            replaced = _replaced_parents(database, resolved, change, one, written)
            if replaced is None:
                if any(old.newest(key) is not None for key in former_keys(old.definition, store.definition, writes)):
                    yield one
            elif not _leaves_no_orphan(replaced):
                yield one


def may_remove_parents(reference: Reference, writes: Writes) -> bool:
    """Whether writes to a referenced table can remove a value. Only a deletion removes one of the primary key."""
    if not {*reference.parent_positions} <= {*reference.parent.definition.key_positions}:
        return True
    return bool(writes.deletions) if type(writes) is SpilledWrites else None in writes.values()


def _leaves_no_orphan(removal: Removal) -> bool:
    reference, children = removal.reference, removal.children
    if not may_remove_parents(reference, removal.parents) or is_prevalidated(
        removal.subject, removal.parents, children
    ):
        return True
    return all(
        removal.has_index and all(key in children for _, key in reference.newest_children(lost))
        for lost in filter(None, map(removal.lost, batches_of(removal.parents)))
    )


def _replaced_parents(
    database: EngineState, resolved: ResolvedDdl, change: TableChange, reference: Reference, written: Written
) -> Removal | None:
    """Return None unless the DDL keeps a valid foreign key, and copies its values and the keys of the referenced table."""
    key, child_id = reference.key, reference.child.definition.id
    old, child = database.tables_by_id[change.table_id], database.tables_by_id.get(child_id)
    if change.mapping is None or change.has_new_keys or child is None or not key.is_valid:
        return None
    of_child = next((one for one in resolved.tables if one.table_id == child_id), TableChange(child_id))
    for former in database.links.incoming.get(old, ()):
        if (
            (former.key, former.child) == (key, child)
            and former.parent_positions == _copied_from(change, reference.parent_positions)
            and None not in _copied_from(change, reference.parent.definition.key_positions)
        ):
            subject, parents = ("replaced", *removal_of(reference)), written.get(change.table_id, {})
            is_plain = (
                not (of_child.has_new_references or of_child.has_new_keys)
                and former.child_positions == _copied_from(of_child, reference.child_positions)
                and not (key.match_full and reference.width > 1)  # The scan also rejects a value that is partly NULL.
                and reference.cast is None
                and reference.tree is None
            )
            return Removal(subject, reference, former, parents, written.get(child_id, {}), needs_scan=not is_plain)
    return None


def _copied_from(change: TableChange, positions: tuple[int, ...]) -> tuple[int | None, ...]:
    """The former positions of some columns. Equal names prove nothing, because DDL can swap them."""
    if change.mapping is None:
        return positions
    return tuple(one.position if one.is_plain else None for one in map(change.mapping.sources.__getitem__, positions))


def hidden_removals(
    database: EngineState, schema_change: SchemaChange, resolved: ResolvedDdl, written: Written
) -> Iterator[Removal]:
    """Yield the removals from altered tables. Their prevalidations keep `check_references` short."""
    for change in resolved.tables:
        if (writes := written.get(change.table_id)) and change.table_id in database.tables_by_id and not change.is_kept:
            for one in schema_change.links.incoming.get(schema_change.stores[change.table_id], ()):
                replaced = _replaced_parents(database, resolved, change, one, written)
                if replaced is not None and not may_remove_parents(one, writes):
                    continue
                if replaced is not None and not replaced.needs_scan:
                    yield replaced
                elif one.key.is_valid:
                    yield Removal(_scan_of(one), one, one, writes, {}, needs_scan=True)


def _scan_of(reference: Reference) -> tuple[object, ...]:
    return "scan", *removal_of(reference)
