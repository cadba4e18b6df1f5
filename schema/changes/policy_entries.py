"""Reads and replaces the row-level security of one table."""

from collections.abc import Iterable, Mapping

from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.policies import NO_ROW_SECURITY, Policy, RowSecurity
from exdbsql.schema.structures.copies import replace


def security_of(dictionary: Dictionary, table: str) -> RowSecurity:
    """The switches and policies of any table."""
    return dictionary.policies.get(table, NO_ROW_SECURITY)


def find_policy(dictionary: Dictionary, table: str, name: str) -> Policy | None:
    """The policy of this name, or None."""
    return next((one for one in security_of(dictionary, table).policies if one.name == name), None)


def with_security(dictionary: Dictionary, table: str, security: RowSecurity) -> Dictionary:
    """The dictionary with a table's new entry, or the same one if nothing changes."""
    if security == security_of(dictionary, table):
        return dictionary
    known = dictionary.policies
    return dictionary.changed(
        policies=known.without((table,)) if security == NO_ROW_SECURITY else known.set(table, security)
    )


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
