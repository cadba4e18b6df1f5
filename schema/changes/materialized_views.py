"""Applies DDL on materialized views. A materialized view is a table with a query."""

from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.changes.alter_rules import with_table
from exdbsql.schema.changes.object_changes import create_view
from exdbsql.schema.changes.relation_changes import drop_relations
from exdbsql.schema.changes.table_changes import create_table
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import RenameColumn, RenameTable, SetReplicaIdentity, StorageSetting
from exdbsql.schema.structures.copies import replace


def require_materialized_view(dictionary: Dictionary, name: str) -> None:
    """Raise 42809 if the name belongs to another kind of relation."""
    if name in dictionary.relation_names() and (name not in dictionary.tables or not dictionary.tables[name].query):
        raise wrong_kind(name, "a materialized view")


def create(dictionary: Dictionary, statement: ddl.CreateMaterializedView) -> Dictionary:
    """The dictionary after CREATE MATERIALIZED VIEW."""
    if not statement.keeps_annotations:
        columns = tuple(replace(one, domain=None) for one in statement.table.columns)
        statement = replace(statement, table=replace(statement.table, columns=columns))
    create_view(dictionary, ddl.CreateView(View(statement.table.name, statement.table.query or "")))  # Checks names.
    return create_table(dictionary, statement)


def alter(dictionary: Dictionary, statement: ddl.AlterMaterializedView) -> Dictionary:
    """The dictionary after ALTER MATERIALIZED VIEW or REFRESH."""
    require_materialized_view(dictionary, statement.name)
    if statement.is_populated is None:
        return alter_table(dictionary, statement)
    return with_table(dictionary, replace(dictionary.table(statement.name), is_populated=statement.is_populated))


def drop(dictionary: Dictionary, statement: ddl.DropMaterializedView) -> Dictionary:
    """The dictionary after DROP MATERIALIZED VIEW."""
    for name in statement.names:
        require_materialized_view(dictionary, name)
    return drop_relations("table", dictionary, statement)


def require_applicable(dictionary: Dictionary, statement: ddl.DdlStatement) -> None:
    """Raise 42809 if a statement for ordinary tables names a materialized view."""
    for name in statement.names if type(statement) is ddl.DropTable else ():
        if name in dictionary.tables and dictionary.tables[name].query:
            raise wrong_kind(name, "a table", "Use DROP MATERIALIZED VIEW to remove a materialized view.")
    if isinstance(statement, ddl.AlterTable) and (table := dictionary.tables.get(statement.name)) and table.query:
        for action in statement.actions:
            if not isinstance(action, (RenameTable, RenameColumn, SetReplicaIdentity, StorageSetting)):
                raise wrong_kind(table.name, "a table", "The query defines the columns of a materialized view.")


def require_ordinary_parents(before: Dictionary, dictionary: Dictionary) -> None:
    """Reject foreign keys to materialized views."""
    for _, table in changed_tables(before, dictionary) if ("materialized",) in dictionary.structure.entries else ():
        for key in () if table is None else table.foreign_keys:
            if dictionary.tables[key.parent].query is not None:
                raise wrong_kind(key.parent, "a table")
