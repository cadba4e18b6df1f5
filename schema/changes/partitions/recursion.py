"""Turns a statement on a partition tree into steps on single tables."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.ownership import authorize_ddl
from exdbsql.schema.changes.partitions.alter import alter_tree
from exdbsql.schema.changes.partitions.attachment import create_partition
from exdbsql.schema.changes.partitions.copies import attach_index, copy_new_members, copy_trigger, follow_rename
from exdbsql.schema.changes.partitions.referenced_keys import check_referenced_keys
from exdbsql.schema.changes.partitions.steps import Steps
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.objects.object_errors import required_by
from exdbsql.schema.model.partitioning.partition_members import index_subtree_of, row_triggers, table_of_index
from exdbsql.schema.model.partitioning.partition_tree import original_of, subtree_of
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import DropConstraint
from exdbsql.schema.structures.copies import replace


def steps_of(dictionary: Dictionary, statement: ddl.DdlStatement) -> Steps:
    """Apply a statement that names a table or an index of a partition tree."""
    authorize_ddl(dictionary, statement)
    steps = Steps(dictionary, statement)
    match statement:
        case ddl.CreatePartition():
            create_partition(steps, statement)
        case ddl.AlterTable():
            alter_tree(steps, statement)
        case ddl.CreateIndex():
            _create_index(steps, statement)
        case ddl.AttachIndex():
            attach_index(steps, statement)
        case ddl.AlterIndex(old, new) if table := table_of_index(dictionary, old):
            steps.run(statement)
            follow_rename(steps, dictionary, table.name, "index", old, new)
        case ddl.DropIndex():
            _drop_indexes(steps, statement)
        case ddl.CreateTrigger():
            _create_trigger(steps, statement)
        case ddl.AlterTrigger() | ddl.DropTrigger():
            _change_trigger(steps, statement)
    check_referenced_keys(dictionary, steps.dictionary, statement)
    return steps


def _create_index(steps: Steps, statement: ddl.CreateIndex) -> None:
    before, name = steps.dictionary, statement.index.table
    if statement.concurrently and steps.table(name).partition_key is not None:
        raise NotSupportedError(f'cannot create index on partitioned table "{name}" concurrently')
    steps.run(statement)
    if not statement.only:
        copy_new_members(steps, before, name, statement.role)


def _drop_indexes(steps: Steps, statement: ddl.DropIndex) -> None:
    dictionary = steps.dictionary
    tables = {one: steps.table(dictionary.indexes[one].table) for one in statement.names if one in dictionary.indexes}
    copies = {copy: of for name, table in tables.items() for of, copy in index_subtree_of(dictionary, table, name)[1:]}
    for name, table in tables.items():
        if name not in copies and (original := original_of(table, name)):
            raise _required(f"index {name}", f"index {original}")
    indexes = [one for one in copies if one in dictionary.indexes]
    steps.run(replace(statement, names=(*statement.names, *indexes), role=SUPERUSER))
    for name, table in copies.items():
        if name not in dictionary.indexes:
            steps.alter(table.name, DropConstraint(name, cascade=statement.cascade))


def _create_trigger(steps: Steps, statement: ddl.CreateTrigger) -> None:
    before, trigger = steps.dictionary, statement.trigger
    table = steps.table(trigger.relation)
    if trigger.for_each_row and (trigger.old_table or trigger.new_table):
        kind = "partitioned tables" if table.partition_key else "partitions"
        raise NotSupportedError(f"ROW triggers with transition tables are not supported on {kind}")
    steps.run(statement)
    if table.partition_of and trigger.name in row_triggers(before, table.partition_of.parent):
        message = f'trigger "{trigger.name}" for relation "{table.name}" is an internal or a child trigger'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    if trigger.for_each_row:
        for partition in steps.partitions(table.name):
            copy_trigger(steps, trigger, partition, replaces=statement.or_replace)
    elif trigger.name in row_triggers(before, table.name):
        for one in subtree_of(before, table)[1:]:
            steps.run(ddl.DropTrigger(trigger.name, one.name))


def _change_trigger(steps: Steps, statement: ddl.AlterTrigger | ddl.DropTrigger) -> None:
    before, table, name = steps.dictionary, steps.table(statement.relation), statement.name
    steps.run(statement)
    if table.partition_of and name in row_triggers(before, parent := table.partition_of.parent):
        if isinstance(statement, ddl.DropTrigger):
            raise _required(f"trigger {name} on table {table.name}", f"trigger {name} on table {parent}")
        hint = f'Rename the trigger on the partitioned table "{parent}" instead.'
        raise NotSupportedError(f'cannot rename trigger "{name}" on table "{table.name}"', hint=hint)
    for one in subtree_of(before, table)[1:] if name in row_triggers(before, table.name) else ():
        steps.run(replace(statement, relation=one.name, role=SUPERUSER))


def _required(copy: str, original: str) -> ProgrammingError:
    return required_by(copy, original, f"You can drop {original} instead.")
