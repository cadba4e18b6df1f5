"""Checks the foreign keys of the rows that a commit with DDL leaves alone.

The table that replaces an altered one lacks the rows that the commit overwrites, so the check of a write set cannot tell
which referenced values are lost. A scan of the children decides. `_ReplacedParents` shows when it would find nothing.
It must never change an outcome, because nodes of earlier releases scan (R2).
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from exdbsql.engine.ddl.definitions import SchemaChange, SchemaOwner
from exdbsql.engine.ddl.referenced_partitions import shrunk_references
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_checks import Written, orphaned_values, subject_of, validate_rows, violation_except
from exdbsql.engine.txn.foreign_keys import Reference, Value, Waivers
from exdbsql.engine.txn.large.early_checks import Check
from exdbsql.engine.txn.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.schema.changes.relabelling import former_keys


def check_references(
    database: SchemaOwner,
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


def _former_orphans(database: SchemaOwner, reference: Reference) -> Iterator[object]:
    """The values that earlier waivers have left without a parent, if the commit does not add or validate the key."""
    child = database.tables_by_id.get(reference.child.definition.id)
    for former in () if child is None else database.links.outgoing.get(child, ()):
        if former.key == reference.key:
            yield from orphaned_values(former, former.child.rows_at())


def _relied_on(
    database: SchemaOwner,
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
        if change.is_emptied or (
            mapping is not None and any(mapping.sources[at].is_computed for at in one.parent_positions)
        ):
            yield one
        elif mapping is not None:
            replaced = _replaced_parents(database, resolved, change, one, written)
            if replaced is None:
                if any(old.newest(key) is not None for key in former_keys(old.definition, store.definition, writes)):
                    yield one
            elif not replaced.leave_no_orphan(writes):
                yield one


def may_remove_parents(reference: Reference, writes: Writes) -> bool:
    """Whether writes to a referenced table can remove a value. Only a deletion removes one of the primary key."""
    if not {*reference.parent_positions} <= {*reference.parent.definition.key_positions}:
        return True
    return bool(writes.deletions) if type(writes) is SpilledWrites else None in writes.values()


class _ReplacedParents(NamedTuple):
    """The rows of `old` that a commit overwrites, for a valid foreign key that its DDL keeps.

    Attributes:
        convert: gives such a row the new columns.
        children: the commit's writes to the referencing table, or None if only a scan can find its orphans.
    """

    reference: Reference
    old: StoredTable
    convert: Callable[[Row], Row]
    children: Writes | None

    @property
    def subject(self) -> tuple[object, ...]:
        return "replaced", self.reference.parent.name, *subject_of(self.reference)

    def leave_no_orphan(self, writes: Writes) -> bool:
        if not may_remove_parents(self.reference, writes):
            return True
        is_proven = type(writes) is SpilledWrites and writes.is_proven(self.subject)
        return is_proven or all(self._are_unused(self._lost(batch)) for batch in batches_of(writes))

    def _lost(self, batch: Writes) -> dict[Value, None]:
        read, lost = self.reference.parent_value, dict[Value, None]()
        for key, row in batch.items():
            if (before := self.old.newest(key)) is not None:
                value = read(self.convert(before))
                if row is None or read(row) != value:
                    lost[value] = None
        return lost

    def _are_unused(self, lost: dict[Value, None]) -> bool:
        if self.children is None or not lost:
            return not lost
        values = {value: None for value in lost if not self.reference.is_null(value)}
        return all(key in self.children for _, key in self.reference.newest_children(values))

    def early_check(self, lost: SpilledMap) -> Check:
        """`leave_no_orphan` for a rehearsal. The check holds until another commit references one of the `lost` values."""
        reference = self.reference

        def accepts(batch: Writes) -> bool:
            values = self._lost(batch)
            lost.update(values.items())
            return self._are_unused(values)

        def tolerates(_: SpilledWrites, table: StoredTable, former: Writes) -> bool:
            values = map(reference.child_value, filter(None, map(table.newest, former)))
            return not any(value in lost for value in values if not reference.is_null(value))

        return Check(self.subject, (reference.child, reference.parent), accepts, tolerates)


def _replaced_parents(
    database: SchemaOwner, resolved: ResolvedDdl, change: TableChange, reference: Reference, written: Written
) -> _ReplacedParents | None:
    """Return None unless the DDL keeps a valid foreign key, and copies the values of the referenced table."""
    key, child_id = reference.key, reference.child.definition.id
    old, child = database.tables_by_id[change.table_id], database.tables_by_id.get(child_id)
    projection = None if change.mapping is None or change.has_new_keys else change.mapping.projection(old.definition)
    if projection is None or child is None or not key.is_valid or key not in child.definition.foreign_keys:
        return None
    of_child = next((one for one in resolved.tables if one.table_id == child_id), TableChange(child_id))
    keeps_columns = not (of_child.has_new_references or of_child.has_new_keys) and any(
        former.key == key
        and former.parent is old
        and former.child_positions == _copied_from(of_child, reference.child_positions)
        and former.parent_positions == _copied_from(change, reference.parent_positions)
        for former in database.links.outgoing.get(child, ())
    )
    # Under MATCH FULL, the scan also rejects a value that is partly NULL.
    is_plain = reference.cast is None and reference.tree is None and not (key.match_full and reference.width > 1)
    uses_index = keeps_columns and is_plain and (reference.children or reference.by_prefix)
    return _ReplacedParents(reference, old, projection.convert, written.get(child_id, {}) if uses_index else None)


def _copied_from(change: TableChange, positions: tuple[int, ...]) -> tuple[int | None, ...]:
    """The former positions of some columns. Equal names prove nothing, because DDL can swap them."""
    if change.mapping is None:
        return positions
    return tuple(one.position if one.is_plain else None for one in map(change.mapping.sources.__getitem__, positions))


def early_reference_checks(
    database: SchemaOwner, schema_change: SchemaChange, resolved: ResolvedDdl, written: Written
) -> Iterator[tuple[SpilledWrites, Check]]:
    """Yield the checks that keep `check_references` short, each with the writes that get its proof."""
    for change in resolved.tables:
        if type(writes := written.get(change.table_id)) is SpilledWrites and change.table_id in database.tables_by_id:
            for one in schema_change.links.incoming.get(schema_change.stores[change.table_id], ()):
                replaced = _replaced_parents(database, resolved, change, one, written)
                if replaced is not None and may_remove_parents(one, writes):
                    yield writes, replaced.early_check(SpilledMap(writes.spaces))
