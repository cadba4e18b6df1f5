"""Reads and replaces single routines, triggers, policies and members of publications, which are stored in groups."""

from collections.abc import Iterable, Mapping
from typing import Any

from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import Entry, value_of, with_entries
from exdbsql.schema.model.objects.policies import NO_ROW_SECURITY, Policy, RowSecurity
from exdbsql.schema.model.objects.publications import MEMBER_PARTS, PublicationMember
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.published import members_of
from exdbsql.schema.structures.copies import replace


def with_entry(dictionary: Dictionary, part: str, key: Any, value: Any) -> Dictionary:
    """The dictionary with a new value of an entry, or the same one if nothing changes. None removes the entry."""
    if value == value_of(dictionary, part, key):
        return dictionary
    return dictionary.changed(**with_entries(dictionary, {(part, key): value}))


def current(dictionary: Dictionary, routine: Routine) -> Routine | None:
    """The routine of a dictionary that has the same name and input types."""
    return next((one for one in dictionary.routines.get(routine.name, ()) if one.signature == routine.signature), None)


def routines_in(dictionary: Dictionary, schemas: Iterable[str]) -> list[Routine]:
    """The routines of the schemas, by name."""
    names = sorted(name for schema in schemas for name in dictionary.structure.keys(("schema", schema), "routines"))
    return [one for name in names for one in dictionary.routines[name]]


def with_routines(dictionary: Dictionary, changes: Mapping[Routine, Routine]) -> Dictionary:
    """The dictionary with routines replaced. Their owners and privileges follow."""
    names = {one.name for pair in changes.items() for one in pair}
    overloads: dict[str, list[Routine]] = {name: [] for name in sorted(names)}
    for one in (changes.get(old, old) for name in overloads for old in dictionary.routines.get(name, ())):
        overloads[one.name].append(one)
    entries: dict[Entry, Any] = {("routines", name): tuple(kept) or None for name, kept in overloads.items()}
    lists = dictionary.access.objects
    entries |= {("objects", old.key): None for old in changes if old.key in lists}
    entries |= {("objects", new.key): lists[old.key] for old, new in changes.items() if old.key in lists}
    return dictionary.changed(**with_entries(dictionary, entries))


def with_triggers(dictionary: Dictionary, relation: str, triggers: Iterable[Trigger]) -> Dictionary:
    """The dictionary in which a relation has these triggers, or the same one if it has them already."""
    return with_entry(dictionary, "triggers", relation, tuple(sorted(triggers, key=lambda one: one.name)) or None)


def security_of(dictionary: Dictionary, table: str) -> RowSecurity:
    """The switches and policies of any table."""
    return dictionary.policies.get(table, NO_ROW_SECURITY)


def find_policy(dictionary: Dictionary, table: str, name: str) -> Policy | None:
    """The policy of this name, or None."""
    return next((one for one in security_of(dictionary, table).policies if one.name == name), None)


def with_security(dictionary: Dictionary, table: str, security: RowSecurity) -> Dictionary:
    """The dictionary with a table's new entry, or the same one if nothing changes."""
    return with_entry(dictionary, "policies", table, None if security == NO_ROW_SECURITY else security)


def with_policy(dictionary: Dictionary, old: Policy, new: Policy | None) -> Dictionary:
    """The dictionary with `new` in the place of the policy that has the name of `old`, if there is one."""
    security = security_of(dictionary, old.relation)
    kept = filter(None, [new, *(one for one in security.policies if one.name != old.name)])
    return with_security(
        dictionary, old.relation, replace(security, policies=tuple(sorted(kept, key=lambda one: one.name)))
    )


def policies_naming(dictionary: Dictionary, roles: Iterable[str]) -> list[Policy]:
    """The policies that name one of the roles after TO."""
    wanted = set(roles)
    tables = sorted({table for role in wanted for table in dictionary.structure.keys(("role", role), "policies")})
    return [one for table in tables for one in dictionary.policies[table].policies if not wanted.isdisjoint(one.roles)]


def with_policy_roles(
    dictionary: Dictionary, new_names: Mapping[str, str | None], database: str | None = None
) -> Dictionary:
    """The dictionary with roles renamed in policies, or removed for None. A policy goes with its last role."""
    for old in policies_naming(dictionary, new_names):
        if database in (None, split_name(old.relation)[0]):
            roles = tuple(filter(None, (new_names.get(role, role) for role in old.roles)))
            dictionary = with_policy(dictionary, old, replace(old, roles=roles) if roles else None)
    return dictionary


def with_member(dictionary: Dictionary, part: str, old: PublicationMember, new: PublicationMember | None) -> Dictionary:
    """The dictionary with `new` in the place of the member that has the names of `old`, if there is one."""
    others = (one for one in value_of(dictionary, part, old.name) or () if one.publication != old.publication)
    members = tuple(sorted(filter(None, [new, *others])))
    return dictionary.changed(**with_entries(dictionary, {(part, old.name): members or None}))


def with_members_moved(dictionary: Dictionary, publication: str, new_name: str) -> Dictionary:
    """The dictionary in which the members of a publication have its new name."""
    for part in MEMBER_PARTS:
        for old in members_of(dictionary, part, publication).values():
            dictionary = with_member(dictionary, part, old, old._replace(publication=bare_name(new_name)))
    return dictionary
