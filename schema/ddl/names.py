"""Parses relation names and column lists in DDL."""

from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import Token, TokenKind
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


def read_column_names(reader: UtilityReader) -> list[tuple[str, Token | None]]:
    """Names of columns in parentheses, each with its token."""
    reader.expect("(")
    parts: list[tuple[str, Token | None]] = []
    while True:
        token = reader.token()
        parts.append((reader.name("a column"), token))
        if not reader.accept(","):
            break
    reader.expect(")")
    return parts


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
