"""Dispatches a DDL statement to the function that applies it."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.changes import routine_changes, trigger_changes
from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.changes.collation_changes import with_key_rules
from exdbsql.schema.changes.composite_changes import with_current_types
from exdbsql.schema.changes.dependents import with_dependents, without_lost
from exdbsql.schema.changes.enum_changes import alter_domain, alter_type
from exdbsql.schema.changes.extension_changes import EXTENSION_CHANGES
from exdbsql.schema.changes.extension_uses import require_extensions
from exdbsql.schema.changes.index_changes import alter_index, create_index
from exdbsql.schema.changes.materialized_views import (
    MATERIALIZED_VIEW_CHANGES,
    require_applicable,
    require_ordinary_parents,
)
from exdbsql.schema.changes.namespace_changes import NAMESPACE_CHANGES
from exdbsql.schema.changes.object_changes import (
    alter_sequence,
    comment_on,
    create_sequence,
    create_type,
    create_view,
    drop_types,
    no_effect,
    set_view_options,
)
from exdbsql.schema.changes.oid_seeds import with_seeds
from exdbsql.schema.changes.other_relations import for_actual_kind
from exdbsql.schema.changes.ownership import authorize_ddl, renames_relation, with_owners
from exdbsql.schema.changes.partition_statements import partition_steps, with_followed_partitions
from exdbsql.schema.changes.policy_changes import POLICY_CHANGES
from exdbsql.schema.changes.privilege_changes import change_access
from exdbsql.schema.changes.publication_changes import PUBLICATION_CHANGES
from exdbsql.schema.changes.relation_changes import drop_relations
from exdbsql.schema.changes.renames import rename_view
from exdbsql.schema.changes.schema_objects import OBJECT_CHANGES
from exdbsql.schema.changes.table_changes import create_table
from exdbsql.schema.changes.type_rules import require_independent_domain
from exdbsql.schema.changes.virtual_columns import check_virtual_columns
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.access_actions import DropOwned
from exdbsql.schema.model.ddl_statements import (
    AccessChange,
    AlterDomain,
    AlterIndex,
    AlterSequence,
    AlterTable,
    AlterType,
    AlterView,
    CommentOn,
    CreateDomain,
    CreateIndex,
    CreateSequence,
    CreateTable,
    CreateTableLike,
    CreateType,
    CreateView,
    DdlStatement,
    DropDomain,
    DropIndex,
    DropSequence,
    DropTable,
    DropType,
    DropView,
    NoEffect,
    SetViewOptions,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.versioning.overrides import overridable

_CHANGES: Final[dict[type[DdlStatement], Callable[[Dictionary, Any], Dictionary]]] = {
    CreateTable: create_table,
    DropTable: partial(drop_relations, "table"),
    AlterTable: alter_table,
    CreateIndex: create_index,
    AlterIndex: alter_index,
    DropIndex: partial(drop_relations, "index"),
    CreateType: create_type,
    AlterType: alter_type,
    DropType: drop_types,
    CreateDomain: create_type,
    AlterDomain: alter_domain,
    DropDomain: drop_types,
    CreateSequence: create_sequence,
    AlterSequence: alter_sequence,
    DropSequence: partial(drop_relations, "sequence"),
    CreateView: create_view,
    AlterView: rename_view,
    SetViewOptions: set_view_options,
    DropView: partial(drop_relations, "view"),
    CommentOn: comment_on,
    NoEffect: no_effect,
    **MATERIALIZED_VIEW_CHANGES,
    **POLICY_CHANGES,
    ddl.CreateTrigger: trigger_changes.create_trigger,
    ddl.AlterTrigger: trigger_changes.rename_trigger,
    ddl.DropTrigger: trigger_changes.drop_trigger,
    ddl.CommentOnTrigger: trigger_changes.comment_on_trigger,
    ddl.CreateRoutine: routine_changes.create_routine,
    ddl.AlterRoutine: routine_changes.alter_routine,
    ddl.DropRoutine: routine_changes.drop_routines,
    ddl.CommentOnRoutine: routine_changes.comment_on_routine,
}


@overridable
def apply_ddl(dictionary: Dictionary, stmt: DdlStatement) -> Dictionary:
    """The dictionary after `stmt`."""
    made = _applied(dictionary, stmt)
    return made if made is dictionary else with_seeds(dictionary, made, stmt)


def _applied(dictionary: Dictionary, stmt: DdlStatement) -> Dictionary:
    if isinstance(stmt, AccessChange):
        made = change_access(dictionary, stmt)[0]
        return _completed(dictionary, made, stmt) if isinstance(stmt.action, DropOwned) else made
    for changes in (NAMESPACE_CHANGES, OBJECT_CHANGES, EXTENSION_CHANGES, PUBLICATION_CHANGES):
        if type(stmt) in changes:
            made = changes[type(stmt)](dictionary, stmt)
            is_drop = isinstance(stmt, ddl.DropSchema | ddl.DropDatabase | ddl.DropObject | ddl.DropExtension)
            return _completed(dictionary, made, stmt) if is_drop else made
    if isinstance(stmt, CreateTableLike):
        raise NotSupportedError(
            "LIKE in a list of definitions is not supported", hint="Execute each statement separately."
        )
    stmt = for_actual_kind(dictionary, stmt)
    if (steps := partition_steps(dictionary, stmt)) is not None:
        return steps.dictionary
    authorize_ddl(dictionary, stmt)
    if isinstance(stmt, CreateDomain | AlterDomain):
        require_independent_domain(dictionary, stmt.new if isinstance(stmt, AlterDomain) else stmt.type)
    require_applicable(dictionary, stmt)
    return _completed(dictionary, direct_effect(dictionary, stmt), stmt)


@overridable
def direct_effect(dictionary: Dictionary, stmt: DdlStatement) -> Dictionary:
    """The dictionary with the objects of a statement changed, and without the users of those that it drops."""
    made = _CHANGES[type(stmt)](dictionary, stmt)
    if made is not dictionary and isinstance(stmt, AlterTable | AlterType):
        return without_lost(dictionary, made, changes_of(dictionary, made, stmt))
    return made


def _completed(dictionary: Dictionary, made: Dictionary, stmt: DdlStatement) -> Dictionary:
    """`made`, in which all other objects have followed those that the statement has changed."""
    if made is dictionary:
        return made
    if renames_relation(stmt) or (isinstance(stmt, AlterType) and isinstance(stmt.action, ddl.RenameType)):
        made = with_dependents(dictionary, made, stmt)  # `with_new_names` has updated the privileges and the types.
    else:
        made = with_dependents(dictionary, with_current_types(dictionary, made, stmt), stmt)
        made = with_owners(dictionary, made, stmt)
    made = with_followed_partitions(dictionary, made, stmt)
    made = with_key_rules(dictionary, made)
    require_ordinary_parents(dictionary, made)
    require_extensions(dictionary, made)
    check_virtual_columns(dictionary, made)
    return made
