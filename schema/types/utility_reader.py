"""`UtilityReader`, which adds stored names and user-defined types to the token reader."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import count
from types import MappingProxyType
from typing import Final

from exdbsql.schema.errors import Error, Hint, ProgrammingError
from exdbsql.schema.lexer.identifiers import NOT_A_NAME, check_name, quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, SEPARATOR, TEMPORARY_SCHEMA, temporary_name
from exdbsql.schema.lexer.tokens import Token
from exdbsql.schema.sqlstate import SYNTAX_ERROR
from exdbsql.schema.syntax.reader import END, NUMBER, STRING, Reader
from exdbsql.schema.types.sql_types import SqlType

REPEATED_OPTION: Final = "conflicting or redundant options"


class UtilityReader(Reader):
    """The reader of DDL, of the other utility statements and of type names.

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
        super().__init__(text, list(tokens), len(text) if end is None else end)
        self.types = types
        self.replacements: dict[tuple[int, int], str] = {}
        """By span, the stored names that differ from the text (:mod:`exdbsql.schema.ddl.resolution`)."""
        self.recursive_name: str | None = None
        """The name by which the query of a recursive view refers to itself."""

    def take(self) -> Token:
        """Consume the next token. Raises a syntax error at the end of the statement."""
        if self.key == END:
            raise self.error()
        return super().take()

    def expect(self, *keys: str) -> None:
        """Consume a symbol or a phrase of keywords, or raise a syntax error at its beginning."""
        if not self.accept(*keys):
            raise self.error(expected=" ".join(keys).upper() if keys[0].isidentifier() else f'"{keys[0]}"')

    def accept_phrase(self, phrases: Iterable[str]) -> str | None:
        """Consume and return the first of these sequences of keywords that comes next. Their case is ignored."""
        return next((phrase for phrase in phrases if self.accept(*phrase.lower().split())), None)

    def expect_phrase(self, phrases: Iterable[str], expected: str) -> str:
        """Like `accept_phrase`, but raise a syntax error if none comes next."""
        if (found := self.accept_phrase(phrases)) is None:
            raise self.error(expected=expected)
        return found

    def items(self, *, may_be_empty: bool = False) -> Iterator[Token]:
        """Consume a list in parentheses. Yield the first token of each item, which the caller must consume."""
        self.expect("(")
        has_more = not (may_be_empty and self.key == ")")
        while has_more:
            yield self.tokens[self.at]
            has_more = self.accept(",")
        self.expect(")")

    def name(self, what: str = "a name") -> str:
        """Consumes an identifier. `what` describes it in the hint of a syntax error."""
        if not self.is_label():
            raise self.error(expected=what)
        if self.key in NOT_A_NAME:
            raise self.error(f'{self.key.upper()} is a reserved word; as {what} it must be quoted: "{self.key}".')
        with self.locating(self.start):
            check_name(self.tokens[self.at].value)
        return self.take().value

    def dotted_name(self, what: str = "a name") -> tuple[str, ...]:
        """Consume identifiers that dots separate. A reserved word is allowed after a dot."""
        parts = [self.name(what)]
        while self.accept("."):
            parts.append(self.take().value if self.key in NOT_A_NAME else self.name(what))
        return tuple(parts)

    def object_name(self, parts: tuple[str, ...], start: int, end: int) -> str:
        """The stored name for a name between two offsets."""
        if parts[:-1] == (TEMPORARY_SCHEMA,):
            return temporary_name(parts[-1])
        if parts[:-1] not in ((), (PUBLIC_SCHEMA,)):
            raise self.unsupported(
                "a schema other than public in a list of definitions",
                at=next(t for t in self.tokens if t.start == start),
                hint="Execute each statement separately.",
            )
        return parts[-1]

    def identity_sequence_name(self) -> str:
        """Consume the name after SEQUENCE NAME, and return its stored name."""
        start = self.start
        return self.object_name(self.dotted_name(), start, self.end)

    def entry_name(self, part: str, *, new: bool = False) -> str:
        """Consume the name of an entry in a part of the dictionary, such as a collation. Return its stored name."""
        start = self.start
        return self.object_name(self.dotted_name("a name"), start, self.end)

    def column_name(self, hint: str) -> tuple[str, str]:
        """Consume ``[schema.]table.column`` and return the table's stored name and the column."""
        start, parts = self.start, self.dotted_name("a table and a column")
        if len(parts) < 2:
            raise self.error(hint=hint)
        return self.object_name(parts[:-1], start, self.tokens[self.at - 3].end), parts[-1]

    def current_schema(self) -> str:
        """Consume CURRENT_SCHEMA, and return the stored name of that schema."""
        self.take()
        return PUBLIC_SCHEMA

    def schema_name(self, what: str = "a schema name") -> str:
        """Consume the stored name of a schema."""
        return self.name(what)

    def database_name(self, *, new: bool = False) -> str:
        """Consume the name of a database, which is "" for the default one."""
        return "" if not new and self.accept("default") else self.name("a database name")

    def next_name(self) -> tuple[str, ...]:
        """The parts of the next tokens, if they are taken for ``[schema.]name``."""
        tokens = self.token(), self.token(2) if self.peek() == "." else None
        return tuple(token.value for token in tokens if token)

    def take_name(self) -> Token:
        """Consume the `next_name`, and return its last token."""
        self.move_to(self.at + 2 * len(self.next_name()) - 2)
        return self.take()

    def user_type(self, is_built_in: Callable[[str], bool]) -> SqlType | None:
        """Consume the name of a user-defined type, if one comes next."""
        start, parts = self.start, self.next_name()
        if (len(parts) == 1 and is_built_in(parts[0])) or self.next_is("double", "precision"):
            return None
        made = self.types.get(SEPARATOR.join(parts))
        if parts[:-1] == (PUBLIC_SCHEMA,) and (plain := self.types.get(parts[-1])) and plain.name == parts[-1]:
            made = plain
        if made is None:
            return None
        self.note_name(made.name, parts, start, self.take_name().end)
        return made

    def note_name(self, stored: str, parts: tuple[str, ...], start: int, end: int) -> None:
        """Record a replacement unless the text already spells the stored name."""
        if stored != parts[-1] or len(parts) > 2:
            self.replacements[start, end] = f" {quote_name(stored)} "

    def next_is_number(self) -> bool:
        """Whether a number, or a sign before one, comes next."""
        return self.key in (NUMBER, "-", "+")

    def integer(self, what: str) -> int:
        """A whole number of at most 19 digits with an optional sign, consumed."""
        sign = -1 if self.accept_one_of("-", "+") == "-" else 1
        digits = self.tokens[self.at].value
        if self.key != NUMBER or not digits.isdecimal() or len(digits) > 19:
            raise self.error(expected=what)
        return sign * int(self.take().value)

    def string(self, what: str = "a string constant") -> str:
        """Consume a string constant."""
        return self.expect_one_of(STRING, expected=what)

    def value(self, what: str = "a value") -> str:
        """Consume a word, a quoted name, a string or an unsigned number."""
        if not (self.is_label() or self.key in (STRING, NUMBER)):
            raise self.error(expected=what)
        return self.take().value

    def rest(self, what: str) -> str:
        """Consume the rest of the statement, which must not be empty. Return its text."""
        if self.key == END:
            raise self.error(expected=what)
        return self.slice(*self.skip_until())

    def skip_until(self, *keys: str) -> tuple[int, int]:
        """Consume the tokens before one of these keys, or else the rest of the statement. Return their offsets."""
        start = self.start
        self.move_to(next(at for at in count(self.at) if self.keys[at] == END or self.keys[at] in keys))
        return start, max(start, self.end)

    def skip_item(self) -> tuple[int, int]:
        """Like `skip_until`, up to the comma or the parenthesis that ends an item of a list."""
        start, depth = self.start, 0
        while self.key != END and (depth or self.key not in (",", ")")):
            depth += (self.key in ("(", "[")) - (self.key in (")", "]"))
            self.take()
        return start, max(start, self.end)

    def inside_parentheses(self) -> tuple[int, int]:
        """Consumes a parenthesised group; gives the offsets of what is between the outer parentheses."""
        self.expect("(")
        start = self.start
        depth = 1
        while True:
            token = self.take()
            depth += token.is_symbol("(") - token.is_symbol(")")
            if depth == 0:
                return start, token.start

    def slice(self, start: int, end: int) -> str:
        """The text between two offsets."""
        return self.text[start:end]

    def parsed[T](self, span: tuple[int, int], parse: Callable[..., T], *arguments: object) -> T:
        """Call `parse` with the text of a span. Its errors get their positions in the whole text."""
        try:
            return parse(self.slice(*span), *arguments)
        except Error as problem:
            problem.position, problem.statement = span[0] + (problem.position or 0), self.text
            raise

    @contextmanager
    def locating(self, token: Token | int | None) -> Iterator[None]:
        """Sets the position of an error raised in the block, unless the error has one."""
        try:
            yield
        except Error as problem:
            if problem.position is None:
                problem.position = token if isinstance(token, int) else (token or self.tokens[-1]).start
                problem.statement = self.text
            raise

    def invalid(self, message: str, at: Token | None, code: str = SYNTAX_ERROR, hint: Hint = None) -> ProgrammingError:
        """An error at a token. None stands for the end of the statement."""
        position = (at or self.tokens[-1]).start
        return ProgrammingError(message, sqlstate=code, hint=hint, position=position, statement=self.text)

    def _hint(self, expected: str | None) -> str | None:
        return f"Expected {expected} here." if expected else None
