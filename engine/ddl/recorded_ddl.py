"""Describes the DDL of a commit for the history of commits (:mod:`exdbsql.engine.history`)."""

from collections.abc import Sequence
from functools import partial

from exdbsql.engine.ddl.definitions import SchemaChange
from exdbsql.engine.history.encoding import Ddl, OldRows
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.schema.changes.relabelling import former_keys
from exdbsql.schema.model.delta import delta_to_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.published import replica_identity
from exdbsql.schema.types.codec import pack


def recorded_ddl(resolved: ResolvedDdl, schema_change: SchemaChange) -> Ddl:
    """Call this before the change is installed."""
    changes = {change.table_id: change for change in resolved.tables}
    old_rows: dict[StoredTable, OldRows] = dict.fromkeys(schema_change.added, _no_rows)
    emptied = [change.table_id for change in resolved.tables if change.is_emptied]
    for old, (new, _) in schema_change.rebuilt_tables.items():
        mapping = (change := changes[old.definition.id]).mapping
        if change.is_overwritten and (mapping := _by_name(old.definition, new.definition, schema_change.made)):
            emptied.remove(change.table_id)  # A subscriber with foreign keys could not follow a truncation.
        if mapping is not None:  # Only a replacement with new keys has the rows that its commit writes.
            converted = partial(_converted, old, new.definition, mapping)
            old_rows[new] = new.get_many if change.has_new_keys else converted
    lost = [(old.name, old.count()) for old in schema_change.dropped if old.definition.id in emptied]
    return Ddl(lambda: [resolved.to_bytes(), pack(delta_to_wire(resolved.delta)), emptied, sorted(lost)], old_rows)


def _by_name(old: Table, new: Table, made: Dictionary) -> RowMapping | None:
    """The mapping of the columns that have kept their names and types, or None if it cannot identify the rows."""
    formers = {(one.name, one.type): at for at, one in enumerate(old.columns)}
    found = [
        None if at in new.key_positions else formers.get((one.name, one.type)) for at, one in enumerate(new.columns)
    ]
    identifying = set(new.column_positions(replica_identity(made, new)[1])).difference(new.key_positions)
    if not new.key_positions or any(found[at] is None for at in identifying):
        return None
    return RowMapping(tuple(Source(at, is_computed=at is None) for at in found))


def _no_rows(keys: Sequence[Key], _: int) -> list[Row | None]:
    return [None] * len(keys)


def _converted(
    old: StoredTable, new: Table, mapping: RowMapping, keys: Sequence[Key], version: int
) -> list[Row | None]:
    """Read rows of a replaced table in the new layout."""
    before = old.definition
    formers = {key: former for key in keys for former in former_keys(before, new, (key,))}
    found = zip(formers.values(), old.get_many(list(formers.values()), version), strict=True)
    rows = {former: row for former, row in found if row is not None}
    converted, change = mapping.convert(rows, before, new, old.storage.disk), mapping.row_change(before, new)
    computed = [at for at, source in enumerate(mapping.sources) if source.is_computed]
    for key, former in formers.items():
        if change is not None and former in rows and former not in converted:
            # The log has no computed values for a row that the transaction has overwritten, except in its key.
            known = dict(zip(new.key_positions, key if len(new.key_positions) > 1 else (key,), strict=False))
            converted[former] = change(rows[former] + tuple(map(known.get, computed)))
    return [converted.get(formers.get(key)) for key in keys]
