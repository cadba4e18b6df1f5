"""Splits SQL text into statements and detects incomplete input.

A statement ends at a semicolon outside strings, quoted names, comments and the ``BEGIN ATOMIC ... END`` of a routine.
The statements are not parsed.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, tokenize
from exdbsql.schema.threads.preemption import yielding

_PREFIX_LENGTH: Final = 16
_CREATE: Final = (("CREATE",), ("CREATE", "OR", "REPLACE"))
_ROUTINES: Final = ("FUNCTION", "PROCEDURE")


class StatementText(NamedTuple):
    """One statement, without its semicolon and without blanks and comments around it.

    Attributes:
        text: the statement.
        offset: where it begins in the whole text, in characters from 0.
    """

    text: str
    offset: int


class Splitter:
    """Follows the tokens of a script, and finds where its statements end.

    Attributes:
        in_routine: the last token belongs to CREATE FUNCTION or CREATE PROCEDURE.
        in_body: it is between that statement's BEGIN ATOMIC and END.
    """

    def __init__(self) -> None:
        self.in_routine = False
        self.in_body = False
        self._head: tuple[str, ...] | None = ()  # the first words, while they may still begin a routine
        self._previous = ""
        self._open_cases = 0

    def ends_statement(self, token: Token) -> bool:
        """Take the next token. Return whether it is the semicolon that ends a statement."""
        if not self.in_body and token.is_symbol(";"):
            self.in_routine, self._head, self._previous = False, (), ""
            return True
        if self.in_routine:
            self._follow_routine(token.value if token.kind in (TokenKind.WORD, TokenKind.SYMBOL) else "")
        elif self._head is not None:
            head = (*self._head, _word(token))
            self.in_routine = head[:-1] in _CREATE and head[-1] in _ROUTINES
            self._head = head if head == _CREATE[1][: len(head)] else None
        return False

    def _follow_routine(self, text: str) -> None:
        previous, self._previous = self._previous, text
        if not self.in_body:
            self.in_body, self._open_cases = previous == "begin" and text == "atomic", 0
        elif previous in (".", "as") and text != ";":
            return  # a name
        elif text == "case":
            self._open_cases += 1
        elif text == ";":
            self._open_cases = 0
        elif text == "end":
            self.in_body, self._open_cases = self._open_cases > 0, self._open_cases - 1


def outside_bodies(text: str) -> Iterator[Token]:
    """The tokens of `text` that are not part of a BEGIN ATOMIC body."""
    splitter = Splitter()
    for token in scan(text):
        splitter.ends_statement(token)
        if not splitter.in_body:
            yield token


def defines_routine(text: str) -> bool:
    """Whether a statement is CREATE FUNCTION, CREATE PROCEDURE or DO. Such a statement has no placeholders."""
    words = first_keywords(text, 4)
    return words[:1] == ("DO",) or any(
        words[: len(head) + 1] == (*head, kind) for head in _CREATE for kind in _ROUTINES
    )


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
    splitter = Splitter()
    for token in yielding(tokens):
        if splitter.ends_statement(token):
            groups.append([])
        else:
            groups[-1].append(token)
    return [group for group in groups if group]


def is_complete(text: str) -> bool:
    """Whether `text` can be executed as it stands: it is blank, or its last token ends a statement."""
    splitter, has_ended = Splitter(), True
    for token in scan(text):
        has_ended = splitter.ends_statement(token)
    return has_ended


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
