"""Dispatches a DDL statement to the function that applies it."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.changes import (
    extension_changes,
    materialized_views,
    namespace_changes,
    object_changes,
    policy_changes,
    publication_changes,
    routine_changes,
    schema_objects,
    trigger_changes,
)
from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.changes.check_zones import with_marked_domain, with_marked_table
from exdbsql.schema.changes.collation_changes import with_key_rules
from exdbsql.schema.changes.composite_changes import with_current_types
from exdbsql.schema.changes.dependents import with_dependents, without_lost
from exdbsql.schema.changes.empty_tables import ReplaceEmptyTables, replace_empty_tables
from exdbsql.schema.changes.enum_changes import alter_domain, alter_type
from exdbsql.schema.changes.extension_uses import require_extensions
from exdbsql.schema.changes.index_changes import alter_index, create_index
from exdbsql.schema.changes.oid_seeds import with_seeds
from exdbsql.schema.changes.other_relations import for_actual_kind
from exdbsql.schema.changes.ownership import authorize_ddl, renames_relation, with_owners
from exdbsql.schema.changes.partition_statements import partition_steps, with_followed_partitions
from exdbsql.schema.changes.privilege_changes import change_access
from exdbsql.schema.changes.relation_changes import drop_relations
from exdbsql.schema.changes.renames import rename_view
from exdbsql.schema.changes.table_changes import create_table
from exdbsql.schema.changes.type_rules import require_independent_domain
from exdbsql.schema.changes.virtual_columns import check_virtual_columns
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import DropOwned
from exdbsql.schema.versioning.overrides import overridable

_CHANGES: Final[dict[type[ddl.DdlStatement], Callable[[Dictionary, Any], Dictionary]]] = {
    ddl.CreateTable: create_table,
    ddl.DropTable: partial(drop_relations, "table"),
    ddl.AlterTable: alter_table,
    ddl.CreateIndex: create_index,
    ddl.AlterIndex: alter_index,
    ddl.DropIndex: partial(drop_relations, "index"),
    ddl.CreateType: object_changes.create_type,
    ddl.AlterType: alter_type,
    ddl.DropType: object_changes.drop_types,
    ddl.CreateDomain: object_changes.create_type,
    ddl.AlterDomain: alter_domain,
    ddl.DropDomain: object_changes.drop_types,
    ddl.CreateSequence: object_changes.create_sequence,
    ddl.AlterSequence: object_changes.alter_sequence,
    ddl.DropSequence: partial(drop_relations, "sequence"),
    ddl.CreateView: object_changes.create_view,
    ddl.AlterView: rename_view,
    ddl.SetViewOptions: object_changes.set_view_options,
    ddl.DropView: partial(drop_relations, "view"),
    ddl.CommentOn: object_changes.comment_on,
    ddl.Respell: object_changes.respell,
    ddl.NoEffect: object_changes.no_effect,
    ddl.CreateMaterializedView: materialized_views.create,
    ddl.AlterMaterializedView: materialized_views.alter,
    ddl.DropMaterializedView: materialized_views.drop,
    ddl.CreatePolicy: policy_changes.create,
    ddl.AlterPolicy: policy_changes.alter,
    ddl.DropPolicy: policy_changes.drop,
    ddl.CommentOnPolicy: policy_changes.comment,
    ddl.CreateTrigger: trigger_changes.create_trigger,
    ddl.AlterTrigger: trigger_changes.rename_trigger,
    ddl.DropTrigger: trigger_changes.drop_trigger,
    ddl.CommentOnTrigger: trigger_changes.comment_on_trigger,
    ddl.CreateRoutine: routine_changes.create_routine,
    ddl.AlterRoutine: routine_changes.alter_routine,
    ddl.DropRoutine: routine_changes.drop_routines,
    ddl.CommentOnRoutine: routine_changes.comment_on_routine,
    ddl.CreateSchema: namespace_changes.create_schema,
    ddl.AlterSchema: namespace_changes.rename_schema,
    ddl.DropSchema: namespace_changes.drop_schemas,
    ddl.SetSchema: namespace_changes.set_schema,
    ddl.CreateDatabase: namespace_changes.create_database,
    ddl.AlterDatabase: namespace_changes.alter_database,
    ddl.DropDatabase: namespace_changes.drop_database,
    ddl.CreateObject: schema_objects.create,
    ddl.AlterObject: schema_objects.alter,
    ddl.AlterMapping: schema_objects.alter,
    ddl.DropObject: schema_objects.drop,
    ddl.CreateExtension: extension_changes.create,
    ddl.AlterExtension: extension_changes.alter,
    ddl.CommentOnExtension: extension_changes.comment,
    ddl.DropExtension: extension_changes.drop,
    ddl.CreatePublication: publication_changes.create,
    ddl.AlterPublication: publication_changes.alter,
}
_SELF_CONTAINED: Final = ddl.NamespaceStatement | ddl.ObjectStatement | ddl.ExtensionStatement | ddl.AlterPublication
"""These statements check their own privileges. Unless they drop objects, they also update the dependent ones."""


@overridable
def apply_ddl(dictionary: Dictionary, stmt: ddl.DdlStatement) -> Dictionary:
    """The dictionary after `stmt`."""
    made = _applied(dictionary, stmt)
    return made if made is dictionary else with_seeds(dictionary, made, stmt)


def _applied(dictionary: Dictionary, stmt: ddl.DdlStatement) -> Dictionary:
    if isinstance(stmt, ddl.AccessChange):
        made = change_access(dictionary, stmt)[0]
        return _completed(dictionary, made, stmt) if isinstance(stmt.action, DropOwned) else made
    if isinstance(stmt, _SELF_CONTAINED):
        made = _CHANGES[type(stmt)](dictionary, stmt)
        is_drop = isinstance(stmt, ddl.DropSchema | ddl.DropDatabase | ddl.DropObject | ddl.DropExtension)
        return _completed(dictionary, made, stmt) if is_drop else made
    if isinstance(stmt, ReplaceEmptyTables):
        return replace_empty_tables(dictionary, stmt)
    if isinstance(stmt, ddl.CreateTableLike):
        raise NotSupportedError(
            "LIKE in a list of definitions is not supported", hint="Execute each statement separately."
        )
    stmt = for_actual_kind(dictionary, stmt)
    if (steps := partition_steps(dictionary, stmt)) is not None:
        return steps.dictionary
    authorize_ddl(dictionary, stmt)
    if isinstance(stmt, ddl.CreateDomain | ddl.AlterDomain):
        require_independent_domain(dictionary, stmt.new if isinstance(stmt, ddl.AlterDomain) else stmt.type)
    materialized_views.require_applicable(dictionary, stmt)
    stmt = with_marked_domain(dictionary, stmt) if stmt.keeps_annotations else stmt
    made = _completed(dictionary, direct_effect(dictionary, stmt), stmt)
    return with_marked_table(dictionary, made, stmt) if stmt.keeps_annotations and made is not dictionary else made


@overridable
def direct_effect(dictionary: Dictionary, stmt: ddl.DdlStatement) -> Dictionary:
    """The dictionary with the objects of a statement changed, and without the users of those that it drops."""
    made = _CHANGES[type(stmt)](dictionary, stmt)
    if made is not dictionary and isinstance(stmt, ddl.AlterTable | ddl.AlterType):
        return without_lost(dictionary, made, changes_of(dictionary, made, stmt))
    return made


def _completed(dictionary: Dictionary, made: Dictionary, stmt: ddl.DdlStatement) -> Dictionary:
    """`made`, in which all other objects have followed those that the statement has changed."""
    if made is dictionary:
        return made
    if renames_relation(stmt) or (isinstance(stmt, ddl.AlterType) and isinstance(stmt.action, ddl.RenameType)):
        made = with_dependents(dictionary, made, stmt)  # `with_new_names` has updated the privileges and the types.
    else:
        made = with_dependents(dictionary, with_current_types(dictionary, made, stmt), stmt)
        made = with_owners(dictionary, made, stmt)
    made = with_followed_partitions(dictionary, made, stmt)
    made = with_key_rules(dictionary, made)
    materialized_views.require_ordinary_parents(dictionary, made)
    require_extensions(dictionary, made)
    check_virtual_columns(dictionary, made)
    return made
