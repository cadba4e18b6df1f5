"""Parses relation names and column lists in DDL."""

from collections.abc import Callable
from typing import TypeVar

from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.types.utility_reader import UtilityReader

T = TypeVar("T")


def read_relation_name(reader: UtilityReader) -> str:
    """Consume a possibly qualified name and return the stored name."""
    start = reader.start
    return reader.object_name(reader.dotted_name(), start, reader.end)


def read_table_name(reader: UtilityReader) -> str:
    """Consume ``name``, ``name *``, ``ONLY name`` or ``ONLY (name)``."""
    only = reader.accept("only")
    in_parentheses = only and reader.accept("(")
    name = read_relation_name(reader)
    if in_parentheses:
        reader.expect(")")
    elif not only:
        reader.accept("*")
    return name


def read_column_names(reader: UtilityReader) -> tuple[str, ...]:
    """Consume names of columns in parentheses."""
    return tuple(name for name, _ in read_located_columns(reader))


def read_located_columns(reader: UtilityReader) -> list[tuple[str, int]]:
    """Like `read_column_names`, with the offset of each name."""
    found = reader.in_parentheses(lambda _: (reader.start, reader.name("a column")))
    return [(name, start) for start, name in found]


def read_dropped(reader: UtilityReader, read_name: Callable[[UtilityReader], T]) -> tuple[tuple[T, ...], bool, bool]:
    """Consume ``[IF EXISTS] name, ... [CASCADE | RESTRICT]``. Return the names, `if_exists` and `cascade`."""
    if_exists = read_if_exists(reader)
    return tuple(reader.list_of(read_name)), if_exists, read_cascade(reader)


def read_cascade(reader: UtilityReader) -> bool:
    """Consume an optional CASCADE or RESTRICT."""
    return reader.accept_one_of("cascade", "restrict") == "cascade"


def read_if_exists(reader: UtilityReader) -> bool:
    """Consumes IF EXISTS, if it comes next."""
    if not _accept_if(reader, "exists"):
        return False
    reader.expect("exists")
    return True


def read_if_not_exists(reader: UtilityReader) -> bool:
    """Consumes IF NOT EXISTS, if it comes next."""
    if not _accept_if(reader, "not", "exists"):
        return False
    reader.expect("not", "exists")
    return True


def _accept_if(reader: UtilityReader, *expected: str) -> bool:
    """Consumes IF before one of these words, or before one that is probably meant to be: ``if`` is a name elsewhere."""
    following = reader.token(1)
    if not reader.next_is("if") or following is None or following.kind is not TokenKind.WORD:
        return False
    return did_you_mean(following.value, expected) is not None and reader.accept("if")
