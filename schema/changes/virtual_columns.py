"""PostgreSQL's restrictions on virtual generated columns.

Rows hold the values of such a column like those of a stored one. Its expression is immutable, so a query cannot tell.
The catalogs call it stored, because the tools for PostgreSQL 15 take any other expression for a default.
"""

from collections.abc import Iterator

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import user_type
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import referenced_columns


def check_virtual_columns(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if a virtual column of a changed table has a user-defined type, a key or an index."""
    indexes = filter(None, map(made.indexes.get, before.indexes.changed_keys(made.indexes)))
    tables = [new for _, new in changed_tables(before, made)] + [made.tables.get(one.table) for one in indexes]
    for table in filter(None, tables):
        for column in (one for one in table.columns if one.is_virtual):
            if column.domain or user_type(column):
                kind = "domain" if column.domain else "user-defined"
                raise NotSupportedError(f'virtual generated column "{column.name}" cannot have a {kind} type')
            for what, names in _keys(table, made):
                if column.name in names:
                    raise NotSupportedError(f"{what} on virtual generated columns are not supported")


def _keys(table: Table, dictionary: Dictionary) -> Iterator[tuple[str, tuple[str, ...]]]:
    for key in table.unique_keys:
        yield "primary keys" if key == table.declared_primary_key else "unique constraints", key.columns + key.include
    for reference in table.foreign_keys:
        yield "foreign key constraints", reference.columns
    for index in dictionary.indexes_of(table.name):
        read = (name for text, _ in index_expressions(index) for name in referenced_columns(text))
        yield "indexes", (*(one.name for one in index.columns if one.expression is None), *index.include, *read)
