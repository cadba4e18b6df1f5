"""Evaluates the bound of a new partition in its session, so that a replay of the statement has the same result."""

from dataclasses import replace

from exdbsql.commands.context import CommandSession
from exdbsql.engine.query.definitions.partition_keys import partition_key_types
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.model.objects.partitions import Bound
from exdbsql.schema.model.statements.ddl_actions import AttachPartition, DetachPartition
from exdbsql.schema.model.statements.ddl_statements import AlterTable, CreatePartition, DdlStatement
from exdbsql.schema.model.text.expressions import literal_value
from exdbsql.schema.sqlstate import ACTIVE_SQL_TRANSACTION
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.date_style import ISO_LITERALS
from exdbsql.schema.values.input_clock import is_relative


def with_constant_bound(session: CommandSession, statement: DdlStatement) -> DdlStatement:
    """The statement with literals in its bound that depend on no setting."""
    match statement:
        case CreatePartition(table) if table.name not in session.dictionary.tables:
            return replace(statement, bound=_evaluated(session, statement.parent, statement.bound))
        case AlterTable(parent, (AttachPartition(name, bound),)):
            return replace(statement, actions=(AttachPartition(name, _evaluated(session, parent, bound)),))
        case AlterTable(_, (DetachPartition(_, "concurrently"),)) if not session.block.is_implicit:
            message = "ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block"
            raise OperationalError(message, sqlstate=ACTIVE_SQL_TRANSACTION)
    return statement


def _evaluated(session: CommandSession, name: str, bound: Bound) -> Bound:
    from exdbsql.schema.changes.partitions.bounds import check_form, with_values  # Few programs need that package.

    if (parent := session.dictionary.tables.get(name)) is None:
        return bound
    check_form(parent, bound)
    types = partition_key_types(session.dictionary, parent)
    parts = parent.partition_key.parts if parent.partition_key else ()

    def checked(text: str, position: int) -> str | None:
        literal, part = _literal(session, text, types[position]), parts[position]
        if part.expression is None and (domain := parent.column(part.name).domain) is not None:
            session.run(session.names.shown_sql(f"VALUES ({literal or 'NULL'}::{domain})"))
        return literal

    return with_values(bound, checked)


def _literal(session: CommandSession, expression: str, kind: SqlType) -> str | None:
    is_literal, value = literal_value(parse_expression(expression))
    if not is_literal or (kind.is_temporal and isinstance(value, str) and is_relative(value)):
        cast = "::text" if kind.is_text else f"::{kind}" if kind.is_temporal else ""
        rows = session.run(session.names.shown_sql(f"VALUES (({expression}){cast})"))[1]
        assert rows is not None
        value = rows[0][0]
    if value is None:
        return None
    value = session.settings.date_style().run(kind.parse if isinstance(value, str) else kind.coerce, value)
    return quote_text(ISO_LITERALS.run(kind.format, value))
