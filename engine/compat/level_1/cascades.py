"""How CASCADE dropped the uses of types and sequences at level 1. A replay must reach the version of its writer."""

from collections.abc import Callable, Collection

from exdbsql.engine.compat.level import LEVEL_1
from exdbsql.schema.changes.alter_changes import drop_column, with_table
from exdbsql.schema.changes.composite_changes import without_columns_of
from exdbsql.schema.changes.namespace_changes import without_schemas
from exdbsql.schema.changes.object_changes import drop_sequences
from exdbsql.schema.changes.ownership import members_of
from exdbsql.schema.changes.type_rules import tables_with_type
from exdbsql.schema.model.ddl_statements import DropSequence
from exdbsql.schema.model.dependencies import user_type
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import referenced_relations, referenced_types
from exdbsql.schema.model.table import Column
from exdbsql.schema.structures.copies import replace


@LEVEL_1.replaces(without_columns_of)
def _without_uses_of_type(current: Callable[..., Dictionary], dictionary: Dictionary, name: str) -> Dictionary:
    dictionary = dictionary.changed()
    for table in map(dictionary.table, tables_with_type(dictionary, name)):
        if table.is_in_partition_tree:  # Only a start-up schema has one.
            continue
        for column in table.columns:
            if dictionary.table(table.name).has_column(column.name) and _is_of_type(column, name):
                dictionary = drop_column(dictionary, table.name, column.name)
        dictionary = _without_expressions_of(dictionary, table.name, name)
    return current(dictionary, name)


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


@LEVEL_1.replaces(drop_sequences)
def _drop_sequences(current: Callable[..., Dictionary], dictionary: Dictionary, statement: DropSequence) -> Dictionary:
    gone = {name for name in statement.names if name in dictionary.sequences and statement.cascade}
    return current(_without_defaults_from(dictionary, gone), statement)


@LEVEL_1.replaces(without_schemas)
def _without_schemas(current: Callable[..., Dictionary], dictionary: Dictionary, gone: Collection[str]) -> Dictionary:
    sequences = {key.name for key in members_of(dictionary, gone) if key.kind == "sequence"}
    return current(_without_defaults_from(dictionary, sequences), gone)


def _without_defaults_from(dictionary: Dictionary, sequences: set[str]) -> Dictionary:
    """The dictionary without the defaults that take values from the sequences."""
    tables = dictionary.tables
    for name in sorted({table for one in sequences for table in dictionary.references.keys(("name", one), "tables")}):
        columns = tuple(
            replace(one, default=None) if one.default and sequences & referenced_relations(one.default) else one
            for one in tables[name].columns
        )
        tables = tables if columns == tables[name].columns else tables.set(name, replace(tables[name], columns=columns))
    return dictionary if tables is dictionary.tables else dictionary.changed(tables=tables)
