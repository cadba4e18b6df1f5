"""Splits SQL text into statements and detects incomplete input.

A statement ends at a semicolon outside strings, quoted names and comments. The statements are not parsed.
"""

from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema.base.tokens import Token, TokenKind, scan, tokenize

_PREFIX_LENGTH: Final = 16


class StatementText(NamedTuple):
    """One statement, without its semicolon and without blanks and comments around it.

    Attributes:
        text: the statement.
        offset: where it begins in the whole text, in characters from 0.
    """

    text: str
    offset: int


def split_statements(text: str) -> list[StatementText]:
    """The statements of `text`, empty ones left out.

    Raises ProgrammingError 42601, with position, where a string, a quoted name or a comment has no end.
    """
    return [
        StatementText(text[tokens[0].start : tokens[-1].end], tokens[0].start)
        for tokens in split_tokens(tokenize(text))
    ]


def split_tokens(tokens: list[Token]) -> list[list[Token]]:
    """The tokens of each statement, without the semicolons; empty statements are left out."""
    groups: list[list[Token]] = [[]]
    for token in tokens:
        if token.is_symbol(";"):
            groups.append([])
        else:
            groups[-1].append(token)
    return [group for group in groups if group]


def is_complete(text: str) -> bool:
    """Whether `text` can be executed as it stands: it is blank, or ends with a semicolon outside strings and comments."""
    last = None
    for last in scan(text):  # noqa: B007  # the last one is what is wanted
        pass
    return last is None or last.is_symbol(";")


def first_word(text: str) -> str:
    """The first token in upper case if it is a word, otherwise "". It is quick enough to call for every statement."""
    return _word_in_prefix(text[:_PREFIX_LENGTH]) or _word(next(scan(text), None))


@lru_cache(maxsize=512)
def _word_in_prefix(prefix: str) -> str:
    token = next(scan(prefix), None)
    return _word(token) if token is not None and token.end < _PREFIX_LENGTH else ""


def _word(token: Token | None) -> str:
    return token.value.upper() if token is not None and token.kind is TokenKind.WORD else ""


def first_keywords(text: str, count: int = 2) -> tuple[str, ...]:
    """The words that `text` begins with, at most `count`, in upper case; comments and opening parentheses are skipped.

    Reads no further than it must, so its cost does not grow with the text. Quoted names are no keywords.
    """
    words: list[str] = []
    for token in islice(scan(text), count + 64):
        if not words and token.is_symbol("(", ";"):
            continue
        if token.kind is not TokenKind.WORD or len(words) == count:
            break
        words.append(token.value.upper())
    return tuple(words)
