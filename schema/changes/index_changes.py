"""Creates and alters indexes. An EXCLUDE constraint is an entry among them, under the constraint's name."""

from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.changes.renames import rename_index
from exdbsql.schema.changes.type_rules import require_no_composite
from exdbsql.schema.errors import DdlNotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import IndexDef, Table, TableKind
from exdbsql.schema.model.statements.ddl_statements import AlterIndex, CreateIndex
from exdbsql.schema.model.table_rules import TakenNames, complete_index, require_new_constraint
from exdbsql.schema.structures.copies import replace


def create_index(dictionary: Dictionary, stmt: CreateIndex) -> Dictionary:
    """The dictionary with the index."""
    taken = dictionary.relation_names()
    if stmt.if_not_exists and stmt.index.name in taken:
        return dictionary
    refuse_system_relation(stmt.index.table, "an index on")
    index = complete_index(stmt.index, dictionary.table(stmt.index.table), taken)
    require_no_composite(index.name, dictionary.types)
    return dictionary.changed(indexes=dictionary.indexes.set(index.name, index))


def alter_index(dictionary: Dictionary, stmt: AlterIndex) -> Dictionary:
    """The dictionary with the index renamed, or with its options changed. The index of a key has no options."""
    if not stmt.options or stmt.name not in dictionary.relation_names():
        return rename_index(dictionary, stmt)
    if (old := dictionary.indexes.get(stmt.name)) is None:
        return dictionary
    kept = (pair for pair in old.options if pair[0] not in dict(stmt.options))
    options = (*kept, *((name, value) for name, value in stmt.options if value is not None))
    index = complete_index(replace(old, options=options), dictionary.table(old.table), ())
    return with_entry(dictionary, "indexes", index.name, index)


def add_exclusion(dictionary: Dictionary, table: Table, index: IndexDef) -> Dictionary:
    """The dictionary with the constraint. The engine checks its method and operators."""
    if table.kind is TableKind.DISTRIBUTED:
        raise DdlNotSupportedError(
            f"an EXCLUDE constraint on DISTRIBUTED table {table.name} is not supported",
            hint="Nodes write to such a table without seeing each other's rows. Use a replicated or LOCAL table.",
        )
    names = dictionary.constraint_names(table)
    if index.name:
        require_new_constraint(table.name, index.name, table.constraint_names)
    index = complete_index(replace(index, table=table.name), table, TakenNames(dictionary.relation_names(), names))
    require_no_composite(index.name, dictionary.types)
    return dictionary.changed(indexes=dictionary.indexes.set(index.name, index))
