"""Finds what was renamed between two committed dictionaries of a node.

Tables, columns and sequences have IDs. A view or a type has none, so it counts as renamed if exactly one new object has
its definition.
"""

from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from exdbsql.schema.changes.view_dependencies import RelationChange, Renames, in_reading_order, resolver
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table, View
from exdbsql.schema.structures.persistent_map import PersistentMap

T = TypeVar("T")


def renames_between(before: Dictionary, after: Dictionary) -> Renames:
    """The renames that lead from `before` to `after`."""
    found = Renames()
    for old in _changed(before.tables, after.tables):
        if (new := after.table_by_id(old.id)) is None:
            found.dropped.add(old.name)
            continue
        names, former = _columns(after, new), _columns(before, old).items()
        found.relations[old.name] = RelationChange(
            old.name, new.name, {name: names.get(id_, "") for id_, name in former}
        )
    for sequence in _changed(before.sequences, after.sequences):
        if (successor := after.sequence_by_id(sequence.id)) is None:
            found.dropped.add(sequence.name)
        else:
            found.relations[sequence.name] = RelationChange(sequence.name, successor.name)
    added = [one for one in _changed(after.types, before.types) if one.name not in before.types]
    for gone in (one for one in _changed(before.types, after.types) if one.name not in after.types):
        if len(alike := [one.name for one in added if replace(gone, name=one.name) == one]) == 1:
            found.types[gone.name] = alike[0]
    for name in in_reading_order(before, {old.name for old in _changed(before.views, after.views)}):
        if (change := _view_change(before.views[name], before, after, found)) is not None:
            found.relations[name] = change
    return found


def _columns(dictionary: Dictionary, table: Table) -> dict[object, str]:
    return dict(zip(dictionary.column_ids_of(table), table.column_names, strict=True))


def _changed(objects: PersistentMap[str, T], others: PersistentMap[str, T]) -> list[T]:
    """The objects that `others` lacks or has in another form."""
    return [objects[name] for name in objects.changed_keys(others) if name in objects]


def _view_change(old: View, before: Dictionary, after: Dictionary, renames: Renames) -> RelationChange | None:
    added = [one for one in _changed(after.views, before.views) if one.name not in before.views]
    candidates = [after.views[old.name]] if old.name in after.views else added
    with suppress(DataError, NotSupportedError, ProgrammingError):
        query = resolver().resolved_query(resolver().followed_query(old.query, before, after, renames), after)
        alike = [one.name for one in candidates if resolver().resolved_query(one.query, after) == query]
        if len(alike) == 1:
            names = resolver().column_names(old.name, before), resolver().column_names(alike[0], after)
            return RelationChange(old.name, alike[0], dict(zip(*names, strict=True)))
    return None
