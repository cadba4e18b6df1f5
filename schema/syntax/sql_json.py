"""Reads the SQL/JSON functions (PostgreSQL's manual, section 9.16).

Their names are not reserved. A call that has only plain arguments stays an ordinary `Call`, which may mean a routine.
"""

from typing import Final

from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.syntax import calls, literals, nodes, operators, queries, type_names
from exdbsql.schema.syntax.reader import STRING, Reader, syntax_error
from exdbsql.schema.threads.recursion import recursive

QUERY_FUNCTIONS: Final = ("json_exists", "json_value", "json_query")
AGGREGATES: Final = ("json_objectagg", "json_arrayagg")
_OBJECTS: Final = ("json_object", "json_objectagg")
_CONTAINERS: Final = ("json_object", "json_array", *AGGREGATES)
SQL_JSON_NAMES: Final = frozenset(
    {*QUERY_FUNCTIONS, *_CONTAINERS, "json", "json_scalar", "json_serialize", "json_table"}
)
_BEHAVIORS: Final = ("error", "null", "true", "false", "unknown", "empty", "default")


def is_sql_json(call: nodes.Call) -> bool:
    """Whether a call means an SQL/JSON function, unless a routine has its name."""
    if call.name not in SQL_JSON_NAMES or call.schema not in (None, "pg_catalog"):
        return False
    return call.json is not None or not (call.name == "json_object" and call.args)


def read_arguments(reader: Reader, call: nodes.Call) -> None:
    """Read what stands between the parentheses."""
    clauses = nodes.JsonClauses(reader.start)
    if call.name == "json_array" and queries.starts_query(reader):
        _reserve_format(reader)
        call.args = [_formatted(reader, nodes.Subquery(reader.start, queries.read_query(reader)))]
        clauses.is_query = True
    elif reader.key != "returning":
        read = _member if call.name in _OBJECTS else calls.read_argument if call.name == "json_scalar" else _argument
        calls.read_arguments(reader, call, read)
        continues = call.name == "json_array" and reader.key in ("union", "intersect", "except")
        if continues and len(call.args) == 1 and isinstance(first := call.args[0], nodes.Subquery):
            first.query, clauses.is_query = queries.continue_query(reader, first.query), True
    is_plain = not any(isinstance(arg, (nodes.JsonMember, nodes.JsonFormatted)) for arg in call.args)
    if is_plain and reader.key == ")" and not clauses.is_query:
        return
    call.json, call.is_sql_form = clauses, True
    if call.name == "json_table":
        _table_clauses(reader, clauses)
    elif call.name in QUERY_FUNCTIONS:
        clauses.passing = _passing(reader)
        if call.name != "json_exists":
            _returning(reader, clauses)
        if call.name == "json_query":
            _wrapper_and_quotes(reader, clauses)
        _behaviors(reader, clauses, has_empty=call.name != "json_exists")
    else:
        _constructor_clauses(reader, call.name, clauses)


def _reserve_format(reader: Reader) -> None:
    """Keep the query that comes next from taking the FORMAT JSON after it for an alias."""
    depth = 0
    for at, key in enumerate(reader.keys[reader.at :], reader.at):
        depth += (key == "(") - (key == ")")
        if depth < 0:
            return
        if depth == 0 and key == "format" and reader.keys[at + 1] == "json":
            reader.tokens[at] = Token(TokenKind.SYMBOL, key, reader.tokens[at].start, reader.tokens[at].end)


def _argument(reader: Reader) -> nodes.Expression:
    return _formatted(reader, calls.read_argument(reader))


def _member(reader: Reader) -> nodes.Expression:
    start, key = reader.start, calls.read_argument(reader)
    if reader.accept("value") or reader.accept_colon():
        return nodes.JsonMember(start, key, _formatted(reader, operators.read_expression(reader)))
    return key


def _formatted(reader: Reader, value: nodes.Expression) -> nodes.Expression:
    start, encoding = reader.start, _format(reader)
    return value if encoding is None else nodes.JsonFormatted(start, value, encoding)


def _format(reader: Reader) -> str | None:
    if not reader.accept("format", "json"):
        return None
    return reader.name().lower() if reader.accept("encoding") else ""


def _returning(reader: Reader, clauses: nodes.JsonClauses) -> None:
    if reader.accept("returning"):
        clauses.returning, clauses.encoding = type_names.read_type_name(reader), _format(reader)


def _constructor_clauses(reader: Reader, name: str, clauses: nodes.JsonClauses) -> None:
    if name in _CONTAINERS and not clauses.is_query and (word := reader.accept_one_of("null", "absent")):
        reader.expect("on", "null")
        clauses.on_null = word
    if name in (*_OBJECTS, "json") and (word := reader.accept_one_of("with", "without")):
        reader.expect("unique")
        reader.accept("keys")
        clauses.unique_keys = word == "with"
    if name in (*_CONTAINERS, "json_serialize"):
        _returning(reader, clauses)


def _passing(reader: Reader) -> list[nodes.NamedArgument]:
    return reader.list_of(_variable) if reader.accept("passing") else []


def _variable(reader: Reader) -> nodes.NamedArgument:
    start, value = reader.start, _formatted(reader, operators.read_expression(reader))
    reader.expect("as")
    return nodes.NamedArgument(start, reader.label(), value)


def _wrapper_and_quotes(reader: Reader, clauses: nodes.JsonClauses) -> None:
    if word := reader.accept_one_of("with", "without"):
        is_conditional = word == "with" and reader.accept_one_of("conditional", "unconditional") == "conditional"
        clauses.wrapper = "conditional" if is_conditional else word
        reader.accept("array")
        reader.expect("wrapper")
    start, clauses.quotes = reader.start, reader.accept_one_of("keep", "omit")
    if clauses.quotes:
        reader.expect("quotes")
        reader.accept("on", "scalar", "string")
    if clauses.quotes == "omit" and word == "with":
        message = "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used"
        raise syntax_error(reader.text, start, message)


def _behaviors(reader: Reader, clauses: nodes.JsonClauses, *, has_empty: bool) -> None:
    behavior = _behavior(reader)
    if behavior and has_empty and reader.accept("on", "empty"):
        clauses.on_empty, behavior = behavior, _behavior(reader)
    if behavior:
        reader.expect("on", "error")
        clauses.on_error = behavior


def _behavior(reader: Reader) -> nodes.JsonBehavior | None:
    start, word = reader.start, reader.accept_one_of(*_BEHAVIORS)
    if word is None:
        return None
    if word == "empty":
        word = f"empty {reader.accept_one_of('array', 'object') or 'array'}"
    return nodes.JsonBehavior(start, word, operators.read_expression(reader) if word == "default" else None)


# JSON_TABLE


def _table_clauses(reader: Reader, clauses: nodes.JsonClauses) -> None:
    clauses.path_name = reader.name() if reader.accept("as") else None
    clauses.passing = _passing(reader)
    clauses.columns = _columns(reader)
    _behaviors(reader, clauses, has_empty=False)


@recursive
def _columns(reader: Reader) -> list[nodes.JsonColumn]:
    reader.expect("columns")
    return reader.in_parentheses(_column)


def _column(reader: Reader) -> nodes.JsonColumn:
    start, clauses = reader.start, nodes.JsonClauses(reader.start)
    if reader.accept("nested", "path") or (reader.peek() == STRING and reader.accept("nested")):
        rows = _path(reader)
        clauses.path_name = reader.name() if reader.accept("as") else None
        clauses.columns = _columns(reader)
        return nodes.JsonColumn(start, "nested", "", rows, clauses)
    name = reader.name()
    if reader.accept("for", "ordinality"):
        return nodes.JsonColumn(start, "ordinality", name, None, clauses)
    clauses.returning = type_names.read_type_name(reader)
    is_test = reader.accept("exists")
    clauses.encoding = None if is_test else _format(reader)
    path = _path(reader) if reader.accept("path") else None
    if not is_test:
        _wrapper_and_quotes(reader, clauses)
    _behaviors(reader, clauses, has_empty=not is_test)
    return nodes.JsonColumn(start, "exists" if is_test else "value", name, path, clauses)


def _path(reader: Reader) -> nodes.String:
    if reader.key != STRING or not isinstance(path := literals.read_string(reader), nodes.String):
        raise reader.error(expected="a string")
    return path
