"""Reads queries and expressions with the grammar of level 1, which was more lenient and had fewer forms."""

from collections.abc import Callable, Iterator
from typing import Final

from exdbsql.engine.upgrade.level_1.old_spellings import complete_tree, in_current_spelling
from exdbsql.engine.upgrade.level_1.query_check import unknown_syntax
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.lexer import identifiers
from exdbsql.schema.lexer.tokens import Token
from exdbsql.schema.syntax import nodes, parse
from exdbsql.schema.syntax.queries import read_statement
from exdbsql.schema.syntax.reader import END, Reader

_AFTER_AS: Final = ("(", "materialized", "not")


class LenientReader(Reader):
    """Accepts the omission of AND after BETWEEN, of THEN, and of AS in a WITH clause."""

    __slots__ = ()

    def expect(self, *keys: str) -> None:
        """Consume these keys, unless they may be omitted."""
        if keys in (("and",), ("then",)) or (keys == ("as",) and self.key in _AFTER_AS):
            self.accept(*keys)
        else:
            super().expect(*keys)


def tokens_of(reader: Reader) -> list[Token]:
    """The tokens of a reader, without its end marks."""
    return reader.tokens[: reader.keys.index(END)]


def with_tokens(reader: Reader, tokens: list[Token]) -> Reader:
    """A reader for the same statement with other tokens."""
    made = LenientReader(reader.text, tokens)
    made.placeholders = reader.placeholders
    made.distances = None  # <=> is no distance.
    return made


@LEVEL_1.replaces(parse.read_whole)
def _read_whole(current: AnyFunction, reader: Reader, read: Callable[[Reader], nodes.Node]) -> nodes.Node:
    reader = with_tokens(reader, in_current_spelling(tokens_of(reader)))
    tree = complete_tree(current(reader, read))
    for feature in unknown_syntax(tree, reader):
        LEVEL_1.refuse(feature)
    if read is not read_statement:
        for feature in _unknown_in_definitions(reader):
            LEVEL_1.refuse(feature)
    return tree


def _unknown_in_definitions(reader: Reader) -> Iterator[str]:
    """The spellings that level 1 reads in a query, but cannot store."""
    for token in tokens_of(reader):
        if token.is_symbol("|/", "||/") or (
            token.is_symbol("[") and reader.text[token.end :].lstrip().startswith(":]")
        ):
            yield f'"{token.value}" in this place of a definition'
        if reader.text.startswith(("U&'", "u&'", 'U&"', 'u&"'), token.start):
            yield "a Unicode escape in a definition"


@LEVEL_1.replaces(identifiers.truncate_token)
def _whole_name(_: AnyFunction, name: str) -> str:
    """Level 1 keeps a long name, which no object can have."""
    return name
