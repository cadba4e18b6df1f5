"""A token cursor for recursive-descent parsers. Its errors carry a position in the text."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from types import MappingProxyType

from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import NOT_A_NAME, check_name, quote_name
from exdbsql.schema.base.stored_names import PUBLIC_SCHEMA, SEPARATOR, TEMPORARY_SCHEMA, temporary_name
from exdbsql.schema.base.tokens import Token, TokenKind
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.types.sql_types import SqlType


class TokenReader:
    """A position in the tokens of one statement.

    `text` is the whole text that the token offsets refer to. `end` is the offset at which the statement ends. `types`
    holds the user-defined types by name.
    """

    def __init__(
        self,
        text: str,
        tokens: Sequence[Token],
        end: int | None = None,
        types: Mapping[str, SqlType] = MappingProxyType({}),
    ) -> None:
        self.text = text
        self.types = types
        self.replacements: dict[tuple[int, int], str] = {}
        """By span, the stored names that differ from the text (:mod:`exdbsql.schema.ddl.resolution`)."""
        self.recursive_name: str | None = None
        """The name by which the query of a recursive view refers to itself."""
        self._tokens = tokens
        self._next = 0
        self._end = len(text) if end is None else end

    def peek(self, ahead: int = 0) -> Token | None:
        """The next or a later token, without consuming it. None after the last token."""
        position = self._next + ahead
        return self._tokens[position] if position < len(self._tokens) else None

    def take(self) -> Token:
        """The next token, consumed; a syntax error at the end of the text."""
        token = self.peek()
        if token is None:
            raise self.syntax_error()
        self._next += 1
        return token

    @property
    def offset(self) -> int:
        """Offset of the next token, or of the end."""
        token = self.peek()
        return self._end if token is None else token.start

    def next_is(self, *words: str) -> bool:
        """Whether exactly these keywords come next, one after the other."""
        tokens, position = self._tokens, self._next
        for word in words:
            if position >= len(tokens) or tokens[position].value != word or tokens[position].kind is not TokenKind.WORD:
                return False
            position += 1
        return True

    def accept(self, *words: str) -> bool:
        """Consumes these keywords if they come next, and says whether they did."""
        if words and self._next < len(self._tokens) and self._tokens[self._next].value != words[0]:
            return False  # The parsers try many keywords in turn.
        if not self.next_is(*words):
            return False
        self._next += len(words)
        return True

    def accept_one_of(self, *words: str) -> Token | None:
        """Consumes the next token if it is one of these keywords."""
        token = self.peek()
        if token is None or not token.is_word(*words):
            return None
        self._next += 1
        return token

    def accept_symbol(self, symbol: str) -> bool:
        """Consumes the symbol if it comes next, and says whether it did."""
        token = self.peek()
        if token is None or not token.is_symbol(symbol):
            return False
        self._next += 1
        return True

    def expect(self, *words: str) -> None:
        """Consumes these keywords, or raises a syntax error."""
        if not self.accept(*words):
            raise self.syntax_error(expected=" ".join(words).upper())

    def expect_symbol(self, symbol: str) -> None:
        """Consumes the symbol, or raises a syntax error."""
        if not self.accept_symbol(symbol):
            raise self.syntax_error(expected=f'"{symbol}"')

    def expect_end(self) -> None:
        """Raises a syntax error unless the statement ends here."""
        if self.peek() is not None:
            raise self.syntax_error()

    def name(self, what: str = "a name") -> str:
        """Consumes an identifier. `what` describes it in the hint of a syntax error."""
        token = self.peek()
        if token is None or token.kind not in (TokenKind.WORD, TokenKind.QUOTED_NAME):
            raise self.syntax_error(expected=what)
        if token.kind is TokenKind.WORD and token.value in NOT_A_NAME:
            hint = f'{token.value.upper()} is a reserved word; as {what} it must be quoted: "{token.value}".'
            raise self.syntax_error(hint=hint)
        with self.at(token):
            check_name(token.value)
        self._next += 1
        return token.value

    def dotted_name(self, what: str = "a name") -> tuple[str, ...]:
        """Consume identifiers that dots separate. A reserved word is allowed after a dot."""
        parts = [self.name(what)]
        while self.accept_symbol("."):
            word = self.accept_one_of(*NOT_A_NAME)
            parts.append(word.value if word else self.name(what))
        return tuple(parts)

    def object_name(self, parts: tuple[str, ...], start: int, end: int) -> str:
        """The stored name for a name between two offsets."""
        if parts[:-1] == (TEMPORARY_SCHEMA,):
            return temporary_name(parts[-1])
        if parts[:-1] not in ((), (PUBLIC_SCHEMA,)):
            raise self.not_supported(
                "a schema other than public in a list of definitions",
                at=next(t for t in self._tokens if t.start == start),
                hint="Execute each statement separately.",
            )
        return parts[-1]

    def identity_sequence_name(self) -> str:
        """Consume the name after SEQUENCE NAME, and return its stored name."""
        start = self.offset
        return self.object_name(self.dotted_name(), start, self.previous_end())

    def entry_name(self, part: str, *, new: bool = False) -> str:
        """Consume the name of an entry in a part of the dictionary, such as a collation. Return its stored name."""
        start = self.offset
        return self.object_name(self.dotted_name("a name"), start, self.previous_end())

    def column_name(self, hint: str) -> tuple[str, str]:
        """Consume ``[schema.]table.column`` and return the table's stored name and the column."""
        start, parts = self.offset, self.dotted_name("a table and a column")
        if len(parts) < 2:
            raise self.syntax_error(hint=hint)
        return self.object_name(parts[:-1], start, self._tokens[self._next - 3].end), parts[-1]

    def schema_name(self) -> str:
        """Consume the stored name of a schema."""
        return self.name("a schema name")

    def database_name(self, *, new: bool = False) -> str:
        """Consume the name of a database, which is "" for the default one."""
        return "" if not new and self.accept("default") else self.name("a database name")

    def user_type(self, is_built_in: Callable[[str], bool]) -> SqlType | None:
        """Consume the name of a user-defined type, if one comes next."""
        dot = self.peek(1)
        tokens = self._tokens[self._next : self._next + (3 if dot is not None and dot.is_symbol(".") else 1)]
        parts = tuple(token.value for token in tokens[::2])
        made = self.types.get(SEPARATOR.join(parts))
        if parts[:-1] == (PUBLIC_SCHEMA,) and (plain := self.types.get(parts[-1])) and plain.name == parts[-1]:
            made = plain
        if made is None or (len(parts) == 1 and is_built_in(parts[0])) or self.next_is("double", "precision"):
            return None
        self._next += len(tokens)
        self.note_name(made.name, parts, tokens[0].start, tokens[-1].end)
        return made

    def note_name(self, stored: str, parts: tuple[str, ...], start: int, end: int) -> None:
        """Record a replacement unless the text already spells the stored name."""
        if stored != parts[-1] or len(parts) > 2:
            self.replacements[start, end] = f" {quote_name(stored)} "

    def next_is_symbol(self, symbol: str) -> bool:
        """Whether this symbol comes next."""
        token = self.peek()
        return token is not None and token.is_symbol(symbol)

    def next_is_number(self) -> bool:
        """Whether a number, or a sign before one, comes next."""
        token = self.peek()
        return token is not None and (token.kind is TokenKind.NUMBER or token.is_symbol("-", "+"))

    def integer(self, what: str) -> int:
        """A whole number of at most 19 digits with an optional sign, consumed."""
        sign = -1 if self.accept_symbol("-") else 1
        if sign == 1:
            self.accept_symbol("+")
        token = self.peek()
        if token is None or token.kind is not TokenKind.NUMBER or not token.value.isdecimal() or len(token.value) > 19:
            raise self.syntax_error(expected=what)
        self._next += 1
        return sign * int(token.value)

    def inside_parentheses(self) -> tuple[int, int]:
        """Consumes a parenthesised group; gives the offsets of what is between the outer parentheses."""
        self.expect_symbol("(")
        start = self.offset
        depth = 1
        while True:
            token = self.take()
            depth += token.is_symbol("(") - token.is_symbol(")")
            if depth == 0:
                return start, token.start

    def slice(self, start: int, end: int) -> str:
        """The text between two offsets."""
        return self.text[start:end]

    def previous_end(self) -> int:
        """The end offset of the last consumed token."""
        return self._tokens[self._next - 1].end if self._next else 0

    @contextmanager
    def at(self, token: Token | int | None) -> Iterator[None]:
        """Sets the position of an error raised in the block, unless the error has one."""
        try:
            yield
        except Error as problem:
            if problem.position is None:
                problem.position = token if isinstance(token, int) else self._end if token is None else token.start
                problem.statement = self.text
            raise

    def syntax_error(self, *, expected: str | None = None, hint: str | None = None) -> ProgrammingError:
        """A syntax error (42601) at the next token."""
        token = self.peek()
        near = f'at or near "{self.text[token.start : token.end][:60]}"' if token else "at end of input"
        return ProgrammingError(
            f"syntax error {near}",
            sqlstate=sqlstate.SYNTAX_ERROR,
            hint=hint or (f"Expected {expected} here." if expected else None),
            position=self.offset,
            statement=self.text,
        )

    def not_supported(self, what: str, *, at: Token | None = None, hint: str | None = None) -> NotSupportedError:
        """The error for a construct that exdbsql does not have, at `at` or at the next token."""
        return NotSupportedError(
            f"{what} is not supported",
            hint=hint,
            position=at.start if at else self.offset,
            statement=self.text,
        )
