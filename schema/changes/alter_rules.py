"""Existence and dependency checks that ALTER TABLE runs before it changes a column or a key."""

from collections.abc import Iterable

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.foreign_key_rules import without_foreign_keys
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.table import Column, IndexDef, Table, UniqueKey
from exdbsql.schema.model.table_rules import has_unique_key, index_expressions


def column_of(table: Table, name: str) -> Column:
    """The column; ProgrammingError 42703 where there is none."""
    if not table.has_column(name):
        message = f'column "{name}" of relation "{table.name}" does not exist'
        hint = did_you_mean(name, table.column_names)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=hint)
    return table.column(name)


def require_missing_column(table: Table, name: str) -> None:
    """The table has no column of that name (42701)."""
    if table.has_column(name):
        message = f'column "{name}" of relation "{table.name}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_COLUMN)


def indexes_using(dictionary: Dictionary, table: str, column: str) -> set[str]:
    """The indexes on the table that need the column: in their keys, expressions or conditions."""
    return {index.name for index in dictionary.indexes_of(table) if column in columns_of_index(index)}


def columns_of_index(index: IndexDef) -> set[str]:
    """All columns that an index needs."""
    found = {part.name for part in index.columns if part.expression is None} | set(index.include)
    return found.union(*(referenced_columns(text) for text, _ in index_expressions(index)))


def require_unreferenced(
    dictionary: Dictionary, table: Table, keys: Iterable[UniqueKey], *, cascade: bool
) -> Dictionary:
    """The dictionary without the foreign keys that need one of `keys`; ProgrammingError 2BP01 where not `cascade`."""
    lost = [set(key.columns) for key in keys]
    kept = [set(key.columns) for key in table.unique_keys if set(key.columns) not in lost]
    for child, foreign_key in dictionary.referencing(table.name) if lost else ():
        columns = set(foreign_key.parent_columns)
        if columns not in lost or columns in kept:
            continue
        if not cascade:
            message = f"cannot drop a key of table {table.name} because other objects depend on it"
            detail = f"constraint {foreign_key.name} on table {child.name} depends on it"
            code = sqlstate.DEPENDENT_OBJECTS_STILL_EXIST
            raise ProgrammingError(message, sqlstate=code, detail=detail, hint="Use CASCADE to drop it too.")
        freed = without_foreign_keys(dictionary.tables[child.name], [foreign_key.name])
        dictionary = dictionary.changed(tables=dictionary.tables.set(child.name, freed))
    return dictionary


def release_indexes(dictionary: Dictionary, names: set[str], *, cascade: bool) -> Dictionary:
    """The dictionary without the foreign keys that need the indexes. Without `cascade`, such a key raises 2BP01."""
    for index in [dictionary.indexes[name] for name in sorted(names)]:
        kept = [other for other in dictionary.indexes_of(index.table) if other.name not in names]
        for child, key in dictionary.referencing(index.table) if index.unique else ():
            is_served = has_unique_key(dictionary.tables[key.parent], key.parent_columns, kept)
            if is_served or set(key.parent_columns) != set(index.column_names):
                continue
            if not cascade:
                message = f"cannot drop index {index.name} because other objects depend on it"
                detail = f"constraint {key.name} on table {child.name} depends on it"
                code = sqlstate.DEPENDENT_OBJECTS_STILL_EXIST
                raise ProgrammingError(message, sqlstate=code, detail=detail, hint="Use CASCADE to drop it too.")
            freed = without_foreign_keys(dictionary.tables[child.name], [key.name])
            dictionary = dictionary.changed(tables=dictionary.tables.set(child.name, freed))
    return dictionary
