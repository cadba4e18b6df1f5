"""Parses a statement, a query or an expression. Each function consumes the whole text or raises an error.

The errors are ProgrammingError (42601) with a position, NotSupportedError, and OperationalError (54001) for a text that
is nested too deeply. Without `is_new`, a text is read as a stored one (:mod:`exdbsql.schema.syntax.stored_forms`).
"""

from collections.abc import Callable
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.calls import read_call
from exdbsql.schema.syntax.operators import read_expression
from exdbsql.schema.syntax.queries import read_query, read_statement
from exdbsql.schema.syntax.reader import END, Placeholders, Reader, syntax_error
from exdbsql.schema.threads.recursion import MOST_NESTED, too_complex
from exdbsql.schema.versioning.overrides import has_current_rules, overridable

__all__ = ["ParsedStatement", "Placeholders", "is_utility", "parse_expression", "parse_query", "parse_statement"]


_MAX_TEXT_LENGTH: Final = 16 * 1024 * 1024
_BEGINNINGS: Final = frozenset({"select", "with", "values", "table", "(", "insert", "update", "delete", "merge"})
_UTILITY_WORDS: Final = """
    abort alter analyze begin call checkpoint close cluster comment commit copy create deallocate declare discard do
    drop end evict execute explain fetch gather grant listen lock notify prepare quarantine refresh reindex release
    reset revoke rollback savepoint scatter set show start truncate vacuum
"""
_OTHER_VERBS: Final = frozenset(_UTILITY_WORDS.split())
_DEPTH_CHANGES: Final = {"(": 1, "[": 1, "case": 1, ")": -1, "]": -1, "end": -1}
_PREFIXES: Final = frozenset({"not", "-", "+", "~"})


@lazy_dataclass(frozen=True)
class ParsedStatement:
    """A statement's tree, its text and its placeholders."""

    tree: nodes.Statement
    text: str
    placeholders: Placeholders


def parse_statement(text: str, *, in_routine: bool = False, is_new: bool = False) -> ParsedStatement:
    """Parse a query, a data change or CALL. In a routine, ``?`` and ``:name`` are no placeholders."""
    reader = _reader(text)
    if is_new and has_current_rules():
        reader.departures = None
    reader.only_numbered = in_routine
    if reader.key == "call":
        return ParsedStatement(read_whole(reader, _read_procedure_call), text, reader.placeholders)
    if reader.key not in _BEGINNINGS:
        _refuse_beginning(reader)
    return ParsedStatement(read_whole(reader, read_statement), text, reader.placeholders)


def is_utility(text: str) -> bool:
    """Whether a text begins like a statement that `parse_statement` does not read."""
    word = first_word(text).lower()
    return word in _OTHER_VERBS and word != "call"


def _read_procedure_call(reader: Reader) -> nodes.Statement:
    start, at = reader.take().start, reader.start
    call = read_call(reader, at, list(reader.dotted_name()))
    if call.is_star or call.is_distinct or call.order or call.filter or call.over:
        raise syntax_error(reader.text, at, "CALL takes only a list of arguments")
    return nodes.ProcedureCall(start, call=call)


def parse_query(text: str) -> nodes.Query:
    """Parse a query."""
    return read_whole(_reader(text), read_query)


def parse_expression(text: str) -> nodes.Expression:
    """Parse an expression."""
    return read_whole(_reader(text), read_expression)


def _reader(text: str) -> Reader:
    if len(text) > _MAX_TEXT_LENGTH:
        raise OperationalError("the statement is longer than 16 MiB", sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED)
    reader = Reader(text)
    if len(reader.keys) > MOST_NESTED:
        _check_depth(reader.keys)
    return reader


def _check_depth(keys: list[str]) -> None:
    depth = prefixes = 0
    for key in keys:
        prefixes = prefixes + 1 if key in _PREFIXES else 0
        depth += _DEPTH_CHANGES.get(key, 0)
        if depth + prefixes > MOST_NESTED:
            raise too_complex()


@overridable
def read_whole[T](reader: Reader, read: Callable[[Reader], T]) -> T:
    tree = read(reader)
    if reader.key == ";":
        raise syntax_error(reader.text, reader.start, "more than one statement", "execute each statement separately")
    reader.expect_end()
    return tree


def _refuse_beginning(reader: Reader) -> None:
    word = reader.key
    if word == END:
        raise syntax_error(reader.text, 0, "the statement is empty")
    if word in _OTHER_VERBS:
        raise reader.unsupported(word.upper())
    if word in ("describe", "desc"):
        raise reader.error("SHOW COLUMNS FROM t describes a table")
    near = did_you_mean(word, {*_BEGINNINGS, *_OTHER_VERBS}) if word.isalpha() else None
    raise reader.error(near or "a statement must begin with a keyword such as SELECT")
