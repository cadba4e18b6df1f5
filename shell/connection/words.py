"""A tolerant SQL tokenizer for completion, confirmation prompts and variables.

Unlike the parser, it accepts unfinished text: an unterminated string or comment extends to the end. It follows section
4.1 (Lexical Structure) of PostgreSQL's manual. :func:`exdbsql.schema.base.statements.is_complete` decides whether a
statement is complete.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from exdbsql.schema.base.identifiers import quote_text

_WORD = re.compile(
    r"""
      (?P<space>\s+)
    | (?P<comment>--[^\r\n]*|/\*.*?(?:\*/|\Z))
    | (?P<string>[eE]'(?:[^'\\]|\\.|'')*(?:'|\Z)|'(?:[^']|'')*(?:'|\Z)|\$(?P<tag>[A-Za-z_]\w*)?\$.*?(?:\$(?P=tag)\$|\Z)|\$\$.*?(?:\$\$|\Z))
    | (?P<quoted>"(?:[^"]|"")*(?:"|\Z))
    | (?P<name>[^\W\d]\w*)
    | (?P<number>\d+(?:\.\d*)?|\.\d+)
    | (?P<variable>(?<![:\w]):[^\W\d]\w*)
    | (?P<other>::|.)
    """,
    re.VERBOSE | re.DOTALL,
)

_COMMAND = re.compile(r"\\(?:[^\W\d_]|\?)")
_WHOLE_STRING = re.compile(r"[eE]'(?:[^'\\]|\\.|'')*'|'(?:[^']|'')*'", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Word:
    """One token: its `kind` (a group of the expression above), its text, and where it starts and ends."""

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
    for match in _WORD.finditer(text):
        kind = match.lastgroup or "other"
        if kind == "tag":
            kind = "string"
        if kind not in ("space", "comment"):
            yield Word(kind, match.group(), match.start(), match.end())


def command_place(text: str) -> int | None:
    """Where the first backslash command begins that stands in or behind SQL, outside strings, names and comments; or None."""
    if "\\" not in text:
        return None
    backslashes = (word.start for word in words(text) if word.text == "\\")
    return next((place for place in backslashes if _COMMAND.match(text, place)), None)


def inside_literal(text: str) -> bool:
    """Whether the end of `text` lies inside an unfinished string or comment, where completion must keep quiet."""
    last = None
    for match in _WORD.finditer(text):
        last = match
    if last is None:
        return False
    piece = last.group()
    if last.group("comment"):
        return piece.startswith("--") or not piece.endswith("*/") or len(piece) < 4
    if last.group("string"):
        return not _closed(piece)
    return False


def _closed(piece: str) -> bool:
    if piece.startswith("$"):
        tag = piece[: piece.index("$", 1) + 1]
        return len(piece) >= 2 * len(tag) and piece.endswith(tag)
    return _WHOLE_STRING.fullmatch(piece) is not None


def unquoted(word: Word) -> str:
    """The name that an identifier means: folded to lower case, or as quoted."""
    if word.kind == "quoted":
        return word.text.strip('"').replace('""', '"')
    return word.text.lower()


def variables_of(text: str) -> list[str]:
    """The names of the ``:name`` placeholders of `text`, in order, each once."""
    return list(dict.fromkeys(word.text[1:] for word in words(text) if word.kind == "variable"))


def interpolate(text: str, values: Mapping[str, str], *, plain: bool = False) -> str:
    """Replace ``:'name'`` by a literal and ``:"name"`` by an identifier. With `plain`, replace ``:name`` too.

    Unknown names stay unchanged, as in psql.
    """
    if not values or ":" not in text:
        return text
    parts, done, colon_end = [], 0, -1
    for word in words(text):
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
