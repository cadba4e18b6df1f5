"""The SQL lexer, which follows PostgreSQL's lexical rules (manual, section 4.1).

Every reader of SQL, in the server and in the shell, finds strings, names, comments and statement ends through it.
Positions are exact offsets into the text. Two rules differ from PostgreSQL's. ``?`` and ``:name`` are placeholders. A
sign after an operator is a token of its own, so ``a!=-1`` is a comparison.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from enum import Enum
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.escapes import decode_unicode_escapes
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, fold, name_of_token
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.versioning.overrides import overridable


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
        value: a folded word or an unquoted name, truncated to 63 bytes; a string's content; else the text itself.
            For an unfinished token it says what is missing.
        start: offset of its first character.
        end: offset after its last character.
    """

    kind: TokenKind
    value: str
    start: int
    end: int

    def is_word(self, *words: str) -> bool:
        """Whether this is one of these keywords (in lower case), unquoted."""
        return self.kind is _WORD and self.value in words

    def is_symbol(self, *symbols: str) -> bool:
        """Whether this is one of these symbols."""
        return self.kind is _SYMBOL and self.value in symbols


STRING_CONTINUATION = r"[ \t\f]*+(?:--[^\n\r]*+)?[\n\r](?>\s|--[^\n\r]*+)*+"
"""The pattern of what joins two quoted strings into one constant: white space with a line break."""

OPERATOR_CHARACTERS: Final = frozenset("+-*/<>=~!@#%^&|`")
CODE_POINT_COMPARISONS: Final = ("~<~", "~<=~", "~>~", "~>=~")
"""The operators of text_pattern_ops, which ignore collations."""

_LETTER = r"(?:[A-Za-z_]|[^\x00-\x7f\s])"
_NAME_TAIL = r"(?>[A-Za-z0-9_$]++|[^\x00-\x7f\s])*+"
_SHORT_NAME = r'"[\ !\#-~]{1,63}+"(?!")'
_LEXICON = re.compile(
    rf"""\s*+ (?: --[^\r\n]*+ \s*+ )*+ (?:
      (?P<punctuation> [,()] | \.(?![0-9.]) | :: )
    | (?P<name> {_SHORT_NAME} ) (?: \. (?P<member> {_SHORT_NAME} ) (?: (?P<comma> , ) | ) | )
    | (?P<word> (?![eEbBxXnN]'|[uU]&['"]) {_LETTER}{_NAME_TAIL} )
    | (?P<number> 0[xXoObB]\w+ | (?:[0-9][0-9_]*(?:\.(?!\.)[0-9_]*)?|\.[0-9][0-9_]*)(?:[eE][+-]?[0-9]+)? )
    | (?P<string> [eE]'[^'\\]*+(?:(?:\\.|'')[^'\\]*+)*+' | (?:[bBxXnN]|[uU]&)?'[^']*+(?:''[^']*+)*+' )
    | (?P<quoted> (?:[uU]&)?"[^"]*+(?:""[^"]*+)*+" )
    | (?P<open> (?:[eEbBxXnN]|[uU]&)?['"] )
    | (?P<comment> /\* )
    | (?P<dollar> \$(?:{_LETTER}(?>{_LETTER}|[0-9])*+)?\$ )
    | (?P<parameter> \$[0-9]+ | \? | (?<![:']):(?![eEbBxXnN]'|[uU]&['\"])[^\W\d]\w* )
    | (?P<operator> (?:[+*<>=~!@\#%^&|`]|-(?!-)|/(?!\*)){{2,63}} )
    | (?P<symbol> ::|:=|\.\.|. )
    )""",
    re.VERBOSE | re.DOTALL,
)
_SIGNS = re.compile(r"(?<=.)(?:[+-]|(?<=[-+*&|=<>])~|(?<==)%)+$")
_MAX_GAP = 200
_UESCAPE = re.compile(r"(?i)uescape\b")
_NEXT_PART = re.compile(STRING_CONTINUATION + r"('(?>[^']|'')*+')")
_NEXT_ESCAPED_PART = re.compile(STRING_CONTINUATION + r"('(?>[^'\\]|\\.|'')*+')", re.DOTALL)
_COMMENT_EDGE = re.compile(r"/\*|\*/")
_ESCAPE = re.compile(r"\\(?:([0-7]{1,3})|x([0-9a-fA-F]{1,2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))", re.DOTALL)
_WORD, _QUOTED_NAME, _SYMBOL = TokenKind.WORD, TokenKind.QUOTED_NAME, TokenKind.SYMBOL
_PLAIN_KINDS = {"symbol": TokenKind.SYMBOL, "number": TokenKind.NUMBER, "parameter": TokenKind.PARAMETER}
_new = tuple.__new__
_CONTROL = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


def scan(text: str, start: int = 0) -> Iterator[Token]:
    """The tokens of `text` one after the other, without blanks and comments; never raises.

    A text that ends within a string, a quoted name or a comment gives a last token of the kind UNFINISHED.
    """
    position = start
    while found := _LEXICON.match(text, position):
        if preempted:
            give_way()
        kind = found.lastgroup
        assert kind is not None
        if kind == "comma" or kind == "member":  # most of an ORM's text is such names, so one match reads them
            (start, dot), (second, position) = found.span("name"), found.span("member")
            yield _new(Token, (_QUOTED_NAME, text[start + 1 : dot - 1], start, dot))
            yield _new(Token, (_SYMBOL, ".", dot, second))
            yield _new(Token, (_QUOTED_NAME, text[second + 1 : position - 1], second, position))
            if kind == "comma":
                yield _new(Token, (_SYMBOL, ",", position, position := position + 1))
            continue
        start, position = found.span(kind)
        raw = found[kind]
        if kind == "punctuation":
            yield _new(Token, (_SYMBOL, raw, start, position))
        elif kind == "name":  # quoted, and too short to be truncated
            yield _new(Token, (_QUOTED_NAME, raw[1:-1], start, position))
        elif kind == "word":
            is_plain = len(raw) <= MAX_NAME_BYTES and raw.isascii()
            yield _new(Token, (_WORD, raw.lower() if is_plain else name_of_token(fold(raw)), start, position))
        elif kind in _PLAIN_KINDS:
            yield _new(Token, (_PLAIN_KINDS[kind], raw, start, position))
        elif kind == "comment":
            end = _comment_end(text, start)
            if end is None:
                yield Token(TokenKind.UNFINISHED, "/* comment", start, len(text))
                return
            position = end
        else:
            token = _token(text, kind, raw, start)
            position = token.end
            yield token


def tokenize(text: str) -> list[Token]:
    """The tokens of `text`; ProgrammingError 42601 where a string, a quoted name or a comment has no end."""
    tokens = list(scan(text))
    if tokens and tokens[-1].kind is TokenKind.UNFINISHED:
        raise unfinished_error(text, tokens[-1])
    return tokens


def is_operator_symbol(text: str) -> bool:
    """Whether a text consists of the characters that the name of an operator may have."""
    return bool(text) and OPERATOR_CHARACTERS.issuperset(text.replace("?", ""))


def top_level(tokens: Iterable[Token]) -> Iterator[Token]:
    """The tokens after which no parenthesis or bracket is open."""
    depth = 0
    for token in tokens:
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        if depth == 0:
            yield token


def closing_token(tokens: Iterable[Token]) -> Token | None:
    """The parenthesis or bracket that closes the first token."""
    return next(top_level(tokens), None)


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


def _token(text: str, kind: str, raw: str, start: int) -> Token:
    end = start + len(raw)
    if kind == "operator":
        symbol = raw if raw in ("#-", "-|-", *CODE_POINT_COMPARISONS) else _SIGNS.sub("", raw)
        return Token(TokenKind.SYMBOL, symbol, start, start + len(symbol))
    if kind == "open":
        return Token(TokenKind.UNFINISHED, "quoted string" if raw[-1] == "'" else "quoted identifier", start, len(text))
    if kind == "dollar":
        close = text.find(raw, end)
        if close < 0:
            return Token(TokenKind.UNFINISHED, "dollar-quoted string", start, len(text))
        return Token(TokenKind.STRING, text[end:close], start, close + len(raw))
    if kind == "quoted":
        value = raw[raw.index('"') + 1 : -1].replace('""', '"')
    else:
        parts, end = continued_parts(text, raw, end)
        value = "".join(parts).replace("''", "'")
        if raw[0] in "eE":
            value = _ESCAPE.sub(_unescape, value)
    if raw[0] in "uU":
        escape, end = _escape_character(text, end)
        with suppress(ProgrammingError):
            value = decode_unicode_escapes(value, escape, start, text)
    if kind == "quoted":
        return Token(TokenKind.QUOTED_NAME, name_of_token(value), start, end)
    return Token(TokenKind.STRING, value, start, end)


def string_parts(text: str, token: Token) -> tuple[list[str], str]:
    """The text between the quotes of each line of a quoted string, and the escape character of ``U&'...'``."""
    first = _LEXICON.match(text, token.start)
    assert first is not None
    parts, end = continued_parts(text, first[0], first.end())
    return parts, _escape_character(text, end)[0]


@overridable
def continued_parts(text: str, raw: str, end: int) -> tuple[list[str], int]:
    """The content of a string and of the parts that continue it on the next lines, and the end of the last one."""
    pattern = _NEXT_ESCAPED_PART if raw[0] in "eE" else _NEXT_PART
    parts = [raw[raw.index("'") + 1 : -1]]
    while part := pattern.match(text, end):
        parts.append(part[1][1:-1])
        end = part.end()
    return parts, end


def _escape_character(text: str, end: int) -> tuple[str, int]:
    """The character of the UESCAPE clause at `end`, and the end of that clause. The default is a backslash."""
    if _UESCAPE.search(text, end, end + _MAX_GAP):
        clause = list(islice(scan(text[: end + _MAX_GAP], end), 2))
        if len(clause) == 2 and clause[0].is_word("uescape") and clause[1].kind is TokenKind.STRING:
            return clause[1].value, clause[1].end
    return "\\", end


def _unescape(found: re.Match[str]) -> str:
    if preempted:
        give_way()
    octal, hexadecimal, short, long, other = found.groups()
    if other is not None:
        return _CONTROL.get(other, other)
    code = int(octal, 8) if octal else int(hexadecimal or short or long, 16)
    return chr(code) if code <= 0x10FFFF else "\ufffd"
