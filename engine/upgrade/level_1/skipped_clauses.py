"""Removes what level 1 accepted and did not store.

These are REPLICA IDENTITY, a key's INCLUDE, a domain's COLLATE "C", the comment on public, IS_TEMPLATE, and the
privileges on columns and routines.
"""

from exdbsql.schema.model.objects.table import UniqueKey
from exdbsql.schema.model.statements.access_actions import AlterDefaults, GrantPrivileges
from exdbsql.schema.model.statements.ddl_actions import (
    AddConstraint,
    AlterAction,
    SetReplicaIdentity,
    StorageSetting,
    UseIndex,
)
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
    AlterTable,
    CommentOn,
    CreateDatabase,
    CreateDomain,
    CreatePartition,
    CreateTable,
    DdlStatement,
    NoEffect,
)
from exdbsql.schema.model.table_rules import without_includes
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain


def without_skipped_clauses(statement: DdlStatement) -> DdlStatement:
    """The statement with the effect that it had in the release. The names in those clauses must still exist."""
    match statement:
        case AlterTable() | CreatePartition():
            return replace(statement, actions=tuple(map(_released_action, statement.actions)))
        case CreateTable(table):
            return replace(statement, table=without_includes(table))
        case CreateDomain(Domain() as domain):
            return replace(statement, type=domain.without_code_point_collation())
        case CreateDatabase(flags=flags):
            return replace(statement, flags=tuple(one for one in flags if one[0] != "is_template"), ctype=None)
        case CommentOn(key) if key.is_public_schema:
            return NoEffect("COMMENT", role=statement.role)
        case AccessChange(action=GrantPrivileges() as grant):
            return replace(statement, action=_on_whole_relations(grant))
        case AccessChange(action=AlterDefaults() as defaults):
            return replace(statement, action=replace(defaults, change=_on_whole_relations(defaults.change)))
    return statement


def _on_whole_relations(grant: GrantPrivileges) -> GrantPrivileges:
    return replace(grant, columns=(), schemas=grant.schemas if grant.kind in ("table", "sequence") else ())


def _released_action(action: AlterAction) -> AlterAction:
    match action:
        case SetReplicaIdentity():
            return StorageSetting(index=action.index)
        case AddConstraint(UniqueKey() as key) if key.include:
            return replace(action, constraint=replace(key, include=()), include=key.include)
        case UseIndex():
            return replace(action, keeps_include=False)
    return action
