"""Reads and replaces single routines and triggers, which a dictionary keeps in groups."""

from collections.abc import Iterable, Mapping

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.triggers import Trigger
from exdbsql.schema.structures.copies import replace


def current(dictionary: Dictionary, routine: Routine) -> Routine | None:
    """The routine of a dictionary that has the same name and input types."""
    return next((one for one in dictionary.routines.get(routine.name, ()) if one.signature == routine.signature), None)


def routines_in(dictionary: Dictionary, schemas: Iterable[str]) -> list[Routine]:
    """The routines of the schemas, by name."""
    names = sorted(name for schema in schemas for name in dictionary.structure.keys(("schema", schema), "routines"))
    return [one for name in names for one in dictionary.routines[name]]


def with_routines(dictionary: Dictionary, changes: Mapping[Routine, Routine | None]) -> Dictionary:
    """The dictionary with routines replaced, or dropped for None. Their owners and privileges follow."""
    names = {one.name for pair in changes.items() for one in pair if one is not None}
    overloads: dict[str, list[Routine]] = {name: [] for name in sorted(names)}
    for old in (one for name in overloads for one in dictionary.routines.get(name, ())):
        if (new := changes.get(old, old)) is not None:
            overloads[new.name].append(new)
    routines = dictionary.routines.edited(
        [(name, tuple(kept)) for name, kept in overloads.items() if kept],
        [name for name, kept in overloads.items() if not kept],
    )
    access = dictionary.access
    moved = {old.key: new for old, new in changes.items() if old.key in access.objects}
    if moved:
        lists = {new.key: access.objects[key] for key, new in moved.items() if new is not None}
        access = replace(access, objects=access.objects.edited(lists.items(), moved.keys() - lists.keys()))
    return dictionary.changed(routines=routines, access=access)


def with_triggers(dictionary: Dictionary, relation: str, triggers: Iterable[Trigger]) -> Dictionary:
    """The dictionary in which a relation has these triggers, or the same one if it has them already."""
    ordered, known = tuple(sorted(triggers, key=lambda one: one.name)), dictionary.triggers
    if ordered == known.get(relation, ()):
        return dictionary
    return dictionary.changed(triggers=known.set(relation, ordered) if ordered else known.without((relation,)))
