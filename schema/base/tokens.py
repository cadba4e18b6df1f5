"""The SQL tokenizer, which follows PostgreSQL's lexical rules (manual, section 4.1).

Callers use it to find statement boundaries and keywords such as DISTRIBUTED outside strings, quoted names and comments.
Positions are exact offsets into the text. Unlike sqlglot's tokenizer, it distinguishes an unterminated string from an
invalid one, which the shell needs. It also keeps words such as PRIMARY KEY separate, and it is faster.
"""

import re
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.base.identifiers import fold
from exdbsql.schema.errors import ProgrammingError


class TokenKind(Enum):
    """The lexical class of a token."""

    WORD = "word"  # keyword or unquoted name
    QUOTED_NAME = "quoted name"
    STRING = "string"
    NUMBER = "number"
    PARAMETER = "parameter"  # ?, :name, $1
    SYMBOL = "symbol"  # operators and punctuation
    UNFINISHED = "unfinished"  # a string, quoted name or comment whose end is missing; always the last token


class Token(NamedTuple):
    """One token.

    Attributes:
        kind: the lexical class.
        value: a word folded to lower case, a quoted name without its quotes, a string's content, else the text itself;
            for an unfinished token, what is missing.
        start: offset of its first character.
        end: offset after its last character.
    """

    kind: TokenKind
    value: str
    start: int
    end: int

    def is_word(self, *words: str) -> bool:
        """Whether this is one of these keywords (in lower case), unquoted."""
        return self.kind is TokenKind.WORD and self.value in words

    def is_symbol(self, *symbols: str) -> bool:
        """Whether this is one of these symbols."""
        return self.kind is TokenKind.SYMBOL and self.value in symbols


STRING_CONTINUATION = r"[ \t\f]*+(?:--[^\n\r]*+)?[\n\r](?:\s|--[^\n\r]*+)*+"
"""The pattern of what joins two quoted strings into one constant: white space with a line break."""

_LEXICON = re.compile(
    r"""
      (?P<blank> (?: \s+ | --[^\r\n]* )+ )
    | (?P<comment> /\* )
    | (?P<escaped> [eE]'(?:[^'\\]|\\.|'')*(?P<escaped_end>')? )
    | (?P<string> [bBxXnN]?'(?:[^']|'')*(?P<string_end>')? )
    | (?P<quoted> "(?:[^"]|"")*(?P<quoted_end>")? )
    | (?P<dollar> \$(?:[^\W\d]\w*)?\$ )
    | (?P<parameter> \$\d+ | \? | (?<!:):[^\W\d]\w* )
    | (?P<number> 0[xXoObB]\w+ | (?:\d[\d_]*(?:\.(?!\.)[\d_]*)?|\.\d[\d_]*)(?:[eE][+-]?\d+)? )
    | (?P<word> [^\W\d][\w$]* )
    | (?P<symbol> ::|:=|=>|<>|!=|<=|>=|\|\||->>|->|\#>>|\#>|@>|<@|!~~\*|!~\*|!~|~\*|\.\.|. )
    """,
    re.VERBOSE | re.DOTALL,
)
_NEXT_PART = re.compile(STRING_CONTINUATION + r"('(?:[^']|'')*+')")
_NEXT_ESCAPED_PART = re.compile(STRING_CONTINUATION + r"('(?:[^'\\]|\\.|'')*+')", re.DOTALL)
_COMMENT_EDGE = re.compile(r"/\*|\*/")
_ESCAPE = re.compile(r"\\(?:([0-7]{1,3})|x([0-9a-fA-F]{1,2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))", re.DOTALL)
_CONTROL = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


def scan(text: str, start: int = 0) -> Iterator[Token]:
    """The tokens of `text` one after the other, without blanks and comments; never raises.

    A text that ends within a string, a quoted name or a comment gives a last token of the kind UNFINISHED.
    """
    position = start
    while position < len(text):
        found = _LEXICON.match(text, position)
        assert found is not None, "the symbol alternative matches any character"
        kind = found.lastgroup
        if kind == "blank":
            position = found.end()
        elif kind == "comment":
            end = _comment_end(text, position)
            if end is None:
                yield Token(TokenKind.UNFINISHED, "/* comment", position, len(text))
                return
            position = end
        else:
            token = _token(text, found)
            if token.kind is TokenKind.STRING and kind != "dollar":
                token = _continued(text, token)
            yield token
            position = token.end


def tokenize(text: str) -> list[Token]:
    """The tokens of `text`; ProgrammingError 42601 where a string, a quoted name or a comment has no end."""
    tokens = list(scan(text))
    if tokens and tokens[-1].kind is TokenKind.UNFINISHED:
        raise unfinished_error(text, tokens[-1])
    return tokens


def unfinished_error(text: str, token: Token) -> ProgrammingError:
    """The error for a token of the kind UNFINISHED."""
    return ProgrammingError(
        f'unterminated {token.value} at or near "{text[token.start : token.start + 20]}"',
        sqlstate=sqlstate.SYNTAX_ERROR,
        position=token.start,
        statement=text,
    )


def _comment_end(text: str, start: int) -> int | None:
    """Offset behind the block comment that begins at `start`; comments nest. None where it has no end."""
    depth = 0
    for edge in _COMMENT_EDGE.finditer(text, start):
        depth += 1 if edge[0] == "/*" else -1
        if depth == 0:
            return edge.end()
    return None


def _token(text: str, found: re.Match[str]) -> Token:
    start, end = found.span()
    raw = found[0]
    if found["word"] is not None:
        return Token(TokenKind.WORD, fold(raw), start, end)
    if found["string"] is not None or found["escaped"] is not None:
        if found["string_end"] is None and found["escaped_end"] is None:
            return Token(TokenKind.UNFINISHED, "quoted string", start, len(text))
        return Token(TokenKind.STRING, _string_content(raw), start, end)
    if found["quoted"] is not None:
        if found["quoted_end"] is None:
            return Token(TokenKind.UNFINISHED, "quoted identifier", start, len(text))
        return Token(TokenKind.QUOTED_NAME, raw[1:-1].replace('""', '"'), start, end)
    if found["dollar"] is not None:
        close = text.find(raw, end)
        if close < 0:
            return Token(TokenKind.UNFINISHED, "dollar-quoted string", start, len(text))
        return Token(TokenKind.STRING, text[end:close], start, close + len(raw))
    if found["parameter"] is not None:
        return Token(TokenKind.PARAMETER, raw, start, end)
    return Token(TokenKind.NUMBER if found["number"] is not None else TokenKind.SYMBOL, raw, start, end)


def _continued(text: str, first: Token) -> Token:
    """A string together with the parts that continue it on the next lines."""
    prefix, pattern = ("E", _NEXT_ESCAPED_PART) if text[first.start] in "eE" else ("", _NEXT_PART)
    parts, end = [first.value], first.end
    while (part := pattern.match(text, end)) and not uses_old_rules():
        parts.append(_string_content(prefix + part[1]))
        end = part.end()
    return first if end == first.end else Token(TokenKind.STRING, "".join(parts), first.start, end)


def _string_content(raw: str) -> str:
    content = raw[raw.index("'") + 1 : -1].replace("''", "'")
    return _ESCAPE.sub(_unescape, content) if raw[0] in "eE" else content


def _unescape(found: re.Match[str]) -> str:
    octal, hexadecimal, short, long, other = found.groups()
    if other is not None:
        return _CONTROL.get(other, other)
    code = int(octal, 8) if octal else int(hexadecimal or short or long, 16)
    return chr(code) if code <= 0x10FFFF else "\ufffd"
