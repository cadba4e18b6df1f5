"""Tracks the identity of columns through committed DDL, for :mod:`exdbsql.schema.changes.renames_between`.

A column that a map of IDs lacks has its name as its ID.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from exdbsql.engine.txn.altering.resolved_ddl import TableChange
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap

ColumnIds = PersistentMap[int, Mapping[str, object]]


def with_column_ids(
    before: Dictionary, made: Dictionary, changes: Mapping[int, TableChange], touched: Collection[int]
) -> Dictionary:
    """`made` with its column IDs, after a commit has changed the tables `touched`."""

    def followed(ids: ColumnIds, new_id: Callable[[str], object]) -> ColumnIds:
        for table_id in touched:
            old, new = before.table_by_id(table_id), made.table_by_id(table_id)
            known = {}
            if old is not None and new is not None:
                former, positions = _ids_of(ids, old), _old_positions(old, new, changes.get(table_id))
                for name, at in zip(new.column_names, positions, strict=True):
                    if (column_id := new_id(name) if at is None else former[at]) != name:
                        known[name] = column_id
            ids = ids.set(table_id, known) if known else ids.without([table_id])
        return ids

    shared: ColumnIds = PersistentMap()
    if made.layouts.since is not None:
        shared = followed(before.shared_column_ids, lambda name: f"{name}\0{made.version}")
    return replace(made, column_ids=followed(before.column_ids, lambda _: object()), shared_column_ids=shared)


def with_own_column_ids(before: Dictionary, received: Dictionary) -> Dictionary:
    """The dictionary of a snapshot, whose columns have the IDs by which this process knows them.

    If the shared IDs miss some DDL, the columns of a table count as new unless it starts with all its former names.
    """
    is_recorded = received.layouts.since == (before.version if before.layouts.since is None else before.layouts.since)
    ids: dict[int, Mapping[str, object]] = {}
    for new in received.tables.values():
        if (old := before.table_by_id(new.id)) is None:
            continue
        former, current = _ids_of(before.shared_column_ids, old), _ids_of(received.shared_column_ids, new)
        if not is_recorded:
            former, current = [*old.column_names], [*new.column_names]
        is_comparable = is_recorded or current[: len(former)] == former
        own = dict(zip(former, before.column_ids_of(old), strict=True)) if is_comparable else {}
        ids[new.id] = {name: own.get(one, object()) for name, one in zip(new.column_names, current, strict=True)}
    return replace(received, column_ids=PersistentMap(ids))


def _ids_of(ids: ColumnIds, table: Table) -> list[object]:
    known = ids.get(table.id, {})
    return [known.get(name, name) for name in table.column_names]


def _old_positions(old: Table, new: Table, change: TableChange | None) -> Iterator[int | None]:
    """The former position of each column, or None for a new one. The name decides if no values were carried over."""
    by_name = {name: at for at, name in enumerate(old.column_names)}
    if change is not None and change.mapping is not None:
        taken = {source.position for source in change.mapping.sources}
        for name, source in zip(new.column_names, change.mapping.sources, strict=True):
            is_unknown = source.is_computed and source.position is None and by_name.get(name) not in taken
            yield by_name.get(name) if is_unknown else source.position
    elif (change is None or change.is_kept) and len(old.columns) == len(new.columns):
        yield from range(len(old.columns))
    else:
        yield from map(by_name.get, new.column_names)
