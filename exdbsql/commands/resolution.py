"""Replaces the names in a utility statement with stored names. Parsed statements are cached for all search paths."""

from dataclasses import replace

from exdbsql.commands.control import Control, CreateTableAs, LockTables, SetConstraints, Truncate
from exdbsql.commands.copy.statement import Copy
from exdbsql.schema.base.stored_names import bare_name, is_temporary_name, temporary_name
from exdbsql.schema.base.tokens import tokenize
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.references import dotted_name
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.table import OnCommit
from exdbsql.schema.sqlstate import INVALID_TABLE_DEFINITION

WITH_NAMES = (Truncate, LockTables, Copy, CreateTableAs, SetConstraints)


def resolved_statement(statement: Control, sql: str, names: Names) -> Control:
    """The statement with stored names. The parser joins the parts of a name with dots, so `sql` tells them apart."""
    tokens = tokenize(sql)
    starts = [at for at in range(len(tokens) - 1, 0, -1) if not tokens[at - 1].is_symbol(".")]
    written = [tuple(part.value for part in dotted_name(tokens, at)) for at in starts]
    parts_of = {".".join(parts): parts for parts in written}

    def relation(name: str) -> str:
        parts = parts_of.get(name, (name,))
        stored = names.relation(parts)
        if len(parts) > 1 and not names.is_relation(stored) and not names.is_relation(name) and not names.path.database:
            return name  # the statement reports the name as it was written
        return stored

    match statement:
        case Truncate():
            return replace(statement, tables=tuple(map(relation, statement.tables)))
        case LockTables():
            return replace(statement, tables=tuple((relation(name), text) for name, text in statement.tables))
        case Copy() if statement.table:
            return replace(statement, table=relation(statement.table))
        case CreateTableAs():
            if statement.on_commit is None:
                name = names.new(statement.parts)
                return replace(
                    statement, name=name, on_commit=OnCommit.PRESERVE_ROWS if is_temporary_name(name) else None
                )
            if statement.name != bare_name(statement.parts[-1]):
                message = "cannot create temporary relation in non-temporary schema"
                raise ProgrammingError(message, sqlstate=INVALID_TABLE_DEFINITION)
            return replace(statement, name=temporary_name(statement.name))
        case SetConstraints() if statement.names:
            return replace(statement, names=tuple(names.constraint(parts_of[name]) for name in statement.names))
    return statement
