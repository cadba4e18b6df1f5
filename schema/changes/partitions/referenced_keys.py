"""Keeps foreign keys from relying on a unique key that was created with ONLY, and that some leaves still lack."""

from collections.abc import Sequence

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.edges import matching_keys
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import in_use
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.partitioning.partition_tree import is_valid_index, original_of
from exdbsql.schema.model.statements.ddl_statements import DdlStatement, DropIndex


def check_referenced_keys(before: Dictionary, made: Dictionary, statement: DdlStatement) -> None:
    """Check the result of a whole statement. Between its steps, a key may lack copies."""
    losers = [table_of_index(before, name) for name in statement.names] if isinstance(statement, DropIndex) else []
    for old, new in changed_tables(before, made):
        if new is None:
            continue
        if old is not None and new.unique_keys != old.unique_keys:
            losers.append(new)
        for key in new.foreign_keys:
            is_new = (old is None or key not in old.foreign_keys) and not original_of(new, key.name, "foreign key")
            if is_new and _lacks_key(made, made.tables.get(key.parent), key.parent_columns):
                message = f'there is no unique constraint matching given keys for referenced table "{key.parent}"'
                raise ProgrammingError(message, sqlstate=sqlstate.INVALID_FOREIGN_KEY)
    for table in filter(None, losers):
        for child, key in made.referencing(table.name):
            if _lacks_key(made, made.tables[table.name], key.parent_columns):
                line = f"constraint {key.name} on table {child.name} depends on it"
                raise in_use(f"a key of table {table.name}", [line], hint=None)


def _lacks_key(dictionary: Dictionary, table: Table | None, columns: Sequence[str]) -> bool:
    if table is None or table.partition_key is None:
        return False
    return not any(is_valid_index(dictionary, table, name) for name in matching_keys(dictionary, table, columns))
