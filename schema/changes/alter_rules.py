"""Existence and dependency checks that ALTER TABLE runs before it changes a column or a key."""

from collections.abc import Iterable

from exdbsql.schema.changes.foreign_key_rules import without_foreign_keys
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.object_errors import duplicate_column, in_use, undefined_column
from exdbsql.schema.model.table import Column, ForeignKey, IndexDef, Table, UniqueKey
from exdbsql.schema.model.table_rules import has_unique_key, index_expressions


def column_of(table: Table, name: str) -> Column:
    """The column; ProgrammingError 42703 where there is none."""
    if not table.has_column(name):
        raise undefined_column(name, table.name, table.column_names)
    return table.column(name)


def require_missing_column(table: Table, name: str) -> None:
    """The table has no column of that name (42701)."""
    if table.has_column(name):
        raise duplicate_column(name, table.name)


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
        if columns in lost and columns not in kept:
            dictionary = _without_reference(dictionary, child, foreign_key, f"a key of table {table.name}", cascade)
    return dictionary


def release_indexes(dictionary: Dictionary, names: set[str], *, cascade: bool) -> Dictionary:
    """The dictionary without the foreign keys that need the indexes. Without `cascade`, such a key raises 2BP01."""
    for index in [dictionary.indexes[name] for name in sorted(names)]:
        kept = [other for other in dictionary.indexes_of(index.table) if other.name not in names]
        for child, key in dictionary.referencing(index.table) if index.unique else ():
            is_served = has_unique_key(dictionary.tables[key.parent], key.parent_columns, kept)
            if not is_served and set(key.parent_columns) == set(index.column_names):
                dictionary = _without_reference(dictionary, child, key, f"index {index.name}", cascade)
    return dictionary


def _without_reference(dictionary: Dictionary, child: Table, key: ForeignKey, lost: str, cascade: bool) -> Dictionary:
    if not cascade:
        line = f"constraint {key.name} on table {child.name} depends on it"
        raise in_use(lost, [line], "Use CASCADE to drop it too.")
    freed = without_foreign_keys(dictionary.tables[child.name], [key.name])
    return dictionary.changed(tables=dictionary.tables.set(child.name, freed))
