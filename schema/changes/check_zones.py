"""Decides which checks compute in the time zone of the writing session (`Check.uses_session_zone`).

A check gets this mark when it begins to read the zone: when it is created, or when its column gets another type. All
other checks keep their stored form. The checks of DISTRIBUTED tables compute in UTC, because their
rows are tested again on other nodes.
"""

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import as_table
from exdbsql.schema.model.objects.table import Check, TableKind
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import AddColumn, AddConstraint, DropColumn, DropConstraint, SetType
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain


def with_marked_domain(dictionary: Dictionary, statement: ddl.DdlStatement) -> ddl.DdlStatement:
    """The statement with marks on the checks that it adds to a domain."""
    match statement:
        case ddl.CreateDomain(Domain() as domain):
            return replace(statement, type=_marked_domain(dictionary, domain))
        case ddl.AlterDomain(old, new) if len(new.checks) > len(old.checks):
            return replace(statement, new=_marked_domain(dictionary, new, old))
    return statement


def with_marked_table(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`made` with marks on the checks of the table that a statement has created or altered."""
    match statement:
        case ddl.CreateTable(table) if table.checks and table.name not in before.relation_names():
            return _marked_table(made, table.name, set())
        case ddl.AlterTable(name, actions) if name in made.tables and any(
            isinstance(one, AddColumn | AddConstraint | SetType) for one in actions
        ):
            kept = (one for one in before.tables[name].checks if _is_kept(before, statement, one))
            return _marked_table(made, name, {one.name for one in kept})
    return made


def _is_kept(before: Dictionary, statement: ddl.AlterTable, check: Check) -> bool:
    """Whether a statement neither replaces a check nor may make it read the zone for the first time."""
    for action in statement.actions:
        match action:
            case DropConstraint(name) if name == check.name:
                return False
            case DropColumn(name) if name in referenced_columns(check.expression):
                return False
            case SetType() if not before.binder.reads_zone(before, before.tables[statement.name], check.expression):
                return False
    return True


def _marked_table(dictionary: Dictionary, name: str, kept: set[str]) -> Dictionary:
    table, reads_zone = dictionary.tables[name], dictionary.binder.reads_zone
    if table.kind is TableKind.DISTRIBUTED:
        return dictionary
    checks = tuple(
        one if one.name in kept else replace(one, uses_session_zone=reads_zone(dictionary, table, one.expression))
        for one in table.checks
    )
    if checks == table.checks:
        return dictionary
    return replace(dictionary, tables=dictionary.tables.set(name, replace(table, checks=checks)))


def _marked_domain(dictionary: Dictionary, domain: Domain, old: Domain | None = None) -> Domain:
    table, kept, reads_zone = as_table(domain), old.checks if old else (), dictionary.binder.reads_zone
    checks = (
        one if one in kept else one._replace(uses_session_zone=reads_zone(dictionary, table, one.expression))
        for one in domain.checks
    )
    return replace(domain, checks=tuple(checks))
