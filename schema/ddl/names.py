"""Parses the names, column lists and short clauses that many statements share."""

from collections.abc import Callable

from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.syntax.reader import NUMBER
from exdbsql.schema.types.utility_reader import UtilityReader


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
    return [(reader.name("a column"), token.start) for token in reader.items()]


def read_constant(reader: UtilityReader, what: str) -> str:
    """Like `UtilityReader.value`, but an integer loses its leading zeros. In a string, they would mean octal."""
    is_number, value = reader.key == NUMBER, reader.value(what)
    return (value.lstrip("0") or "0") if is_number and value.isdecimal() else value


def read_dropped[T](reader: UtilityReader, read_name: Callable[[UtilityReader], T]) -> tuple[tuple[T, ...], bool, bool]:
    """Consume ``[IF EXISTS] name, ... [CASCADE | RESTRICT]``. Return the names, `if_exists` and `cascade`."""
    if_exists = read_if_exists(reader)
    return tuple(reader.list_of(read_name)), if_exists, read_cascade(reader)


def read_temporary(reader: UtilityReader) -> bool:
    """Consume an optional TEMP or TEMPORARY. LOCAL and GLOBAL mean nothing before them, as in PostgreSQL."""
    if reader.peek() in ("temp", "temporary"):
        reader.accept_one_of("local", "global")
    return reader.accept_one_of("temp", "temporary") is not None


def read_cascade(reader: UtilityReader) -> bool:
    """Consume an optional CASCADE or RESTRICT."""
    return reader.accept_one_of("cascade", "restrict") == "cascade"


def read_if_exists(reader: UtilityReader) -> bool:
    """Consumes IF EXISTS, if it comes next."""
    return _accept_if(reader, "exists")


def read_if_not_exists(reader: UtilityReader) -> bool:
    """Consumes IF NOT EXISTS, if it comes next."""
    return _accept_if(reader, "not", "exists")


def _accept_if(reader: UtilityReader, *words: str) -> bool:
    """Consume IF and the words. ``if`` is a name, unless one of them or a probable misspelling follows."""
    following = reader.token(1)
    if reader.key != "if" or following is None or following.kind is not TokenKind.WORD:
        return False
    if is_clause := did_you_mean(following.value, words) is not None:
        reader.take()
        reader.expect(*words)
    return is_clause
