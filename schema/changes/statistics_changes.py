"""Checks new statistics objects."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.schema_objects import ExtendedStatistics
from exdbsql.schema.model.text.collate_clauses import collate_clauses
from exdbsql.schema.model.text.expressions import check_expression
from exdbsql.schema.model.text.references import code_references
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression

_MAX_KEYS: Final = 8


def key_column(key: str) -> str | None:
    """The name of the column, unless a key is an expression."""
    node = parse_expression(key)
    return node.parts[-1] if isinstance(node, nodes.ColumnRef) else None


def check_statistics(dictionary: Dictionary, made: ExtendedStatistics, role: str) -> None:
    """Raise an error unless a role may create this object."""
    if is_temporary_name(made.table):
        raise NotSupportedError("statistics on a temporary table are not supported")
    if made.table in dictionary.relation_names() and made.table not in dictionary.tables:
        message = f'cannot define statistics for relation "{made.table}"'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    table = dictionary.table(made.table)
    dictionary.access.require_owner(role, ObjectKey("table", table.name))
    if len(made.keys) > _MAX_KEYS:
        message = f"cannot have more than {_MAX_KEYS} columns in statistics"
        raise ProgrammingError(message, sqlstate=sqlstate.TOO_MANY_COLUMNS)
    for key in made.keys:
        check_expression(key, table.name, table.column_names, "statistics expressions")
        calls = checked_definition(StoredText(key, "check", table), dictionary).routines
        if calls or code_references(key) or any(collate_clauses(key)):
            raise NotSupportedError("a user-defined object in the expression of a statistics object is not supported")
        if (name := key_column(key)) and not table.column(name).type.has_order:
            raise NotSupportedError(f'column "{name}" cannot be used in statistics because its type has no order')
    if len(made.keys) == 1 and key_column(made.keys[0]):
        raise invalid_object("extended statistics require at least 2 columns")
    if len(made.keys) == 1 and made.kinds:
        raise NotSupportedError(
            "when building statistics on a single expression, statistics kinds may not be specified"
        )
    if len(set(made.keys)) < len(made.keys):
        raise ProgrammingError(
            "duplicate column or expression in statistics definition", sqlstate=sqlstate.DUPLICATE_COLUMN
        )
