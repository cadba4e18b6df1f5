"""Parses CREATE OPERATOR and ALTER OPERATOR. An operator is a `Routine` whose own name is its symbol."""

from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.ddl.routine_names import (
    read_function_parts,
    read_operator_parts,
    read_routine_name,
    read_type_text,
    stored_routine,
    with_support_functions,
)
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.objects.routines import ESTIMATORS, INVALID_DEFINITION, Argument, Operation, Routine
from exdbsql.schema.model.statements.ddl_statements import AlterRoutine
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import UtilityReader

_SYNONYMS: Final = {"procedure": "function", **dict.fromkeys(("sort1", "sort2", "ltcmp", "gtcmp"), "merges")}
_WITH_QUESTION_MARK: Final = ("?", "?|", "?&", "@?")
_RESERVED: Final = ("==", "<=>")
"""The parser of queries gives these symbols a meaning of their own."""


def read_create_operator(reader: UtilityReader) -> Routine:
    """What follows CREATE OPERATOR."""
    token, (parts, start, end) = reader.token(), read_operator_parts(reader)
    name, symbol = stored_routine(reader, (parts, start, end)), parts[-1]
    if isinstance(reader, ResolvingReader):
        if symbol in _RESERVED or (len(tokenize(symbol)) > 1 and symbol not in _WITH_QUESTION_MARK):
            raise reader.unsupported(f"an operator named {symbol}", at=token)
        reader.replacements[start, end] = f" {quote_name(name)} "
    elif token is None or token.kind is not TokenKind.QUOTED_NAME:  # Only a session resolves the uses of an operator.
        raise reader.unsupported("CREATE OPERATOR in a list of definitions", hint="Execute each statement separately.")
    if is_temporary_name(name):
        raise reader.unsupported("a temporary operator", at=token)
    options = _read_options(reader)
    for required, what in (("function", "function"), ("rightarg", "right argument type")):
        if required not in options:
            raise ProgrammingError(f"operator {what} must be specified", sqlstate=INVALID_DEFINITION)
    arguments = tuple(Argument("", options.pop(side)) for side in ("leftarg", "rightarg") if side in options)
    if len(arguments) == 1 and symbol in ("!", "?", "?|", "?&", "@?"):
        raise reader.unsupported(f"a prefix operator named {symbol}", at=token)
    written = {"function": options.pop("function")}
    operation = Operation("", **options)
    routine = Routine(name, "operator", arguments, language="internal", volatility="immutable", operation=operation)
    return with_support_functions(reader, routine, written)


def read_alter_operator(reader: UtilityReader) -> AlterRoutine:
    """What follows ALTER OPERATOR. The options of the result are fields of `Operation`."""
    target = read_routine_name(reader, "operator")
    reader.expect("set")
    if reader.accept("schema"):
        return AlterRoutine(target, schema=reader.schema_name())
    options = _read_options(reader)
    for name in sorted(options.keys() - ESTIMATORS.keys()):
        raise ProgrammingError(f'operator attribute "{name}" cannot be changed', sqlstate=sqlstate.SYNTAX_ERROR)
    return AlterRoutine(target, options)


def _read_options(reader: UtilityReader) -> dict[str, Any]:
    options: dict[str, Any] = {}
    for _ in reader.items():
        name = "join" if reader.accept("join") else reader.name("an attribute")
        if name in ("hashes", "merges"):
            options[name] = not reader.accept("=") or BOOLEAN.parse(reader.take().value)
            continue
        reader.expect("=")
        name = _SYNONYMS.get(name, name)
        options[name] = _read_value(reader, name)
    return options


def _read_value(reader: UtilityReader, name: str) -> Any:
    if name == "function":
        return read_function_parts(reader)
    if name in ("leftarg", "rightarg"):
        if reader.next_is("setof"):
            raise ProgrammingError("SETOF type not allowed for operator argument", sqlstate=INVALID_DEFINITION)
        return read_type_text(reader)
    if name in ESTIMATORS:
        return None if reader.accept("none") else _read_estimator(reader, name)
    if name not in ("commutator", "negator", "merges"):
        raise ProgrammingError(f'operator attribute "{name}" not recognized', sqlstate=sqlstate.SYNTAX_ERROR)
    is_enclosed = reader.accept("operator") and reader.accept("(")
    symbol = read_operator_parts(reader)[0][-1]
    if is_enclosed:
        reader.expect(")")
    return name == "merges" or symbol


def _read_estimator(reader: UtilityReader, attribute: str) -> str:
    name = reader.dotted_name("a function name")[-1]
    if name not in ESTIMATORS[attribute]:
        raise ProgrammingError(f"estimator function {name} does not exist", sqlstate=sqlstate.UNDEFINED_FUNCTION)
    return name
