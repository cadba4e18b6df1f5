"""Validates and normalizes the expressions of CHECK, DEFAULT, generated columns and indexes.

The canonical text (:mod:`exdbsql.schema.model.text.canonical`) omits outer parentheses, comments and the table's own
name before a column. As in PostgreSQL, subqueries, aggregates, window functions and parameters are forbidden, and a
DEFAULT cannot refer to a column. The query layer checks functions and types.
"""

from collections.abc import Collection, Mapping
from decimal import Decimal
from functools import partial
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import closing_token, scan
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.threads.decimal_context import negated
from exdbsql.schema.types.number_types import read_numeric
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.input_clock import at_time
from exdbsql.schema.values.session_zone import EPOCH
from exdbsql.schema.versioning.overrides import bind_stored, overridable

_AGGREGATES: Final = frozenset(
    ["count", "sum", "avg", "min", "max", "array_agg", "string_agg", "bool_and", "bool_or", "stddev", "variance"]
)
"""The common aggregates, which a definition can be checked for without the query layer."""


def check_expression(text: str, table: str, columns: Collection[str] | None, place: str = "check constraints") -> str:
    """An expression over a row's columns, canonical: the condition of a CHECK or of a partial index, a generated value ...

    `columns`: those of the table, or None where they are not known yet. `place` names the construct in errors, which are
    ProgrammingError or NotSupportedError with a position.
    """
    root = _parse(text)
    _refuse(root, text, place)
    for column in find_all(root, nodes.ColumnRef):
        _check_column(column, text, table, columns)
    return canonical_text(text, bare_name(table))


def default_expression(text: str, column_type: SqlType | None, *, must_fit: bool = False) -> str | None:
    """The expression of a DEFAULT, canonical; None for NULL, which is the same as no default.

    `column_type` is None where it is not known yet. A plain literal must pass `check_default_literal`. With
    `must_fit`, it raises all that an INSERT would.
    """
    root = _parse(text)
    _refuse(root, text, "DEFAULT expressions")
    column = next(find_all(root, nodes.ColumnRef), None)
    if column is not None:
        raise _unsupported("a column reference in a DEFAULT expression", column, text)
    if isinstance(root, nodes.Null):
        return None
    is_literal, value = literal_value(root)
    if is_literal and column_type is not None and not (isinstance(value, bool) or column_type.names_objects):
        check = column_type.coerce if must_fit else partial(check_default_literal, column_type)
        at_time(EPOCH, check, value)  # The session reads 'now' later.
    return canonical_text(text, "")


@overridable
def check_default_literal(column_type: SqlType, value: Any) -> None:
    """Raise DataError for a string that the type cannot read, and 42804 for a number that it cannot take.

    As in PostgreSQL, a length, a precision or a number's range fails only the statement that uses the default.
    """
    try:
        column_type.unconstrained.coerce(value)
    except DataError as error:
        if isinstance(value, str) or error.sqlstate != sqlstate.NUMERIC_VALUE_OUT_OF_RANGE:
            raise


def generated_expression(
    text: str, table: str, columns: Collection[str] | None, generated: Collection[str] = ()
) -> str:
    """The expression of a generated column, canonical; it may use the `columns`, but none that is `generated` itself (42P17)."""
    made = check_expression(text, table, columns, "column generation expressions")
    for name in referenced_columns(made):
        if name in generated:
            message = f'cannot use generated column "{name}" in column generation expression'
            raise ProgrammingError(message, sqlstate=sqlstate.INVALID_OBJECT_DEFINITION, position=0, statement=text)
    return made


def trigger_condition(text: str) -> str:
    """The canonical text of the WHEN condition of a trigger."""
    root = _parse(text)
    if any(isinstance(node, nodes.Query) for node in walk(root)):
        raise NotSupportedError("cannot use subquery in trigger WHEN condition", position=0, statement=text)
    _refuse(root, text, "trigger WHEN conditions")
    return canonical_text(text, "")


def policy_expression(text: str) -> str:
    """The canonical text of USING or WITH CHECK. It loses its outer parentheses, of which each dump adds a pair."""
    for parameter in find_all(_parse(text), nodes.Parameter):
        raise _wrong("parameters are not allowed in policy expressions", sqlstate.UNDEFINED_PARAMETER, parameter, text)
    text = canonical_text(text)
    while text.startswith("(") and not isinstance(_parse(text), nodes.Subquery):
        if (closing := closing_token(scan(text))) is None or closing.end < len(text):
            break
        text = text[1:-1]
    return text


def row_references(condition: str) -> list[tuple[str, str | None, nodes.ColumnRef | nodes.Star]]:
    """The row, the column (None for the whole row) and the node of each reference in a trigger's condition."""
    found = (node for node in walk(_parse(condition)) if isinstance(node, (nodes.ColumnRef, nodes.Star)))
    return [(node.parts[0], node.parts[1] if len(node.parts) > 1 else None, node) for node in found if node.parts]


@text_cache(1024)
def referenced_columns(expression: str) -> tuple[str, ...]:
    """The columns that a canonical expression refers to, each once, in order of appearance."""
    return tuple(dict.fromkeys(column.parts[-1] for column in _columns(expression)))


def _columns(expression: str) -> list[nodes.ColumnRef]:
    return sorted(find_all(_parse(expression), nodes.ColumnRef), key=lambda column: column.start)


def with_renamed_column(expression: str, name: str, new_name: str) -> str:
    """A canonical expression with a column called otherwise."""
    return with_renamed_columns(expression, {name: new_name})


def with_renamed_columns(expression: str, new_names: Mapping[str, str]) -> str:
    """Like `with_renamed_column`, for several columns at once."""
    for column in reversed(_columns(expression)):
        if (new_name := new_names.get(column.parts[-1])) is not None:
            expression = expression[: column.start] + quote_name(new_name) + expression[column.end :]
    return expression


def literal_value(node: nodes.Expression) -> tuple[bool, Any]:
    """Whether the node is a plain literal, and its Python value: str, int, Decimal, bool or None."""
    if isinstance(node, nodes.Prefix) and node.op == "-" and isinstance(node.operand, nodes.Number):
        return True, negated(_number(node.operand.text))
    if isinstance(node, nodes.Number):
        return True, _number(node.text)
    if isinstance(node, (nodes.String, nodes.Boolean)):
        return True, node.value
    return isinstance(node, nodes.Null), None


def _number(text: str) -> int | Decimal:
    number = read_numeric(text)
    return int(number) if text.isdecimal() else number


def _parse(text: str) -> nodes.Expression:
    if not text.strip():
        raise ProgrammingError("an expression is missing", sqlstate=sqlstate.SYNTAX_ERROR, position=0, statement=text)
    return bind_stored(parse_expression, text)  # The binder rejects a new definition that only a release could store.


def _refuse(root: nodes.Expression, text: str, place: str) -> None:
    """Raise an error for the constructs that no definition may contain."""
    for node in walk(root):
        if isinstance(node, nodes.Query):
            raise _unsupported(f"a subquery in {place}", node, text)
        if isinstance(node, nodes.Call) and node.over is not None:
            raise _wrong(f"window functions are not allowed in {place}", sqlstate.WINDOWING_ERROR, node, text)
        if isinstance(node, nodes.Call) and node.name in _AGGREGATES:
            raise _wrong(f"aggregate functions are not allowed in {place}", sqlstate.GROUPING_ERROR, node, text)
        if isinstance(node, nodes.Parameter):
            raise _wrong(f"parameters are not allowed in {place}", sqlstate.UNDEFINED_PARAMETER, node, text)


def _check_column(column: nodes.ColumnRef, text: str, table: str, columns: Collection[str] | None) -> None:
    """Raise an error unless the column is the table's own."""
    *qualifier, name = column.parts
    if qualifier and qualifier != [bare_name(table)]:
        raise _wrong(f'missing FROM-clause entry for table "{qualifier[-1]}"', sqlstate.UNDEFINED_TABLE, column, text)
    if columns is not None and name not in columns:
        problem = _wrong(f'column "{name}" does not exist', sqlstate.UNDEFINED_COLUMN, column, text)
        problem.hint = did_you_mean(name, columns)
        raise problem


def _wrong(message: str, code: str, node: nodes.Node, text: str) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=code, position=node.start, statement=text)


def _unsupported(what: str, node: nodes.Node, text: str) -> NotSupportedError:
    return NotSupportedError(f"{what} is not supported", position=node.start, statement=text)
