"""The table locks that DDL takes in a partition tree, as in PostgreSQL."""

from exdbsql.schema.isolation.lock_modes import ACCESS_EXCLUSIVE_LOCK, ACCESS_SHARE_LOCK, SHARE_UPDATE_EXCLUSIVE_LOCK
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, default_partition, subtree_of
from exdbsql.schema.model.statements.ddl_actions import AttachPartition, DetachPartition, RenameTable
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    CreatePartition,
    CreateView,
    DdlStatement,
    DropTable,
)


def locks_in_trees(dictionary: Dictionary, statement: DdlStatement, named: list[Table], mode: int) -> dict[int, int]:
    """The lock modes by table ID for a statement that needs `mode` on the tables that it names. Parents come first."""
    locks: dict[int, int] = {}
    match statement:
        case CreatePartition(table) if table.name not in dictionary.tables:
            return _for_new_bounds(dictionary, statement.parent, "", ACCESS_EXCLUSIVE_LOCK)
        case AlterTable(parent, (AttachPartition(name) | DetachPartition(name, "concurrently" | "finalize"),)):
            return _for_new_bounds(dictionary, parent, name, SHARE_UPDATE_EXCLUSIVE_LOCK)
        case AlterTable(parent, (DetachPartition(name),)):
            return _for_new_bounds(dictionary, parent, name, ACCESS_EXCLUSIVE_LOCK)
        case AlterTable(_, (RenameTable(),)) | CreateView():
            return {table.id: mode for table in named}
        case DropTable():
            for place in filter(None, (table.partition_of for table in named)):
                wanted = _for_new_bounds(dictionary, place.parent, "", mode)
                locks |= {one: max(found, locks.get(one, found)) for one, found in wanted.items()}
    tables = named if statement.only else [one for table in named for one in subtree_of(dictionary, table)]
    return locks | {table.id: mode for table in tables}


def _for_new_bounds(dictionary: Dictionary, name: str, partition: str, mode: int) -> dict[int, int]:
    """The locks for a table that gains or loses a partition. That also changes what its default partition accepts."""
    if (parent := dictionary.tables.get(name)) is None:
        return {}
    tops = filter(None, (default_partition(dictionary, parent), dictionary.tables.get(partition)))
    return {
        **{one.id: ACCESS_SHARE_LOCK for one in reversed(ancestors_of(dictionary, parent))},
        parent.id: mode,
        **{one.id: ACCESS_EXCLUSIVE_LOCK for top in tops for one in subtree_of(dictionary, top)},
    }
