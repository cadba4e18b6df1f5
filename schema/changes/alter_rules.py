"""The checks that precede and follow a change of a table."""

from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.foreign_key_rules import complete_foreign_keys
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.counters import check_successor
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import duplicate_column, undefined_column
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.table_rules import TakenNames, complete_table
from exdbsql.schema.structures.copies import replace


def column_of(table: Table, name: str) -> Column:
    """The column; ProgrammingError 42703 where there is none."""
    if not table.has_column(name):
        raise undefined_column(name, table.name, table.column_names)
    return table.column(name)


def require_missing_column(table: Table, name: str) -> None:
    """The table has no column of that name (42701)."""
    if table.has_column(name):
        raise duplicate_column(name, table.name)


def with_table(dictionary: Dictionary, table: Table, **parts: Any) -> Dictionary:
    """The dictionary with the table of that name replaced, its rules checked, unnamed constraints named."""
    old = dictionary.tables[table.name]
    own = {table.name, *(key.name for key in old.unique_keys)}
    sequences = parts.get("sequences", dictionary.sequences)
    taken = TakenNames(dictionary.relation_names(), sequences, freed=own)
    table = complete_foreign_keys(complete_table(table, taken, dictionary.tables_with_constraint), dictionary)
    check_successor(old, table)
    return dictionary.changed(tables=dictionary.tables.set(table.name, table), **parts)


def with_column(table: Table, name: str, **fields: Any) -> Table:
    """The table with other fields in one column."""
    return replace(table, columns=tuple(replace(one, **fields) if one.name == name else one for one in table.columns))


def column_error(
    table: Table, name: str, problem: str, code: str = sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE
) -> ProgrammingError:
    """The error for a column to which an action does not apply."""
    return ProgrammingError(f'column "{name}" of relation "{table.name}" {problem}', sqlstate=code)
