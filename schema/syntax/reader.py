"""The token reader of all SQL and PL/pgSQL parsers, with the placeholders that it has passed."""

import re
from collections.abc import Callable
from dataclasses import field
from typing import Final, Literal, NamedTuple, Self

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, NOT_A_NAME
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, tokenize
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.misspellings import keyword_hint

Style = Literal["qmark", "named", "numeric"]

STRING: Final = "<string>"
QUOTED: Final = "<quoted name>"
NUMBER: Final = "<number>"
PARAMETER: Final = "<parameter>"
END: Final = "<end>"

_KEYS: Final = {
    TokenKind.STRING: STRING,
    TokenKind.QUOTED_NAME: QUOTED,
    TokenKind.NUMBER: NUMBER,
    TokenKind.PARAMETER: PARAMETER,
    TokenKind.UNFINISHED: "<unfinished>",
}
_WORD: Final = TokenKind.WORD
_SYMBOL: Final = TokenKind.SYMBOL
_LOOKAHEAD: Final = 5
_MAX_PARAMETERS: Final = 65535
_FORMAT_PLACEHOLDER: Final = re.compile(r"%(?:\((\w+)\))?[sbdt]\b")


@lazy_dataclass()
class Placeholders:
    """The placeholders of one statement.

    Attributes:
        style: ``?``, ``:name`` or ``$1``, or None if there are none.
        names: the names of the named style, in the order of their first use.
        count: how many values the statement takes.
    """

    style: Style | None = None
    names: list[str] = field(default_factory=list)
    count: int = 0


Edit = tuple[int, int, str]
"""A span of a text, and its replacement."""


class Departure(NamedTuple):
    """A place where stored text is read otherwise than new text (:mod:`exdbsql.schema.syntax.stored_forms`).

    Attributes:
        as_new: the edits that keep the meaning of stored text.
        refusal: the error in new text, if it is invalid there.
        as_stored: otherwise the edits that keep the meaning of new text.
    """

    as_new: tuple[Edit, ...]
    refusal: ProgrammingError | None = None
    as_stored: tuple[Edit, ...] = ()


def syntax_error(text: str, position: int, message: str, hint: str | None = None) -> ProgrammingError:
    """A syntax error at `position` of `text`."""
    return ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, position=position, statement=text, hint=hint)


class Reader:
    """A position in the tokens of a text.

    Attributes:
        keys: for each token, the word or the symbol, or else the constant of its kind. `END` follows the last token.
        at: the index of the next token.
        key: its key.
        start: its offset.
        only_numbered: whether ``?`` and ``:name`` are no placeholders.
        distances: how many ``<=>`` the open expressions have; None while their loose grouping is read.
        departures: those of a stored text so far. None selects the grammar of new text.
    """

    __slots__ = (
        "at",
        "departures",
        "distances",
        "key",
        "keys",
        "only_numbered",
        "placeholders",
        "start",
        "text",
        "tokens",
    )

    def __init__(self, text: str, tokens: list[Token] | None = None, end: int | None = None) -> None:
        """`end` is the offset of `END`. By default, the statement ends before its trailing semicolons."""
        tokens = tokenize(text) if tokens is None else tokens
        if end is None:
            while tokens and tokens[-1].is_symbol(";"):
                tokens.pop()
            end = tokens[-1].end if tokens else 0
        self.text = text
        self.keys = [t.value if t.kind is _WORD or t.kind is _SYMBOL else _KEYS[t.kind] for t in tokens]
        self.keys += [END] * _LOOKAHEAD
        self.tokens = tokens + [Token(_SYMBOL, END, end, end)] * _LOOKAHEAD
        self.placeholders = Placeholders()
        self.only_numbered = False
        self.distances: int | None = 0
        self.departures: list[Departure] | None = []
        self.at = 0
        self.key, self.start = self.keys[0], self.tokens[0].start

    @property
    def end(self) -> int:
        """The offset after the last consumed token."""
        return self.tokens[self.at - 1].end

    def peek(self, ahead: int = 1) -> str:
        """The key of a token after the next one."""
        return self.keys[self.at + ahead]

    def token(self, ahead: int = 0) -> Token | None:
        """The next or a later token, or None after the last one."""
        at = self.at + ahead
        return self.tokens[at] if at < len(self.tokens) - _LOOKAHEAD else None

    def next_is(self, *keys: str) -> bool:
        """Whether these keys come next, in this order."""
        return tuple(self.keys[self.at : self.at + len(keys)]) == keys

    def move_to(self, at: int) -> None:
        """Make the token with this index the next one."""
        self.at = at
        self.key, self.start = self.keys[at], self.tokens[at].start

    def take(self) -> Token:
        """Consume the next token, which the caller has looked at."""
        tokens = self.tokens
        self.at = at = self.at + 1
        self.key, self.start = self.keys[at], tokens[at].start
        return tokens[at - 1]

    def accept(self, key: str, *more: str) -> bool:
        """Consume these keys if they come next."""
        if self.key != key or (more and (self.keys[self.at + 1] != more[0] or not self.next_is(key, *more))):
            return False
        self.move_to(self.at + 1 + len(more))
        return True

    def accept_one_of(self, *keys: str) -> str | None:
        """Consume and return the next key if it is one of these."""
        return self.take().value if self.key in keys else None

    def accept_token(self, *keys: str) -> Token | None:
        """Like `accept_one_of`, but return the token."""
        return self.take() if self.key in keys else None

    def accept_colon(self) -> bool:
        """Consume a colon, even if the lexer has taken it and the next word for a placeholder."""
        token = self.tokens[self.at]
        if self.key != PARAMETER or token.value[0] != ":":
            return self.accept(":")
        word = next(scan(self.text[: token.end], token.start + 1))
        self.tokens[self.at], self.keys[self.at] = word, word.value
        self.move_to(self.at)
        return True

    def expect(self, *keys: str) -> None:
        """Consume these keys, or raise a syntax error."""
        for key in keys:
            if self.key != key:
                raise self.error(expected=key.upper() if key.isalpha() else f'"{key}"')
            self.take()

    def expect_one_of(self, *keys: str, expected: str | None = None) -> str:
        """Consume and return one of these keywords, or raise a syntax error."""
        if self.key not in keys:
            raise self.error(expected=expected or " or ".join(map(str.upper, keys)))
        return self.take().value

    def expect_end(self) -> None:
        """Raise a syntax error unless the statement ends here."""
        if self.key != END:
            raise self.error()

    def is_adjacent(self) -> bool:
        """Whether the next token touches the one before it."""
        return self.key != END and self.start == self.end

    def is_label(self) -> bool:
        """Whether a quoted name or any word comes next."""
        return self.key == QUOTED or self.tokens[self.at].kind is _WORD

    def is_name(self) -> bool:
        """Whether the next token can name a table or a column."""
        return self.key not in NOT_A_NAME and self.is_label()

    def label(self) -> str:
        """Consume a name in a place where reserved words are allowed."""
        if not self.is_label():
            raise self.error(expected="a name")
        if not self.tokens[self.at].value:
            raise syntax_error(self.text, self.start, 'zero-length delimited identifier at or near """"')
        return self.take().value

    def name(self) -> str:
        """Consume the name of a table or a column."""
        if self.key in NOT_A_NAME:
            raise self.error(expected="a name")
        return self.label()

    def dotted_name(self) -> tuple[str, ...]:
        """Consume names that dots separate."""
        parts = [self.name()]
        while self.accept("."):
            parts.append(self.label())
        return tuple(parts)

    def list_of[T](self, read: Callable[[Self], T]) -> list[T]:
        """Consume one or more items that commas separate."""
        items = [read(self)]
        while self.key == ",":
            self.take()
            items.append(read(self))
        return items

    def in_parentheses[T](self, read: Callable[[Self], T]) -> list[T]:
        """Consume a list in parentheses."""
        self.expect("(")
        items = self.list_of(read)
        self.expect(")")
        return items

    def placeholder(self) -> int:
        """Consume a placeholder and return its number, from 0."""
        found, written = self.placeholders, self.tokens[self.at].value
        style: Style = "qmark" if written == "?" else "named" if written[0] == ":" else "numeric"
        if self.only_numbered and style != "numeric":
            raise self.error()
        if found.style not in (None, style):
            message = f"placeholders of two styles ({found.style}, {style}) in one statement"
            raise syntax_error(self.text, self.start, message, "use only ?, only :name, or only $1")
        found.style = style
        if style == "numeric":
            number = int(written[1:]) if len(written) <= 10 else 0
            if not 1 <= number <= _MAX_PARAMETERS:
                raise self.error()
        elif style == "named":
            if written[1:] not in found.names:
                found.names.append(written[1:])
            number = found.names.index(written[1:]) + 1
        else:
            number = found.count + 1
        found.count = max(found.count, number)
        self.take()
        return number - 1

    def error(self, hint: str | None = None, *, expected: str | None = None) -> ProgrammingError:
        """A syntax error at the next token."""
        return syntax_error(self.text, self.start, self._message(self.at), hint or self._hint(expected))

    def refuse_if_new(self, position: int, message: str, hint: str, *as_new: Edit) -> None:
        """Raise a syntax error in new text. In stored text, record the edits that would avoid it."""
        error = syntax_error(self.text, position, message, hint)
        if self.departures is None:
            raise error
        self.departures.append(Departure(as_new, error))

    def refuse_spelling(self, at: int, hint: str, *as_new: Edit) -> None:
        """Like `refuse_if_new`, with the usual message for the token `at`."""
        self.refuse_if_new(self.tokens[at].start, self._message(at), hint, *as_new)

    def expect_if_new(self, *words: str) -> None:
        """Consume one of these keywords. Stored text may omit the keyword."""
        if not self.accept_one_of(*words):
            word = words[0].upper()
            edit = self.end, self.end, f" {word}" + " " * self.is_adjacent()
            self.refuse_spelling(self.at, f"expected {word} here", edit)

    def require_parentheses(self, first: int, what: str, wrong: int | None = None) -> None:
        """Refuse the tokens from `first` up to here in new text. The error is at the token `wrong`, or else `first`."""
        start = self.tokens[first].start
        edits = (start, start, "("), (self.end, self.end, ")")
        self.refuse_spelling(first if wrong is None else wrong, f"{what} needs parentheses", *edits)

    def refuse_extra(self, first: int, hint: str) -> None:
        """Refuse the tokens from `first` up to here in new text. They have no effect in stored text."""
        self.refuse_spelling(first, hint, (self.tokens[first].start, self.end, ""))

    def string_as_name(self) -> str:
        """Consume a string, which is a name only in stored text. An empty or overlong one has no other spelling."""
        _, name, start, end = self.take()
        edits = [(start, end, '"' + name.replace('"', '""') + '"')] if 0 < len(name.encode()) <= MAX_NAME_BYTES else []
        self.refuse_spelling(self.at - 1, "write a name in double quotes", *edits)
        return name

    def _message(self, at: int) -> str:
        token = self.tokens[at]
        near = "at end of input" if self.keys[at] == END else f'at or near "{self.text[token.start : token.end][:60]}"'
        return f"syntax error {near}"

    def _hint(self, expected: str | None) -> str | None:
        previous = self.keys[self.at - 1]
        if found := _FORMAT_PLACEHOLDER.match(self.text, self.start):
            return f"write the placeholder as {f':{found[1]}' if found[1] else '?'} instead of {found[0]}"
        if self.key == ";":
            return "execute each statement separately"
        if self.key == "$":
            return "a placeholder is ?, :name, or $1"
        if previous == self.key == STRING:
            return "join adjacent string constants with ||"
        if previous == "," and self.key in (END, ")", ",", "from", "where", "group", "order", "limit", "returning"):
            return "remove the comma before it"
        if self.key == ")" and self.keys.count(")") > self.keys.count("("):
            return 'there is no matching "("'
        return keyword_hint(self.text, self.tokens, self.at) or (expected and f"expected {expected} here")

    def unsupported(self, what: str, *, at: Token | None = None, hint: str | None = None) -> NotSupportedError:
        """The error for a valid construct that exdbsql lacks, by default at the next token."""
        position = at.start if at else self.start
        return NotSupportedError(f"{what} is not supported", hint=hint, position=position, statement=self.text)
