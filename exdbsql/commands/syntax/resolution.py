"""Replaces the names in a utility statement with stored names. Parsed statements are cached for all search paths."""

from dataclasses import replace

from exdbsql.commands.statement import Control
from exdbsql.commands.syntax.control import CreateTableAs, LockTables, SetConstraints, Truncate
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.schema.errors import invalid_table
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, temporary_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.table import OnCommit

WITH_NAMES = (Truncate, LockTables, Copy, CreateTableAs, SetConstraints)


def resolved_statement(statement: Control, names: Names) -> Control:
    """The statement with stored names."""

    def relation(parts: tuple[str, ...]) -> str:
        name, stored = ".".join(parts), names.relation(parts)
        if len(parts) > 1 and not names.is_relation(stored) and not names.is_relation(name) and not names.path.database:
            return name  # the statement reports the name as it was written
        return stored

    match statement:
        case Truncate():
            return replace(statement, tables=tuple(map(relation, statement.parts)))
        case LockTables():
            pairs = zip(statement.parts, statement.tables, strict=True)
            return replace(statement, tables=tuple((relation(parts), text) for parts, (_, text) in pairs))
        case Copy() if statement.table:
            return replace(statement, table=relation(statement.parts))
        case CreateTableAs():
            if statement.on_commit is None:
                name = names.new(statement.parts)
                return replace(
                    statement, name=name, on_commit=OnCommit.PRESERVE_ROWS if is_temporary_name(name) else None
                )
            if statement.name != bare_name(statement.parts[-1]):
                raise invalid_table("cannot create temporary relation in non-temporary schema")
            return replace(statement, name=temporary_name(statement.name))
        case SetConstraints() if statement.names:
            return replace(statement, names=tuple(map(names.constraint, statement.parts)))
    return statement
