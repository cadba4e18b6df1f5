"""Hands the statements on partition trees to :mod:`exdbsql.schema.changes.partitions`, which it loads on first use."""

from typing import TYPE_CHECKING

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.partitioning.partition_changes import has_partitioned_tables
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import AttachPartition, DetachPartition

if TYPE_CHECKING:
    from exdbsql.schema.changes.partitions.steps import Steps


def partition_steps(dictionary: Dictionary, statement: ddl.DdlStatement) -> Steps | None:
    """The applied steps of a statement on a partition tree. None for any other statement, and for a step."""
    if statement.is_step or not _names_tree(dictionary, statement):
        return None
    from exdbsql.schema.changes.partitions.recursion import steps_of

    return steps_of(dictionary, statement)


def with_followed_partitions(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """See `with_consistent_trees`."""
    if not has_partitioned_tables(made):
        return made
    from exdbsql.schema.changes.partitions.followers import with_consistent_trees

    return with_consistent_trees(before, made, statement)


def _names_tree(dictionary: Dictionary, statement: ddl.DdlStatement) -> bool:
    match statement:
        case ddl.CreatePartition() | ddl.AttachIndex():
            return True
        case ddl.AlterTable(name, (AttachPartition() | DetachPartition(),)):
            return name in dictionary.tables or not (statement.if_exists or name in dictionary.relation_names())
        case ddl.AlterMaterializedView():
            return False
        case (
            ddl.AlterTable(name)
            | ddl.CreateTrigger(relation=name)
            | ddl.AlterTrigger(_, name)
            | ddl.DropTrigger(_, name)
        ):
            tables = [dictionary.tables.get(name)]
        case ddl.CreateIndex(index):
            tables = [dictionary.tables.get(index.table)]
        case ddl.AlterIndex(name):
            tables = [table_of_index(dictionary, name)]
        case ddl.DropIndex(names):
            tables = [table_of_index(dictionary, one) for one in names]
        case _:
            return False
    return any(table is not None and table.is_in_partition_tree for table in tables)
