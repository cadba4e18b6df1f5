"""Applies DDL to a dictionary that has materialized views.

A materialized view is a table with a query. While another object is dropped or altered, it also appears as a view, so
that the dependency rules of views protect its query.
"""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.alter_changes import alter_table, with_table
from exdbsql.schema.changes.object_changes import create_view
from exdbsql.schema.changes.table_changes import create_table, drop_tables
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.ddl_actions import RenameColumn, RenameTable, StorageSetting
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import View
from exdbsql.schema.structures.copies import replace

_Change = Callable[[Dictionary, Any], Dictionary]


def _wrong_kind(name: str, kind: str, hint: str | None = None) -> ProgrammingError:
    return ProgrammingError(f'"{name}" is not a {kind}', sqlstate=sqlstate.WRONG_OBJECT_TYPE, hint=hint)


def require_materialized_view(dictionary: Dictionary, name: str) -> None:
    """Raise 42809 if the name belongs to another kind of relation."""
    if name in dictionary.relation_names() and (name not in dictionary.tables or not dictionary.tables[name].query):
        raise _wrong_kind(name, "materialized view")


def _create(dictionary: Dictionary, statement: ddl.CreateMaterializedView) -> Dictionary:
    create_view(dictionary, ddl.CreateView(View(statement.table.name, statement.table.query or "")))  # Checks names.
    return create_table(dictionary, statement)


def _alter(dictionary: Dictionary, statement: ddl.AlterMaterializedView) -> Dictionary:
    require_materialized_view(dictionary, statement.name)
    if statement.is_populated is None:
        return alter_table(dictionary, statement)
    return with_table(dictionary, replace(dictionary.table(statement.name), is_populated=statement.is_populated))


def _drop(dictionary: Dictionary, statement: ddl.DropMaterializedView) -> Dictionary:
    for name in statement.names:
        require_materialized_view(dictionary, name)
    return drop_tables(dictionary, statement)


MATERIALIZED_VIEW_CHANGES: Final[dict[type[ddl.DdlStatement], _Change]] = {
    ddl.CreateMaterializedView: _create,
    ddl.AlterMaterializedView: _alter,
    ddl.DropMaterializedView: _drop,
}


def with_materialized_views(change: _Change, dictionary: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """The result of `change`, including its effect on materialized views."""
    if ("materialized",) not in dictionary.structure.entries:
        return change(dictionary, statement)
    targets: tuple[str, ...]
    match statement:
        case ddl.DropTable() | ddl.DropView() | ddl.DropType() | ddl.DropSequence():
            targets = statement.names
        case ddl.AlterTable() | ddl.AlterView() | ddl.AlterType() | ddl.AlterSequence():
            targets = (statement.name,)
        case _:
            return _checked(dictionary, change(dictionary, statement))
    for name in targets:
        if name in dictionary.tables and dictionary.tables[name].query is not None:
            _require_applicable(statement, name)
    views = _materialized_dependents(dictionary, targets)
    before = replace(dictionary, views=dictionary.views.updated(views))
    after = change(before, statement)
    if after is before:
        return dictionary
    kept = {name: replace(after.tables[name], query=after.views[name].query) for name in views if name in after.views}
    made = after.changed(tables=after.tables.updated(kept), views=after.views.without(views))
    made = drop_tables(made, ddl.DropTable(tuple(name for name in views if name not in kept), cascade=True))
    return _checked(dictionary, replace(made, version=after.version))


def _materialized_dependents(dictionary: Dictionary, targets: tuple[str, ...]) -> dict[str, View]:
    """The materialized views that depend on the targets, directly or not, as views."""
    seen, todo = set(targets), list(targets)
    for name in todo:
        entries = dictionary.dependents(("name", name), ("columns", name), ("type", name))
        more = {key for part, key in entries if part in ("tables", "views", "sequences")} - seen
        seen |= more
        todo += more
    tables = (dictionary.tables[name] for name in sorted(seen.difference(targets)) if name in dictionary.tables)
    return {table.name: View(table.name, table.query) for table in tables if table.query is not None}


def _require_applicable(statement: ddl.DdlStatement, name: str) -> None:
    if type(statement) is ddl.DropTable:
        raise _wrong_kind(name, "table", "Use DROP MATERIALIZED VIEW to remove a materialized view.")
    actions = statement.actions if isinstance(statement, ddl.AlterTable) else ()
    if not all(isinstance(action, (RenameTable, RenameColumn, StorageSetting)) for action in actions):
        raise _wrong_kind(name, "table", "The query defines the columns of a materialized view.")


def _checked(before: Dictionary, dictionary: Dictionary) -> Dictionary:
    """Reject foreign keys to materialized views."""
    for _, table in changed_tables(before, dictionary):
        for key in () if table is None else table.foreign_keys:
            if dictionary.tables[key.parent].query is not None:
                raise _wrong_kind(key.parent, "table")
    return dictionary
