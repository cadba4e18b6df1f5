"""Parses relation names and column lists in DDL."""

from exdbsql.schema.base.identifiers import did_you_mean
from exdbsql.schema.base.tokens import Token, TokenKind
from exdbsql.schema.types.token_reader import TokenReader


def read_relation_name(reader: TokenReader) -> str:
    """Consume a possibly qualified name and return the stored name."""
    start = reader.offset
    return reader.object_name(reader.dotted_name(), start, reader.previous_end())


def read_table_name(reader: TokenReader) -> str:
    """Consume ``name``, ``name *``, ``ONLY name`` or ``ONLY (name)``."""
    only = reader.accept("only")
    in_parentheses = only and reader.accept_symbol("(")
    name = read_relation_name(reader)
    if in_parentheses:
        reader.expect_symbol(")")
    elif not only:
        reader.accept_symbol("*")
    return name


def read_column_names(reader: TokenReader) -> list[tuple[str, Token | None]]:
    """Names of columns in parentheses, each with its token."""
    reader.expect_symbol("(")
    parts: list[tuple[str, Token | None]] = []
    while True:
        token = reader.peek()
        parts.append((reader.name("a column"), token))
        if not reader.accept_symbol(","):
            break
    reader.expect_symbol(")")
    return parts


def read_if_exists(reader: TokenReader) -> bool:
    """Consumes IF EXISTS, if it comes next."""
    if not _accept_if(reader, "exists"):
        return False
    reader.expect("exists")
    return True


def read_if_not_exists(reader: TokenReader) -> bool:
    """Consumes IF NOT EXISTS, if it comes next."""
    if not _accept_if(reader, "not", "exists"):
        return False
    reader.expect("not", "exists")
    return True


def _accept_if(reader: TokenReader, *expected: str) -> bool:
    """Consumes IF before one of these words, or before one that is probably meant to be: ``if`` is a name elsewhere."""
    following = reader.peek(1)
    if not reader.next_is("if") or following is None or following.kind is not TokenKind.WORD:
        return False
    return did_you_mean(following.value, expected) is not None and reader.accept("if")
