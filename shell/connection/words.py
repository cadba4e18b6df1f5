"""The tokens of unfinished SQL as the shell needs them for completion, confirmation prompts and variables.

:mod:`exdbsql.schema.lexer.tokens` finds them. An unterminated string, name or comment extends to the end of the text.
"""

from collections import deque
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.lexer.statements import Splitter, defines_routine, outside_bodies
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan

_KINDS: Final = {
    TokenKind.WORD: "name",
    TokenKind.QUOTED_NAME: "quoted",
    TokenKind.STRING: "string",
    TokenKind.NUMBER: "number",
}
_UNFINISHED_KINDS: Final = {'"': "quoted", "/": "comment"}


@dataclass(frozen=True, slots=True)
class Word:
    """A token with its text as typed. `kind` is name, quoted, string, number, variable or other."""

    kind: str
    text: str
    start: int
    end: int

    @property
    def upper(self) -> str:
        """The text in upper case, as keywords are compared."""
        return self.text.upper()


def words(text: str) -> Iterator[Word]:
    """The words of `text` without white space and comments."""
    return _words(scan(text), text)


def _words(tokens: Iterable[Token], text: str) -> Iterator[Word]:
    for token in tokens:
        kind, start, end = kind_of(token, text), token.start, token.end
        before = text[start - 1 : start]
        if kind == "variable" and (before.isalnum() or before == "_"):  # a slice such as a[low:high]
            yield Word("other", ":", start, start + 1)
            kind, start = "name", start + 1
        if kind != "comment":
            yield Word(kind, text[start:end], start, end)


def kind_of(token: Token, text: str) -> str:
    """The `Word.kind` of a token, or "comment" for an unterminated comment."""
    if token.kind is TokenKind.UNFINISHED:
        return _UNFINISHED_KINDS.get(text[token.start], "string")
    if token.kind is TokenKind.PARAMETER and token.value.startswith(":"):
        return "variable"
    return _KINDS.get(token.kind, "other")


def command_place(text: str) -> int | None:
    """The offset of the first backslash command outside strings, names, comments and routine bodies, or None."""
    if "\\" not in text:
        return None
    ends = (token.end for token in outside_bodies(text) if token.is_symbol("\\"))
    return next((end - 1 for end in ends if text[end : end + 1].isalpha() or text.startswith(("?", "!"), end)), None)


def inside_literal(text: str) -> bool:
    """Whether the end of `text` lies inside an unfinished string or comment, where completion must keep quiet."""
    probe = text + " x"  # a string or a comment swallows the added word
    last = deque(scan(probe), maxlen=1)
    return not last or last[0].end < len(probe) or kind_of(last[0], probe) in ("string", "comment")


def dollar_bodies(text: str) -> Iterator[tuple[Token, str]]:
    """The dollar-quoted bodies of routines and DO blocks, each with its opening quote. The last may be unfinished."""
    splitter, first, previous = Splitter(), None, None
    for token in scan(text):
        first = first or token
        is_body = first.is_word("do") or (splitter.in_routine and previous is not None and previous.is_word("as"))
        if is_body and token.kind in (TokenKind.STRING, TokenKind.UNFINISHED) and text[token.start] == "$":
            yield token, text[token.start : text.index("$", token.start + 1) + 1]
        first, previous = None if splitter.ends_statement(token) else first, token


def open_body(text: str) -> str | None:
    """The start of the dollar-quoted body in which `text` ends, or None."""
    bodies = dollar_bodies(text)
    return next((text[one.start + len(quote) :] for one, quote in bodies if one.kind is TokenKind.UNFINISHED), None)


def unquoted(word: Word) -> str:
    """The name that an identifier means: folded to lower case, or as quoted."""
    if word.kind == "quoted":
        return word.text.strip('"').replace('""', '"')
    return word.text.lower()


def variables_of(text: str, known: Container[str] = ()) -> list[str]:
    """The names of the ``:name`` placeholders of `text`, in order, each once.

    In brackets, a name that is not `known` is the upper bound of a slice.
    """
    if defines_routine(text):
        return []
    names, depth = [], 0
    for word in words(text):
        depth += (word.text == "[") - (word.text == "]")
        if word.kind == "variable" and (not depth or word.text[1:] in known):
            names.append(word.text[1:])
    return list(dict.fromkeys(names))


def interpolate(text: str, values: Mapping[str, str], *, plain: bool = False) -> str:
    """Replace ``:'name'`` by a literal and ``:"name"`` by an identifier. With `plain`, replace ``:name`` too.

    Unknown names stay unchanged, as in psql. So does the body of a routine.
    """
    if not values or ":" not in text:
        return text
    parts, done, colon_end = [], 0, -1
    for word in _words(outside_bodies(text), text):
        if word.text == ":":
            colon_end = word.end
        elif word.start == colon_end and word.text[0] in "'\"" and word.text[1:-1] in values:
            value = values[word.text[1:-1]]
            quoted = quote_text(value) if word.kind == "string" else '"' + value.replace('"', '""') + '"'
            before = text[done : word.start - 1]
            parts += [before, " " * before[-1:].isalpha(), quoted]  # a letter must not become a prefix such as E
            done = word.end
        elif plain and word.kind == "variable" and word.text[1:] in values:
            parts += [text[done : word.start], values[word.text[1:]]]
            done = word.end
    return "".join(parts) + text[done:]


def split_commands(text: str) -> Iterator[str]:
    r"""Separate the commands of a line. ``\!`` and ``\copy`` take the rest of it."""
    while text.split(maxsplit=1)[0] not in ("\\!", "\\copy") and (place := command_place(text[1:])) is not None:
        yield text[: place + 1]
        text = text[place + 1 :]
    yield text
