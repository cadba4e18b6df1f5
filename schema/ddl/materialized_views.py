"""Parses the DDL of materialized views.

A session binds the query of CREATE MATERIALIZED VIEW and logs the statement with column types, which is the form that
is read here. REFRESH logs a change of state as ``ALTER MATERIALIZED VIEW name WITH [NO] DATA``.
"""

from dataclasses import replace

from exdbsql.schema.ddl.alter import read_alter_table
from exdbsql.schema.ddl.names import read_dropped, read_relation_name
from exdbsql.schema.ddl.storage import accept_view_parameters, read_collation
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import StorageSetting
from exdbsql.schema.model.table_rules import require_new_column
from exdbsql.schema.model.text.queries import canonical_query
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.type_names import read_declared_type
from exdbsql.schema.types.utility_reader import UtilityReader


def read_materialized_view_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """Consume CREATE, ALTER or DROP MATERIALIZED VIEW, if it comes next."""
    if reader.accept("create", "materialized", "view"):
        return _read_create(reader)
    if reader.accept("drop", "materialized", "view"):
        return ddl.DropMaterializedView(*read_dropped(reader, read_relation_name))
    if not reader.accept("alter", "materialized", "view"):
        return None
    if reader.peek() == "with":
        return ddl.AlterMaterializedView(
            read_relation_name(reader), (StorageSetting(),), is_populated=read_with_data(reader)
        )
    altered = read_alter_table(reader)
    return ddl.AlterMaterializedView(altered.name, altered.actions, altered.if_exists)


def read_with_data(reader: UtilityReader) -> bool:
    """Consume an optional WITH [NO] DATA."""
    return reader.accept("with", "data") or not reader.accept("with", "no", "data")


def read_query(reader: UtilityReader) -> str:
    """Consume AS and a query, up to a final WITH [NO] DATA. Return the canonical text."""
    reader.expect("as")
    start = reader.start
    while reader.key != END:
        if reader.token(3) is None and (reader.next_is("with", "data") or reader.next_is("with", "no", "data")):
            break
        reader.take()
    return reader.parsed((start, reader.end), canonical_query)


def _read_create(reader: UtilityReader) -> ddl.CreateMaterializedView:
    name = read_relation_name(reader)
    if not reader.accept("("):
        raise reader.unsupported("CREATE MATERIALIZED VIEW in a list of definitions", hint="Execute it separately.")
    columns: dict[str, Column] = {}
    while not columns or reader.accept(","):
        column = reader.name("a column")
        require_new_column(column, list(columns))
        base, domain = base_and_domain(read_declared_type(reader))
        columns[column] = Column(column, base, domain=domain, collation=read_collation(reader))
    reader.expect(")")
    storage = accept_view_parameters(reader)
    table = Table(0, name, TableKind.REPLICATED, tuple(columns.values()), query=read_query(reader), is_populated=False)
    return ddl.CreateMaterializedView(replace(table, storage=storage))
