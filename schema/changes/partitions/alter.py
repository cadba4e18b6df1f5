"""Applies ALTER TABLE to a table and to the partitions below it."""

from collections.abc import Iterator, Sequence

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.action_order import in_steps
from exdbsql.schema.changes.alter_changes import ordered
from exdbsql.schema.changes.partitions.attachment import attach, detach
from exdbsql.schema.changes.partitions.copies import copy_new_members, follow_rename
from exdbsql.schema.changes.partitions.keys import require_outside_key
from exdbsql.schema.changes.partitions.steps import Steps
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_table
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Check, ForeignKey, Table, UniqueKey
from exdbsql.schema.model.partitioning.partition_members import row_triggers
from exdbsql.schema.model.partitioning.partition_tree import copy_of, original_of, parent_of, partitions_of
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements.ddl_actions import AlterAction
from exdbsql.schema.model.statements.ddl_statements import AlterTable
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.recursion import recursive


def alter_tree(steps: Steps, statement: AlterTable) -> None:
    """Apply the actions in their order. Each reaches all partitions before the next one starts."""
    for group in in_steps(ordered(steps.dictionary, statement).actions):
        before, table = steps.dictionary, steps.table(statement.name)
        if (parent := parent_of(before, table)) is not None:
            for action in group:
                _check_on_partition(parent, table, action)
        match group[0]:
            case actions.AttachPartition(name, bound):
                attach(steps, table, name, bound)
            case actions.DetachPartition() as action:
                detach(steps, table, action)
            case actions.RenameTable():
                steps.run(statement)
            case actions.RenameConstraint(old, new) if not _check_named(table, old):
                steps.run(statement)
                is_foreign = any(key.name == old for key in table.foreign_keys)
                follow_rename(steps, before, table.name, "foreign key" if is_foreign else "index", old, new)
            case actions.UseIndex(new, old) as action if original_of(table, old):
                _alter(steps, statement, table.name, group)
                follow_rename(steps, before, table.name, "index", old, new or old)
            case _:
                _alter(steps, statement, table.name, group)
                if not statement.only:
                    copy_new_members(steps, before, table.name, statement.role)


@recursive
def _alter(steps: Steps, statement: AlterTable, name: str, group: Sequence[AlterAction]) -> None:
    before, old = steps.dictionary, steps.table(name)
    for action in group if old.partition_key else ():
        _check_on_partitioned(before, old, action, only=statement.only)
    if isinstance(group[0], actions.DropColumn) and old.has_column(group[0].name):
        for below in steps.partitions(name):  # They go first, because their defaults may use the column's sequence.
            _alter(steps, statement, below, group)
    steps.alter(name, *group, role=statement.role)
    new = steps.table(name)
    # The copy of a key or foreign key follows its original even with ONLY.
    if statement.only and not isinstance(group[0], actions.DropConstraint | actions.AlterConstraint):
        return
    for partition in map(steps.table, steps.partitions(name)):
        inherited = [one for action in group for one in _inherited(before, old, new, partition, action)]
        for step in in_steps(inherited):
            _alter(steps, statement, partition.name, step)


def _inherited(
    dictionary: Dictionary, old: Table, new: Table, partition: Table, action: AlterAction
) -> Iterator[AlterAction]:
    """The actions on a partition for one that has turned its parent from `old` into `new`."""
    match action:
        case actions.AddColumn() | actions.AddConstraint():
            yield from _additions(old, new, partition)
        case actions.RenameColumn() | actions.SetType():
            yield action
        case actions.SetDefault() | actions.SetNotNull() | actions.DropExpression() | actions.SetExpression():
            yield action
        case actions.DropConstraint(name) | actions.ValidateConstraint(name) | actions.AlterConstraint(name):
            if name in old.constraint_names and (copy := _constraint_copy(old, partition, name)):
                yield replace(action, name=copy)
        case actions.RenameConstraint(name, new_name):
            yield actions.RenameConstraint(sibling_name(partition.name, name), sibling_name(partition.name, new_name))
        case actions.StorageSetting(has_effect=True):
            yield action
        case actions.SetFiring(includes_keys=True):
            yield action
        case actions.SetFiring():
            names = (one for one in row_triggers(dictionary, old.name) if action.name in (None, one))
            yield from (replace(action, name=one) for one in names)


def _constraint_copy(parent: Table, partition: Table, name: str) -> str | None:
    if _check_named(parent, name):
        return sibling_name(partition.name, name)
    return copy_of(partition, name, "foreign key") or copy_of(partition, name)


def _additions(old: Table, new: Table, partition: Table) -> Iterator[AlterAction]:
    """New columns, checks and NOT NULL constraints. A partition's equal check of the same name becomes the copy."""
    checks = [replace(one, name=sibling_name(partition.name, one.name)) for one in new.checks if one not in old.checks]
    own = {(one.name, one.expression, is_valid) for one in partition.checks for is_valid in (one.is_valid, False)}
    added = tuple(actions.AddConstraint(one) for one in checks if (one.name, one.expression, one.is_valid) not in own)
    if len(new.columns) > len(old.columns):
        yield actions.AddColumn(new.columns[-1], added)
        return
    yield from added
    for former, column in zip(old.columns, new.columns, strict=True):
        if column.not_null and not former.not_null:
            yield actions.SetNotNull(column.name, not_null=True)


def _check_named(table: Table, name: str) -> Check | None:
    """The CHECK of a table that has this name in any schema."""
    return next((one for one in table.checks if one.name == sibling_name(table.name, name)), None)


def _check_on_partition(parent: Table, table: Table, action: actions.AlterAction) -> None:
    """Check an action of a statement that names a partition."""
    match action:
        case actions.AddColumn():
            raise ProgrammingError("cannot add column to a partition", sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        case actions.DropColumn(name) if table.has_column(name):
            raise invalid_table(f'cannot drop inherited column "{name}"')
        case actions.RenameColumn(name) if table.has_column(name):
            raise invalid_table(f'cannot rename inherited column "{name}"')
        case actions.SetType(name) | actions.SetExpression(name) if table.has_column(name):
            raise invalid_table(f'cannot alter inherited column "{name}"')
        case actions.DropExpression(name) if table.has_column(name):
            raise invalid_table("cannot drop generation expression from inherited column")
        case actions.SetNotNull(name, False) if parent.has_column(name) and parent.column(name).not_null:
            raise invalid_table(f'column "{name}" is marked NOT NULL in parent table')
        case actions.RenameConstraint(name) if _check_named(parent, name):
            raise invalid_table(f'cannot rename inherited constraint "{name}"')
        case actions.DropConstraint(name) if name in table.constraint_names:
            if _check_named(parent, name) or original_of(table, name) or original_of(table, name, "foreign key"):
                raise invalid_table(f'cannot drop inherited constraint "{name}" of relation "{table.name}"')
        case actions.StorageSetting(counters=counters) if counters not in (None, table.counters):
            raise invalid_table(f'table "{table.name}" must have the same counters as table "{parent.name}"')
        case actions.AlterConstraint(name) if original := original_of(table, name, "foreign key"):
            raise ProgrammingError(
                f'cannot alter constraint "{name}" on relation "{table.name}"',
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                detail=f'Constraint "{name}" is derived from constraint "{original}" of relation "{parent.name}".',
            )


def _check_on_partitioned(dictionary: Dictionary, table: Table, action: actions.AlterAction, *, only: bool) -> None:
    """Check an action that a partitioned table gets from the statement or from its own parent."""
    match action:
        case actions.DropColumn(name):
            require_outside_key(table, name, "drop")
        case actions.SetType(name):
            require_outside_key(table, name, "alter")
        case actions.UseIndex():
            raise NotSupportedError("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables")
        case actions.AddColumn(column) if column.identity and partitions_of(dictionary, table):
            raise invalid_table("cannot recursively add identity column to table that has child tables")
        case actions.AddConstraint(no_inherit=True):
            raise invalid_table(f'cannot add NO INHERIT constraint to partitioned table "{table.name}"')
        case actions.AddConstraint(ForeignKey() as key) if only or not key.is_valid:
            what = "use ONLY for" if only else "add NOT VALID"
            message = (
                f'cannot {what} foreign key on partitioned table "{table.name}" referencing relation "{key.parent}"'
            )
            raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    for partition in partitions_of(dictionary, table) if only else ():
        if problem := _problem_of_only(table, partition, action):
            raise invalid_table(problem, hint="Do not specify the ONLY keyword.")


def _problem_of_only(table: Table, partition: Table, action: actions.AlterAction) -> str | None:
    nullable = {column.name for column in partition.columns if not column.not_null}
    not_added = "constraint must be added to child tables too"
    not_removed = "cannot remove constraint from only the partitioned table when partitions exist"
    problem = None
    match action:
        case actions.AddColumn():
            problem = "column must be added to child tables too"
        case actions.StorageSetting(counters=counters) if counters not in (None, table.counters):
            problem = "counters must be added to child tables too"
        case actions.DropColumn(name) if table.has_column(name):
            problem = "cannot drop column from only the partitioned table when partitions exist"
        case actions.RenameColumn(name):
            problem = f'inherited column "{name}" must be renamed in child tables too'
        case actions.SetType(name):
            problem = f'type of inherited column "{name}" must be changed in child tables too'
        case actions.SetExpression():
            problem = "generation expression must be changed in child tables too"
        case actions.DropExpression():
            raise NotSupportedError("ALTER TABLE / DROP EXPRESSION must be applied to child tables too")
        case actions.SetNotNull(name, not_null) if name in nullable or not not_null:
            problem = not_added if not_null else not_removed
        case actions.AddConstraint(UniqueKey() as key, True) if nullable.intersection(key.columns):
            problem = not_added
        case actions.AddConstraint(Check()):
            problem = not_added
        case actions.DropConstraint(name) if _check_named(table, name):
            problem = not_removed
        case actions.RenameConstraint(name) if _check_named(table, name):
            problem = f'inherited constraint "{name}" must be renamed in child tables too'
        case actions.ValidateConstraint(name) if (check := _check_named(table, name)) and not check.is_valid:
            problem = "constraint must be validated on child tables too"
    return problem
