"""Drops the columns, defaults and constraints that depend on a dropped type or sequence."""

from exdbsql.schema.changes.alter_changes import drop_column, with_table
from exdbsql.schema.changes.table_changes import drop_tables
from exdbsql.schema.changes.type_rules import tables_with_type
from exdbsql.schema.model.ddl_statements import DropTable
from exdbsql.schema.model.dependencies import user_type
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.partition_members import key_columns
from exdbsql.schema.model.partition_tree import with_partitions
from exdbsql.schema.model.references import referenced_relations, referenced_types
from exdbsql.schema.model.table import Column, Table
from exdbsql.schema.structures.copies import replace


def without_uses_of_type(dictionary: Dictionary, name: str) -> Dictionary:
    """The dictionary without what needs the enum type."""
    dictionary = dictionary.changed()  # The replay of logged text must reach the version of its writer.
    keyed = [one for one in map(dictionary.table, tables_with_type(dictionary, name)) if _is_in_key(one, name)]
    dictionary = drop_tables(
        dictionary, DropTable(tuple(one.name for one in with_partitions(dictionary, keyed)), cascade=True)
    )
    for table_name in tables_with_type(dictionary, name):
        for column in dictionary.table(table_name).columns:
            if dictionary.table(table_name).has_column(column.name) and _is_of_type(column, name):
                dictionary = drop_column(dictionary, table_name, column.name)
        dictionary = _without_expressions_of(dictionary, table_name, name)
    return dictionary


def _is_in_key(table: Table, name: str) -> bool:
    """Whether the partition key of a table needs a type."""
    parts = table.partition_key.parts if table.partition_key else ()
    in_casts = any(name in referenced_types(part.expression) for part in parts if part.expression)
    return in_casts or any(_is_of_type(table.column(one), name) for one in key_columns(table))


def _is_of_type(column: Column, name: str) -> bool:
    enum = user_type(column)
    if enum is not None and enum.name == name:
        return True
    return column.generated is not None and name in referenced_types(column.generated)


def _without_expressions_of(dictionary: Dictionary, table_name: str, name: str) -> Dictionary:
    table = dictionary.table(table_name)
    columns = tuple(
        replace(c, default=None) if c.default is not None and name in referenced_types(c.default) else c
        for c in table.columns
    )
    checks = tuple(check for check in table.checks if name not in referenced_types(check.expression))
    made = replace(table, columns=columns, checks=checks)
    return dictionary if made == table else with_table(dictionary, made)


def without_defaults_from(dictionary: Dictionary, sequences: set[str]) -> Dictionary:
    """The dictionary without the defaults that take values from the sequences."""
    tables = dictionary.tables
    for name in sorted({table for one in sequences for table in dictionary.references.keys(("name", one), "tables")}):
        columns = tuple(
            replace(one, default=None) if one.default and sequences & referenced_relations(one.default) else one
            for one in tables[name].columns
        )
        tables = tables if columns == tables[name].columns else tables.set(name, replace(tables[name], columns=columns))
    return dictionary if tables is dictionary.tables else dictionary.changed(tables=tables)
