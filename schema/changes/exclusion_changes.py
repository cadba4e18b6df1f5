"""Adds and renames EXCLUDE constraints. Each is an entry among the dictionary's indexes, under the constraint's name."""

from exdbsql.schema.changes.moves import moved_comments
from exdbsql.schema.changes.type_rules import require_no_composite
from exdbsql.schema.errors import DdlNotSupportedError
from exdbsql.schema.lexer.identifiers import check_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.relation_names import TakenNames
from exdbsql.schema.model.table import CommentKey, IndexDef, Table, TableKind
from exdbsql.schema.model.table_rules import complete_index, require_new_constraint, require_new_relation
from exdbsql.schema.structures.copies import replace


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


def rename_exclusion(dictionary: Dictionary, index: IndexDef, name: str) -> Dictionary:
    """The dictionary with the constraint and its index under another name."""
    check_name(name)
    require_new_relation(name, dictionary.relation_names())
    require_new_constraint(index.table, name, dictionary.tables[index.table].constraint_names)
    moves = {
        CommentKey("CONSTRAINT", index.table, index.name): CommentKey("CONSTRAINT", index.table, name),
        CommentKey("INDEX", index.name): CommentKey("INDEX", name),
    }
    indexes = dictionary.indexes.edited([(name, replace(index, name=name))], (index.name,))
    return dictionary.changed(indexes=indexes, comments=moved_comments(dictionary, moves))
