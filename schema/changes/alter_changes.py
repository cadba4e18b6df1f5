"""Applies ALTER TABLE to a dictionary, with one function for each action.

The table keeps its ID. The engine, not this module, validates the existing rows. A rename also updates indexes, foreign
keys of other tables, sequences and comments.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes import alter_identity, renames
from exdbsql.schema.changes.action_order import in_steps, in_valid_order
from exdbsql.schema.changes.alter_rules import column_error, column_of, require_missing_column, with_column, with_table
from exdbsql.schema.changes.drops import without_member
from exdbsql.schema.changes.foreign_key_rules import complete_foreign_keys
from exdbsql.schema.changes.index_changes import add_exclusion
from exdbsql.schema.changes.policy_changes import set_row_security
from exdbsql.schema.changes.relation_changes import has_relation
from exdbsql.schema.changes.replica_identity import before_dropping_not_null, set_replica_identity
from exdbsql.schema.changes.table_changes import added_sequence, with_own_sequence
from exdbsql.schema.changes.trigger_changes import require_no_constraint_trigger, set_firing
from exdbsql.schema.changes.type_rules import require_types
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option, invalid_table
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.counters import check_new_type
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import value_of, with_entries
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.entries.stored_texts import StoredText, with_texts
from exdbsql.schema.model.objects.object_errors import in_use, wrong_kind
from exdbsql.schema.model.objects.table import Check, CommentKey, IndexDef, Table, UniqueKey
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements.ddl_statements import AlterTable
from exdbsql.schema.model.table_rules import (
    refuse_counters_in,
    require_new_constraint,
    require_single_primary_key,
    with_constraints,
)
from exdbsql.schema.model.text.expressions import (
    check_expression,
    default_expression,
    generated_expression,
    referenced_columns,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.versioning.overrides import overridable


def alter_table(dictionary: Dictionary, stmt: AlterTable) -> Dictionary:
    """The dictionary after all actions; its version is one higher, or the same where nothing changed."""
    if stmt.name not in dictionary.tables:
        refuse_system_relation(stmt.name, "altering")
    if not has_relation(dictionary, stmt.name, "table", if_exists=stmt.if_exists):
        return dictionary
    return _with_actions(dictionary, ordered(dictionary, stmt))


def ordered(dictionary: Dictionary, stmt: AlterTable) -> AlterTable:
    """The statement with its actions in the order in which they run."""
    return in_valid_order(stmt, partial(_with_actions, dictionary))


def _with_actions(dictionary: Dictionary, stmt: AlterTable) -> Dictionary:
    made = dictionary
    for step in in_steps(stmt.actions):
        made = _ACTIONS[type(step[0])](made, made.table(stmt.name), *step)
    return made if made is dictionary else replace(made, version=dictionary.version + 1)


def _add_column(dictionary: Dictionary, table: Table, action: actions.AddColumn) -> Dictionary:
    column = action.column
    if table.has_column(column.name):
        if action.if_not_exists:
            return dictionary
        require_missing_column(table, column.name)
    if column.generated is not None:
        generated = [column.name, *(c.name for c in table.columns if c.generated is not None)]
        generated_expression(column.generated, table.name, (*table.column_names, column.name), generated)
    made = replace(table, columns=(*table.columns, column))
    require_types(made, dictionary)
    if column.default is not None:  # PostgreSQL evaluates it even if the table is empty.
        default_expression(column.default, column.type, must_fit=True)
    parts: dict[str, Any] = {}
    if action.sequence is not None:
        made, sequence = with_own_sequence(made, column.name, action.sequence, dictionary.relation_names())
        parts = added_sequence(dictionary, sequence)
    changed = with_table(dictionary, made, **parts)
    for constraint in action.constraints:
        changed = _add_constraint(changed, changed.table(table.name), constraint)
    return changed


def _add_constraint(dictionary: Dictionary, table: Table, action: actions.AddConstraint) -> Dictionary:
    constraint = action.constraint
    for name in action.include:
        column_of(table, name)
    if isinstance(constraint, IndexDef):
        return add_exclusion(dictionary, table, constraint)
    if constraint.name in dictionary.indexes and not isinstance(constraint, UniqueKey):
        require_new_constraint(table.name, constraint.name, dictionary.exclusions_of(table.name))
    if isinstance(constraint, UniqueKey) and action.primary:
        require_single_primary_key(table.name, exists=table.declared_primary_key is not None)
        if constraint.deferrable:
            return with_table(dictionary, replace(table, uniques=(constraint, *table.uniques)))
        return with_table(dictionary, replace(table, primary_key=constraint))
    if isinstance(constraint, UniqueKey):
        return with_table(dictionary, replace(table, uniques=(*table.uniques, constraint)))
    if isinstance(constraint, Check):
        check_expression(constraint.expression, table.name, table.column_names)
        return with_table(dictionary, replace(table, checks=(*table.checks, constraint)))
    return with_table(dictionary, replace(table, foreign_keys=(*table.foreign_keys, constraint)))


def _use_index(dictionary: Dictionary, table: Table, action: actions.UseIndex) -> Dictionary:
    added = _key_of_index(dictionary, table, action)
    others = dictionary.indexes.without((action.index,))
    made = _add_constraint(dictionary.changed(indexes=others), table, added)
    if dictionary.replica_identities.get(table.name) == ("i", action.index) and not action.deferrable:
        made = set_replica_identity(
            made, made.tables[table.name], actions.SetReplicaIdentity("i", added.constraint.name)
        )
    return _after_replacing(dictionary, made, dictionary.indexes[action.index], added.constraint.name)


def _key_of_index(dictionary: Dictionary, table: Table, action: actions.UseIndex) -> actions.AddConstraint:
    """The constraint that replaces the index. Raises ProgrammingError 42704, 55000 or 42809."""
    index = _usable_index(dictionary, table, action.index)
    key = UniqueKey(
        action.name or index.name,
        index.column_names,
        action.deferrable,
        action.initially_deferred,
        nulls_not_distinct=index.nulls_not_distinct and not action.primary,
        is_primary=action.primary and action.deferrable,
        include=index.include if action.keeps_include else (),
    )
    return actions.AddConstraint(key, action.primary)


def _usable_index(dictionary: Dictionary, table: Table, name: str) -> IndexDef:
    index, wrong_state = dictionary.indexes.get(name), sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE
    if name not in dictionary.relation_names():
        message, hint = f'index "{name}" does not exist', did_you_mean(name, dictionary.indexes)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)
    if dictionary.kind_of_relation(name) == "CONSTRAINT" or (index is not None and index.exclusion is not None):
        raise ProgrammingError(f'index "{name}" is already associated with a constraint', sqlstate=wrong_state)
    if index is None:
        raise wrong_kind(name, "an index")
    if index.table != table.name:
        raise ProgrammingError(f'index "{name}" does not belong to table "{table.name}"', sqlstate=wrong_state)
    for is_unfit, problem in (
        (not index.unique, "is not a unique index"),
        (not index.is_plain, "is a partial index or contains expressions"),
        (
            any(c.descending or c.nulls_swapped or c.operator_class for c in index.columns),
            "has a sort order of its own",
        ),
    ):
        if is_unfit:
            detail = "Cannot create a primary key or unique constraint using such an index."
            raise ProgrammingError(f'"{name}" {problem}', sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)
    return index


def _after_replacing(before: Dictionary, made: Dictionary, index: IndexDef, name: str) -> Dictionary:
    """`made`, in which the key `name` has replaced an index, with that index's comment. References must still fit."""
    for child, _ in made.referencing(index.table):
        complete_foreign_keys(child, made)
    comment = before.comments.get(CommentKey("INDEX", index.name))
    return made if comment is None else made.changed(comments=made.comments.set(CommentKey("INDEX", name), comment))


def _with_timing(table: Table, action: actions.AlterConstraint) -> Table:
    """The table with another timing for a foreign key. Raises ProgrammingError 42809 for other constraints."""
    if all(key.name != action.name for key in table.foreign_keys):
        message = f'constraint "{action.name}" of relation "{table.name}" is not a foreign key constraint'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    timing = {"deferrable": action.deferrable, "initially_deferred": action.initially_deferred}
    return with_constraints(table, lambda one: replace(one, **timing) if one.name == action.name else one)


def _alter_constraint(dictionary: Dictionary, table: Table, action: actions.AlterConstraint) -> Dictionary:
    _require_constraint(dictionary, table, action.name)
    made = _with_timing(table, action)
    return dictionary if made == table else with_table(dictionary, made)


def _drop_column(dictionary: Dictionary, table: Table, action: actions.DropColumn) -> Dictionary:
    name = action.name
    if action.if_exists and not table.has_column(name):
        return dictionary
    column_of(table, name)
    if table.on_conflict.column == name and not action.cascade:
        line = f"parameter on_conflict of table {table.name} depends on column {name}"
        raise in_use(f"column {name} of table {table.name}", [line])
    return without_member(dictionary, Ref("column", table.name, name), cascade=action.cascade)


def _require_constraint(dictionary: Dictionary, table: Table, name: str) -> None:
    if name not in table.constraint_names and name not in dictionary.exclusions_of(table.name):
        message = f'constraint "{name}" of relation "{table.name}" does not exist'
        hint = did_you_mean(name, table.constraint_names)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)


def _validate_constraint(dictionary: Dictionary, table: Table, action: actions.ValidateConstraint) -> Dictionary:
    name, valid = action.name, action.is_valid
    _require_constraint(dictionary, table, name)
    if name not in table.constraint_names or any(key.name == name for key in table.unique_keys):
        message = f'constraint "{name}" of relation "{table.name}" is not a foreign key or check constraint'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    made = with_constraints(table, lambda one: replace(one, is_valid=valid) if one.name == name else one)
    return dictionary if made == table else with_table(dictionary, made)


def _set_storage(dictionary: Dictionary, table: Table, action: actions.StorageSetting) -> Dictionary:
    if action.column is not None:
        column_of(table, action.column)
    indexes = [key.name for key in table.unique_keys] + [index.name for index in dictionary.indexes_of(table.name)]
    if action.index is not None and action.index not in indexes:
        message = f'index "{action.index}" for table "{table.name}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=did_you_mean(action.index, indexes))
    made = replace(table, storage=action.storage or table.storage, on_conflict=action.on_conflict or table.on_conflict)
    made = replace(made, on_error=action.on_error or table.on_error)
    if action.counters is not None:
        made = replace(made, counters=action.counters)
        for index in dictionary.indexes_of(table.name):
            refuse_counters_in(index, made)
    if action.strict_conflicts is not None:
        made = replace(made, strict_conflicts=action.strict_conflicts)
    return dictionary if made == table else with_table(dictionary, made)


def _drop_constraint(dictionary: Dictionary, table: Table, action: actions.DropConstraint) -> Dictionary:
    if action.name not in dictionary.constraint_names(table):
        require_no_constraint_trigger(dictionary, table, bare_name(action.name))
        if action.if_exists:
            return dictionary
    _require_constraint(dictionary, table, action.name)
    return without_member(dictionary, Ref("constraint", table.name, action.name), cascade=action.cascade)


def _set_types(dictionary: Dictionary, table: Table, *changes: actions.SetType) -> Dictionary:
    made = table
    for action in changes:
        column_of(table, action.name)
        made = with_column(made, action.name, type=action.type)
        if not action.only_trims:
            _check_retyping(table, action)
            made = with_column(made, action.name, domain=action.domain, collation=action.collation)
    require_types(made, dictionary)
    changed = with_typed_constants(with_table(dictionary, made), dictionary, table.name)
    for action in changes:
        if not action.only_trims and (default := changed.tables[table.name].column(action.name).default):
            default_expression(default, action.type)
        changed = alter_identity.with_sequence_type(changed, made, action.name)
    for child in (changed.tables[table.name], *(child for child, _ in changed.referencing(table.name))):
        complete_foreign_keys(child, changed)
    return changed


def _check_retyping(table: Table, action: actions.SetType) -> None:
    column = table.column(action.name)
    for other in table.columns:
        if other.generated is not None and action.name in referenced_columns(other.generated):
            raise NotSupportedError(
                f"cannot alter type of a column used by a generated column: {other.name}",
                hint="Drop the generated column first.",
            )
    if column.identity is not None and not action.type.is_integer:
        raise invalid_option("identity column type must be smallint, integer, or bigint")
    if action.name in table.counters:
        check_new_type(column, action)
    if action.using is not None:
        check_expression(action.using, table.name, table.column_names, "transform expressions")


@overridable
def with_typed_constants(made: Dictionary, before: Dictionary, table: str) -> Dictionary:
    """`made`, in which the expressions of a retyped table keep their constants and casts."""

    def rewrite(old: StoredText) -> str:
        return before.binder.retyped(old, table, before, made)

    entries = [("tables", table), *(("indexes", one.name) for one in made.indexes_of(table))]
    values = {one: with_texts(one[0], value_of(made, *one), rewrite) for one in entries}
    return replace(made, **with_entries(made, {one: new for one, new in values.items() if new != value_of(made, *one)}))


def _set_default(dictionary: Dictionary, table: Table, action: actions.SetDefault) -> Dictionary:
    column = column_of(table, action.name)
    for refused, what in ((column.generated, "a generated column"), (column.identity, "an identity column")):
        if refused is not None:
            raise column_error(table, action.name, f"is {what}", sqlstate.SYNTAX_ERROR)
    default = None if action.default is None else default_expression(action.default, column.type)
    if default == column.default:
        return dictionary
    return with_table(dictionary, with_column(table, action.name, default=default))


def _set_expression(dictionary: Dictionary, table: Table, action: actions.SetExpression) -> Dictionary:
    column = column_of(table, action.name)
    if column.generated is None:
        raise column_error(table, action.name, "is not a generated column")
    generated = [one.name for one in table.columns if one.generated is not None]
    generated_expression(action.expression, table.name, table.column_names, generated)
    return with_table(dictionary, with_column(table, action.name, generated=action.expression))


def _drop_expression(dictionary: Dictionary, table: Table, action: actions.DropExpression) -> Dictionary:
    column = column_of(table, action.name)
    if column.is_virtual:
        raise NotSupportedError("ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns")
    if column.generated is not None:
        return with_table(dictionary, with_column(table, action.name, generated=None))
    if action.if_exists:
        return dictionary
    raise column_error(table, action.name, "is not a stored generated column")


def _set_not_null(dictionary: Dictionary, table: Table, action: actions.SetNotNull) -> Dictionary:
    column = column_of(table, action.name)
    primary = table.declared_primary_key
    if not action.not_null and primary is not None and action.name in primary.columns:
        raise invalid_table(f'column "{action.name}" is in a primary key')
    if not action.not_null and column.identity is not None:
        raise column_error(table, action.name, "is an identity column", sqlstate.SYNTAX_ERROR)
    if not action.not_null:
        dictionary = before_dropping_not_null(dictionary, table, action.name)
    if column.not_null is action.not_null:
        return dictionary
    return with_table(dictionary, with_column(table, action.name, not_null=action.not_null))


_ACTIONS: dict[type[actions.AlterAction], Callable[..., Dictionary]] = {
    actions.AddColumn: _add_column,
    actions.AddConstraint: _add_constraint,
    actions.UseIndex: _use_index,
    actions.AlterConstraint: _alter_constraint,
    actions.SetExpression: _set_expression,
    actions.DropExpression: _drop_expression,
    actions.DropColumn: _drop_column,
    actions.DropConstraint: _drop_constraint,
    actions.RenameTable: lambda dictionary, table, action: renames.rename_relation(dictionary, table.name, action.name),
    actions.RenameColumn: renames.rename_column,
    actions.RenameConstraint: renames.rename_constraint,
    actions.SetType: _set_types,
    actions.SetDefault: _set_default,
    actions.SetFiring: set_firing,
    actions.SetReplicaIdentity: set_replica_identity,
    actions.SetRowSecurity: set_row_security,
    actions.SetNotNull: _set_not_null,
    actions.ValidateConstraint: _validate_constraint,
    actions.AddIdentity: alter_identity.add_identity,
    actions.SetIdentity: alter_identity.set_identity,
    actions.DropIdentity: alter_identity.drop_identity,
    actions.StorageSetting: _set_storage,
}
