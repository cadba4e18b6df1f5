"""The parameter ``counters`` of a DISTRIBUTED table, and the rules for its columns."""

from collections.abc import Iterable

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option, invalid_table
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.objects.conflict_policy import not_distributed
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.model.statements.ddl_actions import SetType
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.type_names import parse_declared_type
from exdbsql.schema.types.wider_types import holds_integers, includes


def parse_counters(text: str) -> tuple[str, ...]:
    """Read the value of the parameter. Raises ProgrammingError 22023."""
    tokens = list(scan(text))
    names = tuple(one.value for one in tokens[::2] if one.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME))
    if len(tokens) != 2 * len(set(names)) - 1 or not all(one.is_symbol(",") for one in tokens[1::2]):
        raise invalid_option(
            f'invalid value for option "counters": {text}',
            detail="The value is a list of distinct column names, separated by commas.",
        )
    return names


def check_counters(table: Table) -> None:
    """Raise ProgrammingError unless an exchange can compute and check every sum of concurrent changes."""
    if not table.counters:
        return
    if table.kind is not TableKind.DISTRIBUTED:
        raise not_distributed("counters")
    for name in table.counters:
        if not table.has_column(name):
            message, hint = f'column "{name}" named in counters does not exist', did_you_mean(name, table.column_names)
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=hint)
        column = table.column(name)
        if column.domain or column.type.name not in ("smallint", "integer", "bigint", "numeric"):
            raise invalid_table(f'counter column "{name}" must be of type smallint, integer, bigint or numeric')
        if column.generated or column.identity:
            raise invalid_table(f'counter column "{name}" cannot be generated')
    for columns in (*(key.columns for key in table.unique_keys), *(key.columns for key in table.foreign_keys)):
        refuse_counters(table, columns, "a key")
    for column in table.columns:
        refuse_counters(table, referenced_columns(column.generated) if column.generated else (), "a generated column")
    refuse_counters(table, filter(None, [table.on_conflict.column]), "on_conflict")


def check_successor(old: Table, new: Table) -> None:
    """Raise NotSupportedError unless the totals of a table explain its counters after ALTER TABLE."""
    if not old.counters:
        if new.counters and not (old.merges_columns and new.merges_columns):
            raise NotSupportedError(
                f'cannot add counters to table "{bare_name(old.name)}", because its columns have no times',
                hint="Set on_conflict = 'newest_column', and exchange the table between all nodes first.",
            )
        return
    if new.counters != old.counters:
        raise fixed_counters("change the counters of a table")
    if old.primary_key and not new.primary_key:
        raise fixed_counters("drop the primary key of a table with counters")
    for name in filter(new.has_column, old.counters):
        if new.column(name).not_null != old.column(name).not_null:
            raise fixed_counters(f'set or drop NOT NULL on counter column "{name}"')


def check_new_type(column: Column, action: SetType) -> None:
    """Raise NotSupportedError unless a counter keeps its values. A USING may only cast the column."""
    kinds, node = [action.type], parse_expression(action.using or quote_name(column.name))
    if isinstance(node, nodes.Cast):
        kinds, node = [*kinds, parse_declared_type(node.type.text, {})], node.operand
    is_wider = all(includes(kind, column.type) or holds_integers(kind, column.type) for kind in kinds)
    if not (is_wider and isinstance(node, nodes.ColumnRef) and node.parts[-1] == column.name):
        raise fixed_counters(f'convert counter column "{column.name}", except to a wider type')


def refuse_counters(table: Table, columns: Iterable[str], place: str) -> None:
    """Raise ProgrammingError 42P16 if one of these columns is a counter."""
    for name in columns:
        if name in table.counters:
            raise invalid_table(f'counter column "{name}" cannot be used in {place}')


def fixed_counters(action: str) -> NotSupportedError:
    """The error for DDL after which the totals of the nodes would not explain their values."""
    return NotSupportedError(f"cannot {action}", hint="Create a new table, and copy the rows on one node.")
