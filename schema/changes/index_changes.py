"""Applies CREATE INDEX, ALTER INDEX and DROP INDEX to a dictionary."""

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes.drops import without_relations
from exdbsql.schema.changes.object_renames import rename_index
from exdbsql.schema.changes.type_rules import require_no_composite
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.ddl_statements import AlterIndex, CreateIndex, DropIndex
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import wrong_kind
from exdbsql.schema.model.partition_members import table_of_index
from exdbsql.schema.model.table_rules import complete_index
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
    return dictionary if index == old else dictionary.changed(indexes=dictionary.indexes.set(index.name, index))


def drop_indexes(dictionary: Dictionary, stmt: DropIndex) -> Dictionary:
    """The dictionary without the indexes."""
    for name in stmt.names:
        if table_of_index(dictionary, name) is None:
            _refuse(dictionary, name, if_exists=stmt.if_exists)
    return without_relations(dictionary, stmt.names, cascade=stmt.cascade)


def _refuse(dictionary: Dictionary, name: str, *, if_exists: bool) -> None:
    """Raises unless the index simply does not exist and need not."""
    if name in dictionary.relation_names():
        right = f"Use DROP {dictionary.kind_of_relation(name)} to remove it."
        raise wrong_kind(name, "an index", right)
    if not if_exists:
        message = f'index "{name}" does not exist'
        hint = did_you_mean(name, dictionary.indexes)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)
