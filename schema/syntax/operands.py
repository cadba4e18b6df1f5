"""Reads the operands of an expression: constants, names, constructors and subqueries, with casts and subscripts."""

from typing import Final

from exdbsql.schema.lexer.identifiers import FUNCTION_NAME_WORDS, NOT_A_NAME
from exdbsql.schema.syntax import calls, literals, nodes, operators, queries, type_names
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.reader import NUMBER, PARAMETER, STRING, Reader, syntax_error

VALUE_KEYWORDS: Final = frozenset(
    ["current_date", "current_time", "current_timestamp", "localtime", "localtimestamp", "current_catalog"]
    + ["current_schema", "current_user", "current_role", "session_user", "user"]
)
_WITH_PRECISION: Final = frozenset({"current_time", "current_timestamp", "localtime", "localtimestamp"})


def read_operand(reader: Reader) -> Expression:
    """Read an operand with the casts, subscripts and field names that follow it."""
    operand = _primary(reader)
    while True:
        key, start = reader.key, reader.start
        if key == "::":
            reader.take()
            operand = nodes.Cast(start, operand, type_names.read_type_name(reader))
        elif key == "[":
            indexes = [read_index(reader)]
            while reader.key == "[":
                indexes.append(read_index(reader))
            operand = nodes.Subscript(start, operand, indexes)
        elif key == "." and reader.keys[reader.at - 1] != NUMBER:
            reader.take()
            operand = nodes.Field(start, operand, None if reader.accept("*") else reader.label())
        elif key == "overlaps" and isinstance(operand, nodes.Row):
            operand = _overlaps(reader, operand)
        else:
            return operand


def _primary(reader: Reader) -> Expression:
    key, start = reader.key, reader.start
    if key == NUMBER:
        return literals.read_number(reader)
    if key == STRING:
        return literals.read_string(reader)
    if key == PARAMETER:
        return nodes.Parameter(start, reader.placeholder())
    if key == "(":
        return _parenthesized(reader)
    if key == "[":
        return read_array(reader, start)
    if key in NOT_A_NAME:
        return _keyword(reader)
    if not reader.is_label():
        raise reader.error(expected="an expression")
    if key in type_names.KEYWORD_TYPES and (literal := type_names.read_typed_literal(reader)) is not None:
        return literal
    if reader.peek() == "(" and (form := calls.read_sql_form(reader)) is not None:
        return form
    return _named(reader)


def _named(reader: Reader) -> Expression:
    """Read a column, a call, or a string with a type before it."""
    first, start = reader.at, reader.start
    parts = [reader.label()]
    while reader.key == ".":
        reader.take()
        if reader.accept("*"):
            return nodes.Star(start, tuple(parts), reader.end)
        parts.append(reader.label())
    if reader.key == "(":
        call = calls.read_call(reader, start, parts)
        if reader.key != STRING or not all(isinstance(arg, nodes.Number) for arg in call.args):
            return call
    if reader.key != STRING:
        return nodes.ColumnRef(start, tuple(parts), reader.end)
    reader.move_to(first)
    name = type_names.read_type_name(reader)
    if reader.key != STRING:
        raise reader.error()
    return nodes.Cast(start, literals.read_string(reader), name, is_literal=True)


def _keyword(reader: Reader) -> Expression:
    """Read an operand that begins with a reserved word."""
    key, start = reader.key, reader.start
    if key in ("null", "default", "true", "false"):
        reader.take()
        if key in ("true", "false"):
            return nodes.Boolean(start, key == "true")
        return nodes.Null(start) if key == "null" else nodes.Default(start)
    if key == "case":
        return _case(reader)
    if key == "cast":
        reader.expect("cast", "(")
        return read_cast(reader, start, "as")
    if key == "array":
        return _array(reader)
    if (key == "user" and reader.peek() == ".") or (key in FUNCTION_NAME_WORDS and reader.peek() == "("):
        return _named(reader)
    if key not in VALUE_KEYWORDS:
        raise reader.error(expected="an expression")
    reader.take()
    if reader.accept("(", ")") or key not in _WITH_PRECISION or not reader.accept("("):
        return nodes.ValueKeyword(start, key)
    precision = literals.read_number(reader)
    reader.expect(")")
    return nodes.ValueKeyword(start, key, precision)


def read_cast(reader: Reader, start: int, separator: str) -> nodes.Cast:
    """Read a value, the separator, a type and the closing parenthesis."""
    operand = operators.read_expression(reader)
    reader.expect(separator)
    cast = nodes.Cast(start, operand, type_names.read_type_name(reader))
    reader.expect(")")
    return cast


def read_query_or_expression(reader: Reader) -> Expression | nodes.Query:
    """Read what follows an opening parenthesis. A query in further parentheses is a query, if nothing is added to it."""
    if queries.starts_query(reader):
        return queries.read_query(reader)
    first = operators.read_expression(reader)
    if isinstance(first, nodes.Subquery) and reader.key != ",":
        return queries.continue_query(reader, first.query)
    return first


def _parenthesized(reader: Reader) -> Expression:
    start = reader.take().start
    first = read_query_or_expression(reader)
    if isinstance(first, nodes.Query):
        first = nodes.Subquery(start, first)
    elif reader.accept(","):
        first = nodes.Row(start, [first, *reader.list_of(operators.read_expression)], False)
    reader.expect(")")
    return first


def _array(reader: Reader) -> Expression:
    start = reader.take().start
    if not reader.accept("("):
        return read_array(reader, start)
    first = read_query_or_expression(reader)
    rest = reader.list_of(operators.read_expression) if reader.accept(",") else []
    reader.expect(")")
    return nodes.ArrayQuery(start, first) if isinstance(first, nodes.Query) else nodes.Array(start, [first, *rest])


def read_array(reader: Reader, start: int) -> nodes.Array:
    """Read a list in brackets."""
    reader.expect("[")
    elements = []
    while not reader.accept("]"):
        elements.append(operators.read_expression(reader))
        if reader.key != "]":
            reader.expect(",")
            if reader.key == "]":
                reader.refuse_extra(reader.at - 1, "remove this comma")
    return nodes.Array(start, elements)


def read_index(reader: Reader) -> nodes.Index:
    """Read a subscript or a slice. ``[:name]`` is a slice, so a placeholder there needs parentheses."""
    start = reader.take().start
    is_name = reader.key == PARAMETER and reader.tokens[reader.at].value[0] == ":"
    lower = None if reader.key == ":" or is_name else operators.read_expression(reader)
    if not reader.accept_colon():
        reader.expect("]")
        return nodes.Index(start, None, lower, False)
    upper = None if reader.key == "]" else operators.read_expression(reader)
    reader.expect("]")
    return nodes.Index(start, lower, upper, True)


def _case(reader: Reader) -> nodes.Case:
    start = reader.take().start
    operand = None if reader.key == "when" else operators.read_expression(reader)
    whens: list[nodes.When] = []
    while reader.key == "when" or not whens:
        when = reader.start
        reader.expect("when")
        condition = operators.read_expression(reader)
        reader.expect("then")
        whens.append(nodes.When(when, condition, operators.read_expression(reader)))
    default = operators.read_expression(reader) if reader.accept("else") else None
    reader.expect("end")
    return nodes.Case(start, operand, whens, default)


def _overlaps(reader: Reader, left: nodes.Row) -> nodes.Call:
    start = reader.take().start
    right = _primary(reader)
    if not isinstance(right, nodes.Row) or len(left.fields) != 2 or len(right.fields) != 2:
        raise syntax_error(reader.text, start, "each side of OVERLAPS must have two values")
    return nodes.Call(start, "overlaps", [*left.fields, *right.fields], is_sql_form=True)
