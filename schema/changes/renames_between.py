"""Finds what was renamed between two committed dictionaries of a node.

Tables, their columns and sequences have IDs, and other objects have OIDs. The columns of views and the fields of types
have only positions. In a dictionary without seeds a rename may change the OID, so a view or a type counts as renamed if
exactly one new object has its definition.
"""

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from exdbsql.schema.bound.binder import checked_definition, explicit_query
from exdbsql.schema.bound.edges import KINDS
from exdbsql.schema.changes.dependents import Place, place_of, reprinted
from exdbsql.schema.changes.uses import views_reading
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, value_of
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.table import Table, View


def renames_between(before: Dictionary, after: Dictionary, ignored: Container[str]) -> Changes:
    """The changes that lead from `before` to `after`, except those of some objects."""
    found = Changes()
    changed = [one for one in changed_entries(parts_of(before), parts_of(after)) if one[1] not in ignored]
    new_names = {oid: ref for part, key, _, new in changed for ref, oid in _oids(after, part, key, new)}
    added = {kind: [new for part, _, old, new in changed if part == kind and not old] for kind in ("types", "views")}
    for part, name, old, _ in changed:
        if part == "routines":
            found.overloaded.add(name)
        if old is not None and part in ("tables", "sequences"):
            _note_relation(found, before, after, old)
        if part == "types" and old and not after.oids and name not in after.types:
            alike = [one.name for one in added[part] if replace(old, name=one.name) == one]
            if len(alike) == 1:
                found.rename(Ref("type", name), alike[0])
                continue
        for ref, oid in _oids(before, part, name, old):
            if new := new_names.get(oid):
                found.rename(ref, new.member if ref.kind == "label" else new.name)
            else:
                found.dropped.add(ref)
        if old is not None and part == "types" and (kind := after.types.get(found.name(name))) and kind.is_composite:
            former, fields = (list(dict(one.attributes or ())) for one in (old, kind))
            _note_positions(found, name, former, fields)
    views = (old for part, name, old, _ in changed if part == "views" and old)
    for view in sorted(views, key=lambda one: -len(views_reading(before, {one.name}))):  # A reader comes later.
        if not after.oids and view.name not in after.views:
            alike = [one.name for one in added["views"] if _has_same_query(found, before, after, view, one)]
            if len(alike) == 1:
                found.dropped.discard(Ref("relation", view.name))
                found.rename(Ref("relation", view.name), alike[0])
        if found.name(view.name) in after.views:
            _note_view(found, before, after, view)
    return found


def _oids(dictionary: Dictionary, part: str, name: str, value: Any) -> Iterator[tuple[Ref, int]]:
    """The objects of an entry that have no ID."""
    oid_of = dictionary.oid_of
    match None if value is None else part:
        case "routines":
            yield from ((routine_ref(one), oid_of.routine(one)) for one in value)
        case "types":
            yield Ref("type", name), oid_of.user_types(name)[0]
            yield from ((Ref("label", name, one), oid_of.member("label", name, one)) for one in value.labels or ())
        case "views" | "indexes":
            yield Ref("relation", name), oid_of.relation(name)
        case "collations" | "search_configurations" | "search_dictionaries":
            yield Ref(KINDS[part], name), oid_of.named(KINDS[part], name)


def _note_positions(found: Changes, owner: str, former: Sequence[str], names: Sequence[str]) -> None:
    """Unless a column was dropped, a name that has left its position counts as lost."""
    pairs = zip(former, names, strict=False) if len(names) >= len(former) else ()
    found.dropped.update(Ref("column", owner, old) for old, new in pairs if old != new)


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


def _note_view(found: Changes, before: Dictionary, after: Dictionary, old: View) -> None:
    """A view that was dropped and created again has the same OID, so only an equal query proves a column's rename."""
    new = after.views[found.name(old.name)]
    with suppress(DataError, NotSupportedError, ProgrammingError):
        former = before.binder.column_names(old.name, before)
        names = after.binder.column_names(new.name, after)
        found.reshaped.add(old.name)
        if _has_same_query(found, before, after, old, new):
            for name, new_name in zip(former, names, strict=True):
                found.rename(Ref("column", old.name, name), new_name)
        else:
            _note_positions(found, old.name, former, names)


def _has_same_query(found: Changes, before: Dictionary, after: Dictionary, old: View, new: View) -> bool:
    text = StoredText(old.query, "query", old)
    restored = replace(after, views=after.views.set(new.name, replace(old, name=new.name)))
    with suppress(DataError, NotSupportedError, ProgrammingError):
        followed = followed_entry(place_of("views", new.name, text, Changes()), text, before, restored, found)
        return explicit_query(followed, after) == explicit_query(new, after)
    return False


def followed_entry(place: Place, text: StoredText, before: Dictionary, after: Dictionary, changes: Changes) -> Any:
    """The entry of `after` with a text of `before` printed for it. Raises an error if that has lost an object."""
    bound = checked_definition(text, before)
    if bound.references & changes.dropped:
        raise NotSupportedError("the definition uses a dropped object")
    return value_of(reprinted(before, after, changes, {place: text}, {place: bound}), *place.entry)
