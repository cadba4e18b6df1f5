"""Finds what was renamed between two committed dictionaries of a node.

Tables, columns and sequences have IDs, and routines and labels have OIDs. A view or a type counts as renamed if exactly
one new object has its definition.
"""

from collections.abc import Container, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Any, TypeVar

from exdbsql.schema.bound.binder import checked_definition, definition_binder, explicit_query
from exdbsql.schema.bound.changes import Changes
from exdbsql.schema.bound.refs import Ref, routine_ref
from exdbsql.schema.changes.dependents import place_of, reprinted
from exdbsql.schema.changes.table_changes import views_reading
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.model.table import Table, View
from exdbsql.schema.structures.persistent_map import PersistentMap

T = TypeVar("T")


def renames_between(before: Dictionary, after: Dictionary, ignored: Container[str]) -> Changes:
    """The changes that lead from `before` to `after`, except those of some objects."""
    found = Changes()
    for part, name, old, _ in changed_entries(parts_of(before), parts_of(after)):
        if name in ignored:
            continue
        if part == "routines":
            found.overloaded.add(name)
        if old is not None and part in ("tables", "sequences"):
            _note_relation(found, before, after, old)
        elif old is not None and part == "types" and name not in after.types:
            added = (one for one in _changed(after.types, before.types) if one.name not in before.types)
            if len(alike := [one.name for one in added if replace(old, name=one.name) == one]) == 1:
                found.rename(Ref("type", name), alike[0])
        elif old is not None and part == "types":  # Fields have no IDs, so a name at another position counts as lost.
            former, fields = (list(dict(one.attributes or ())) for one in (old, after.types[name]))
            pairs = zip(former, fields, strict=False) if len(fields) >= len(former) else ()
            found.dropped.update(Ref("column", name, one) for one, new in pairs if one != new)
    new_names = {oid: ref for ref, oid in _oids(after, before)}
    for ref, oid in _oids(before, after):
        if (new := new_names.get(oid)) and ref.name not in ignored:
            found.rename(ref, new.member if ref.kind == "label" else new.name)
    views = {old.name for old in _changed(before.views, after.views) if old.name not in ignored}
    for name in in_reading_order(before, views):
        _note_view(found, before, after, before.views[name])
    return found


def _oids(dictionary: Dictionary, other: Dictionary) -> Iterator[tuple[Ref, int]]:
    """The routines and labels in the entries that differ from those of `other`."""
    for routine in chain(*_changed(dictionary.routines, other.routines)):
        yield routine_ref(routine), dictionary.oid_of.routine(routine)
    for kind in _changed(dictionary.types, other.types):
        for label in kind.labels or ():
            yield Ref("label", kind.name, label), dictionary.oid_of.member("label", kind.name, label)


def _note_relation(found: Changes, before: Dictionary, after: Dictionary, old: Any) -> None:
    if (new := after.table_by_id(old.id) or after.sequence_by_id(old.id)) is None:
        found.dropped.add(Ref("relation", old.name))
        return
    found.rename(Ref("relation", old.name), new.name)
    if isinstance(new, Table):
        found.reshaped.add(old.name)
        names = _columns(after, new)
        for column_id, name in _columns(before, old).items():
            if column_id in names:
                found.rename(Ref("column", old.name, name), names[column_id])
            else:
                found.dropped.add(Ref("column", old.name, name))


def _columns(dictionary: Dictionary, table: Table) -> dict[object, str]:
    return dict(zip(dictionary.column_ids_of(table), table.column_names, strict=True))


def _changed(objects: PersistentMap[str, T], others: PersistentMap[str, T]) -> list[T]:
    """The objects that `others` lacks or has in another form."""
    return [objects[name] for name in objects.changed_keys(others) if name in objects]


def _note_view(found: Changes, before: Dictionary, after: Dictionary, old: View) -> None:
    added = [one for one in _changed(after.views, before.views) if one.name not in before.views]
    candidates = [after.views[old.name]] if old.name in after.views else added
    with suppress(DataError, NotSupportedError, ProgrammingError):
        columns = {one.name: definition_binder().column_names(one.name, after) for one in candidates}
        former = definition_binder().column_names(old.name, before)
        found.reshaped.update(columns.keys() & {old.name})
        query = explicit_query(followed_view(old, before, after, found), after)
        if len(alike := [one.name for one in candidates if explicit_query(one, after) == query]) == 1:
            found.rename(Ref("relation", old.name), alike[0])
            for name, new in zip(former, columns[alike[0]], strict=True):
                found.rename(Ref("column", old.name, name), new)


def followed_view(view: View, before: Dictionary, after: Dictionary, changes: Changes) -> View:
    """A view of `before` with its query for `after`. Raises an error if it has lost something that it uses."""
    text = StoredText(view.query, "query", view)
    place, bound = place_of("views", view.name, text, Changes()), checked_definition(text, before)
    if bound.references & changes.dropped:
        raise NotSupportedError("the query uses a dropped object")
    after = replace(after, views=after.views.set(view.name, view))
    return reprinted(before, after, changes, {place: text}, {place: bound}).views[view.name]


def in_reading_order(dictionary: Dictionary, views: set[str]) -> list[str]:
    """The views, each after those that it reads."""
    return sorted(views, key=lambda name: (-len(views_reading(dictionary, {name})), name))
