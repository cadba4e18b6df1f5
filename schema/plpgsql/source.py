"""The state that the readers of a body share: the tokens and the scope. Also reads embedded SQL and targets."""

import re
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, tokenize
from exdbsql.schema.plpgsql.nodes import Reference, Scope, Sql, Variable
from exdbsql.schema.syntax.reader import END, PARAMETER, Reader
from exdbsql.schema.types.composite_types import Attribute
from exdbsql.schema.types.sql_types import SqlType

SELECT: Final = "SELECT "
"""What makes a query of an expression."""

RESERVED: Final = frozenset(
    """all begin by case declare else end execute for foreach from if in into loop not null or strict then to using when
    while""".split()  # noqa: SIM905  # a list would take a line for each word
)
_DEPTH_CHANGES: Final = {"(": 1, "[": 1, ")": -1, "]": -1}


class Types(Protocol):
    """Resolves the types of declarations. Each method raises ProgrammingError if there is no such type."""

    def named(self, text: str) -> SqlType:
        """The type or domain that a text names."""

    def of_column(self, parts: Sequence[str]) -> Attribute:
        """``table.column%TYPE``."""

    def of_row(self, parts: Sequence[str]) -> SqlType:
        """``table%ROWTYPE``."""

    def is_pseudo(self, declared: SqlType) -> bool:
        """Whether no variable can have this type."""

    def collation(self, parts: Sequence[str]) -> str:
        """The stored name of a collation, which must exist."""


class Heading(NamedTuple):
    """What the parser must know of a routine. `scope` has its arguments and special variables."""

    name: str
    scope: Scope
    returns_set: bool = False
    returns_void: bool = False
    has_outputs: bool = False
    is_procedure: bool = False
    collation: str | None = None
    """That of the call, which is the default of all text variables."""


class Source:
    """A position in a body.

    Attributes:
        check_syntax: raises the syntax errors of an SQL statement. None skips that check.
        used: the variables that have been mentioned.
    """

    def __init__(self, text: str, heading: Heading, types: Types, check_syntax: Callable[[str], None] | None) -> None:
        self.reader = Reader(text, [part for token in tokenize(text) for part in _without_placeholder(text, token)])
        self.heading, self.types, self.check_syntax = heading, types, check_syntax
        self.scope = heading.scope
        self.used: set[Variable] = set()
        self._line_ends = [found.start() for found in re.finditer("\n", text)]

    @property
    def line(self) -> int:
        """The line of the next token."""
        return self.line_of(self.reader.start)

    def line_of(self, position: int) -> int:
        """The line of an offset, from 1."""
        return bisect_left(self._line_ends, position) + 1

    def error(
        self, message: str, position: int | None = None, state: str = sqlstate.SYNTAX_ERROR, hint: str | None = None
    ) -> ProgrammingError:
        """An error at an offset, by default that of the next token."""
        position = self.reader.start if position is None else position
        return ProgrammingError(message, sqlstate=state, position=position, statement=self.reader.text, hint=hint)

    def error_near(self, message: str = "syntax error") -> ProgrammingError:
        """A syntax error that quotes the next token."""
        reader = self.reader
        token = reader.tokens[reader.at]
        near = "at end of input" if reader.key == END else f'at or near "{reader.text[token.start : token.end]}"'
        return self.error(f"{message} {near}")

    def expect(self, *keys: str) -> None:
        """Consume these keys, or raise a syntax error."""
        for key in keys:
            if not self.reader.accept(key):
                raise self.error_near()

    # names

    def is_name(self) -> bool:
        """Whether the next token can name a variable or a label."""
        reader = self.reader
        if reader.key == PARAMETER:
            return reader.tokens[reader.at].value != "?"
        return reader.is_label() and reader.key not in RESERVED

    def name(self) -> str:
        """Consume a name."""
        if not self.is_name():
            raise self.error_near()
        return self.reader.take().value if self.reader.key == PARAMETER else self.reader.label()

    def dotted_name(self) -> list[str]:
        """Consume names that dots separate."""
        parts = [self.name()]
        while self.reader.accept("."):
            parts.append(self.reader.label())
        return parts

    def variable(self) -> tuple[Variable, list[str]]:
        """Consume a dotted name that begins with a variable. Return that and the names of the fields."""
        start, parts = self.reader.start, self.dotted_name()
        found = self.scope.find(parts)
        if found is None:
            raise self.error(f'"{".".join(parts)}" is not a known variable', start)
        self.used.add(found[0])
        return found[0], parts[found[1] :]

    def assignable(self) -> tuple[Variable, list[str]]:
        """Like `variable`, for one that is not CONSTANT."""
        start = self.reader.start
        variable, fields = self.variable()
        if variable.is_constant:
            raise self.error(f'variable "{variable.name}" is declared CONSTANT', start, sqlstate.ERROR_IN_ASSIGNMENT)
        return variable, fields

    def target(self) -> Reference:
        """Consume a variable or a field that gets a value."""
        start = self.reader.start
        variable, fields = self.assignable()
        if len(fields) > 1:
            raise self.error(f'"{".".join([variable.name, *fields])}" is not a known variable', start)
        return Reference(variable, *fields)

    def targets(self) -> list[Reference]:
        """Consume one row variable, or a list of scalar variables and fields."""
        targets: list[Reference] = []
        while not targets or self.reader.accept(","):
            start, target = self.reader.start, self.target()
            if target.variable.is_row and target.field is None:
                if targets:
                    raise self.error(f'"{target.variable.name}" is not a scalar variable', start)
                if self.reader.key == ",":
                    raise self.error("record variable cannot be part of multiple-item INTO list", start)
            targets.append(target)
        return targets

    # embedded SQL

    def skip_to(self, ends: Sequence[str], what: str = "expression") -> range:
        """Consume the tokens before the first of `ends` outside parentheses, and return their indexes."""
        reader, depth = self.reader, 0
        first = reader.at
        while depth or reader.key not in ends:
            depth += _DEPTH_CHANGES.get(reader.key, 0)
            if depth < 0 or (depth and reader.key in (";", END)):
                raise self.error_near("mismatched parentheses")
            if reader.key in (";", END):
                raise self.error(f'missing "{ends[0].upper()}" at end of SQL {what}')
            reader.take()
        if reader.at == first:
            raise self.error_near("missing expression" if what == "expression" else "missing SQL statement")
        return range(first, reader.at)

    def expression(self, *ends: str) -> Sql:
        """Consume an expression, up to one of `ends`."""
        return self.expression_of(self.skip_to(ends))

    def expression_of(self, tokens: range, shown: str | None = None) -> Sql:
        """The expression that consists of these tokens."""
        text = self.text_of(tokens)
        return self.sql(SELECT + text, tokens, shown or f'SQL expression "{text}"', len(SELECT))

    def statement(self, *ends: str) -> Sql:
        """Consume an SQL statement, up to one of `ends`."""
        tokens = self.skip_to(ends, "statement")
        return self.sql(self.text_of(tokens), tokens)

    def text_of(self, tokens: range) -> str:
        """The text from the first of these tokens to the last."""
        return self.reader.text[self.reader.tokens[tokens[0]].start : self.reader.tokens[tokens[-1]].end]

    def sql(self, text: str, tokens: Sequence[int], shown: str | None = None, offset: int = 0) -> Sql:
        """An SQL statement whose text has these tokens, from `offset` on."""
        if self.check_syntax is not None:
            try:
                self.check_syntax(text)
            except Error as error:
                position = max((error.position or 0) - offset, 0)
                error.position, error.statement = self.reader.tokens[tokens[0]].start + position, self.reader.text
                raise
        mentions = tuple(dict.fromkeys(self._mentions(tokens)))
        self.used.update(mention.variable for mention in mentions)
        return Sql(text, self.scope, mentions, shown or f'SQL statement "{text}"')

    def _mentions(self, indexes: Sequence[int]) -> Iterator[Reference]:
        tokens, keys = self.reader.tokens, self.reader.keys
        for first in indexes:
            if keys[first - 1] == "." or not _is_name(tokens[first]):
                continue
            last = first
            while keys[last + 1] == "." and _is_name(tokens[last + 2]):
                last += 2
            parts = [token.value for token in tokens[first : last + 1 : 2]]
            if keys[first] == PARAMETER:
                parts = ["$" + parts[0][1:].lstrip("0")]
            if found := self.scope.find(parts):
                yield Reference(found[0], *parts[found[1] :][:1])


def _is_name(token: Token) -> bool:
    return token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME, TokenKind.PARAMETER)


def _without_placeholder(text: str, token: Token) -> list[Token]:
    """The lexer reads the end of ``a[1:n]`` as a placeholder."""
    if token.kind is not TokenKind.PARAMETER or token.value[0] != ":":
        return [token]
    return [Token(TokenKind.SYMBOL, ":", token.start, token.start + 1), *scan(text[: token.end], token.start + 1)]
