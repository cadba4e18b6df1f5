"""Tracks the identity of columns through committed DDL, for :mod:`exdbsql.schema.changes.renames_between`."""

from collections.abc import Iterable, Iterator, Mapping

from exdbsql.engine.txn.resolved_ddl import TableChange
from exdbsql.schema.base.persistent_map import PersistentMap
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table


def column_ids_after(
    before: Dictionary, made: Dictionary, changes: Mapping[int, TableChange], touched: Iterable[int]
) -> PersistentMap[int, Mapping[str, object]]:
    """`Dictionary.column_ids` of `made`, in which a commit has changed the tables `touched`."""
    ids = before.column_ids
    for table_id in touched:
        old, new = before.table_by_id(table_id), made.table_by_id(table_id)
        if new is None:
            ids = ids.without([table_id])
        elif old is not None:
            former, positions = before.column_ids_of(old), _old_positions(old, new, changes.get(table_id))
            kept = [object() if at is None else former[at] for at in positions]
            ids = ids.set(table_id, dict(zip(new.column_names, kept, strict=True)))
    return ids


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
