"""Updates the names that routines, triggers, policies, publications and range types have outside their texts."""

from dataclasses import replace
from typing import Any, cast

from exdbsql.schema.changes.composite_changes import refreshed
from exdbsql.schema.changes.publication_entries import followed_entries
from exdbsql.schema.changes.routine_entries import with_routines
from exdbsql.schema.changes.uses import entries_with, terms_for
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import Entry, with_entries
from exdbsql.schema.model.refs import Changes, Ref
from exdbsql.schema.model.routine_lookup import difference_function, support_functions
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.triggers import Trigger
from exdbsql.schema.types.range_types import RangeType


def with_declarations(before: Dictionary, made: Dictionary, changes: Changes) -> Dictionary:
    """`made` with the new names in these fields. The switches of row security go with their table."""
    gone = [ref.name for ref in changes.dropped if ref.kind == "relation"]
    values: dict[Entry, Any] = {("policies", name): None for name in gone if name in made.policies}
    values |= followed_entries(made, changes)
    routines: dict[Routine, Routine] = {}
    for part, key, value in entries_with(before, *(term for ref in changes.renamed for term in terms_for(ref))):
        if part == "routines":
            routines |= {replace(one, name=changes.routine(one).name): _routine(before, one, changes) for one in value}
        elif part in ("triggers", "policies"):
            name = changes.name(key)
            if part == "triggers":
                new = tuple(_trigger(one, changes) for one in value)
            else:
                new = replace(value, policies=tuple(replace(one, relation=name) for one in value.policies))
            values |= {(part, key): None, (part, name): new} if (name, new) != (key, value) else {}
        elif part == "types" and (function := difference_function(before, value)):
            name, kind = changes.name(key), cast(RangeType, made.types[changes.name(key)])
            types = made.types.set(name, replace(kind, difference=changes.routine(function).name))
            made = refreshed(made, made.changed(types=types), [name])
    made = replace(made, **with_entries(made, values)) if values else made
    routines = {old: new for old, new in routines.items() if old != new}
    return with_routines(made, routines) if routines else made


def _routine(before: Dictionary, old: Routine, changes: Changes) -> Routine:
    new = changes.routine(old)
    names: dict[str, Any] = {role: changes.routine(one).name for role, one in support_functions(before, old).items()}
    return replace(
        new,
        operation=new.operation and replace(new.operation, **names),
        aggregation=new.aggregation and replace(new.aggregation, **names),
    )


def _trigger(old: Trigger, changes: Changes) -> Trigger:
    return replace(
        old,
        relation=changes.name(old.relation),
        function=changes.renamed.get(Ref("routine", old.function), old.function),
        columns=tuple(changes.column(old.relation, name) for name in old.columns),
    )
