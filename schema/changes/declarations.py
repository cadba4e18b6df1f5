"""Updates the names that routines, triggers, policies, publications and range types have outside their texts."""

from dataclasses import replace
from functools import partial
from typing import Any, Final, cast

from exdbsql.schema.changes.composite_changes import refreshed
from exdbsql.schema.changes.entries import with_routines
from exdbsql.schema.changes.uses import entries_with, terms_for
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import Entry, value_of, with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.names.routine_lookup import difference_function, support_functions
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.types.range_types import RangeType

_ATTACHED: Final = ("triggers", "policies", "published_tables", "replica_identities")
"""The parts whose key is the name of a relation."""


def with_declarations(before: Dictionary, made: Dictionary, changes: Changes) -> Dictionary:
    """`made` with the new names in these fields. The entries of a dropped table go with it."""
    routines: dict[Routine, Routine] = {}
    for part, key, value in entries_with(before, *(term for ref in changes.renamed for term in terms_for(ref))):
        if part == "routines":
            routines |= {replace(one, name=changes.routine(one).name): _routine(before, one, changes) for one in value}
        elif part == "event_triggers":
            named = value._replace(function=changes.renamed.get(Ref("routine", value.function), value.function))
            made = replace(made, event_triggers=made.event_triggers.set(key, named))
        elif part == "types" and (function := difference_function(before, value)):
            name, kind = changes.name(key), cast(RangeType, made.types[changes.name(key)])
            types = made.types.set(name, replace(kind, difference=changes.routine(function).name))
            made = refreshed(made, made.changed(types=types), [name])
    if values := _attached_entries(made, changes):
        made = replace(made, **with_entries(made, values))
    routines = {old: new for old, new in routines.items() if old != new}
    return with_routines(made, routines) if routines else made


def _attached_entries(made: Dictionary, changes: Changes) -> dict[Entry, Any]:
    terms = {term for ref in (*changes.renamed, *changes.dropped) for term in terms_for(ref)}
    values: dict[Entry, Any] = {}
    for part in (one for one in _ATTACHED if getattr(made, one)):
        for table in sorted({key for term in terms for key in made.structure.keys(term, part)}):
            values.setdefault((part, table), None)
            if Ref("relation", table) not in changes.dropped:
                values[part, changes.name(table)] = _attached(part, table, value_of(made, part, table), changes)
    return {entry: value for entry, value in values.items() if value != value_of(made, *entry)}


def _attached(part: str, table: str, value: Any, changes: Changes) -> Any:
    name, column = changes.name(table), partial(changes.column, table)
    match part:
        case "triggers":
            return tuple(_trigger(one, changes) for one in value)
        case "policies":
            return replace(value, policies=tuple(replace(one, relation=name) for one in value.policies))
        case "published_tables":
            return tuple(one._replace(name=name, columns=tuple(map(column, one.columns))) for one in value)
    is_kept = value.index_name and Ref("relation", value.index_name) not in changes.dropped
    return value._replace(index_name=changes.name(value.index_name) if is_kept else None)


def _routine(before: Dictionary, old: Routine, changes: Changes) -> Routine:
    names = {role: changes.routine(one).name for role, one in support_functions(before, old).items()}
    return changes.routine(old).with_support(names)


def _trigger(old: Trigger, changes: Changes) -> Trigger:
    return replace(
        old,
        relation=changes.name(old.relation),
        function=changes.renamed.get(Ref("routine", old.function), old.function),
        columns=tuple(changes.column(old.relation, name) for name in old.columns),
    )
