"""Matches tables and columns by name where no layouts connect two dictionaries.

That is the case below feature level 3, and for the definitions of another cluster. A match is only an assumption, so
:mod:`exdbsql.engine.ddl.node_local_rows` reports it and has the original rows saved.
"""

from dataclasses import replace

from exdbsql.engine.ddl.alterations import first_values
from exdbsql.engine.ddl.definition_changes import refuse_by_rows
from exdbsql.engine.txn.altering.rebuilds import same_key
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.types.nested_types import converts_to
from exdbsql.schema.values.date_style import ISO_ONLY


def assumed_table(before: Dictionary, old: Table, made: Dictionary) -> Table | None:
    """The table of `made` with the name of `old`, or else with its ID and a new name.

    A DISTRIBUTED table with an ID that `before` has not assigned is a new one. Its counters restart at 1, so the old
    version vector would make exchanges miss rows (R10).
    """
    named, renamed = made.tables.get(old.name), made.table_by_id(old.id)
    if named is None or named.id >= before.next_table_id:
        if renamed is not None and renamed.name not in before.tables and renamed.kind is old.kind:
            return renamed
        if old.kind is TableKind.DISTRIBUTED:
            return None
    return named if named is not None and named.kind is old.kind else None


def assumed_mapping(before: Dictionary, old: Table, made: Dictionary, new: Table) -> RowMapping | None:
    """Give added columns their defaults. Return None if the key has changed or a column may have been renamed.

    Raises:
        Error: the rows might violate `new`, or a default fails.
    """
    widened = replace(old, columns=tuple(_widened(column, new) for column in old.columns))
    indexes = [replace(index, table=new.name) for index in before.indexes_of(old.name)]
    refuse_by_rows(widened, new, indexes, made.indexes_of(new.name))
    added = [column for column in new.columns if not old.has_column(column.name)]
    gone = {str(column.type) for column in old.columns if not new.has_column(column.name)}
    if not same_key(widened, new) or any(str(column.type) in gone for column in added):
        return None
    values = iter(ISO_ONLY.run(first_values, made, old, made, new) if added else ())

    def source(column: Column) -> Source:
        if not old.has_column(column.name):
            return Source(constant=next(values))
        return Source(old.column_index(column.name), labels=None if old.column(column.name).type == column.type else {})

    return RowMapping(tuple(map(source, new.columns)))


def _widened(column: Column, new: Table) -> Column:
    """The column with its type in `new`, if that has only gained labels or fields."""
    there = new.column(column.name).type if new.has_column(column.name) else column.type
    return replace(column, type=there) if converts_to(column.type, there) else column
