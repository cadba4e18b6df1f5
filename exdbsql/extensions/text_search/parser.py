"""The default parser, which splits a text into tokens (PostgreSQL's manual, section 12.5).

The patterns apply to the `classified` text. A URL or a hyphenated word is followed by the tokens of its parts.
"""

import re
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, Self

from exdbsql.extensions.text_search.characters import LETTER, MARK, classified
from exdbsql.schema.memory.size_limits import check_pieces
from exdbsql.schema.threads.preemption import give_way, preempted


class Token(IntEnum):
    """The token types. Their names in lower case are the aliases."""

    description: str

    def __new__(cls, number: int, description: str) -> Self:
        member = int.__new__(cls, number)
        member._value_, member.description = number, description
        return member

    ASCIIWORD = 1, "Word, all ASCII"
    WORD = 2, "Word, all letters"
    NUMWORD = 3, "Word, letters and digits"
    EMAIL = 4, "Email address"
    URL = 5, "URL"
    HOST = 6, "Host"
    SFLOAT = 7, "Scientific notation"
    VERSION = 8, "Version number"
    HWORD_NUMPART = 9, "Hyphenated word part, letters and digits"
    HWORD_PART = 10, "Hyphenated word part, all letters"
    HWORD_ASCIIPART = 11, "Hyphenated word part, all ASCII"
    BLANK = 12, "Space symbols"
    TAG = 13, "XML tag"
    PROTOCOL = 14, "Protocol head"
    NUMHWORD = 15, "Hyphenated word, letters and digits"
    ASCIIHWORD = 16, "Hyphenated word, all ASCII"
    HWORD = 17, "Hyphenated word, all letters"
    URL_PATH = 18, "URL path"
    FILE = 19, "File or path name"
    FLOAT = 20, "Decimal notation"
    INT = 21, "Signed integer"
    UINT = 22, "Unsigned integer"
    ENTITY = 23, "XML entity"


def _compiled(pattern: str) -> re.Pattern[str]:
    return re.compile(pattern, re.ASCII | re.DOTALL)


_ALNUM: Final = f"A-Za-z0-9{LETTER}"
_WORD: Final = rf"(?:[A-Za-z{LETTER}]|\d++[A-Za-z{LETTER}{MARK}])[{_ALNUM}{MARK}]*+"
_NUMWORD: Final = rf"(?=[A-Za-z{LETTER}{MARK}]*+\d){_WORD}"
_LABELS: Final = r"[A-Za-z0-9]++(?>[-._][A-Za-z0-9]++)*"
_EXPONENT: Final = r"[eE][-+]?\d++"
_FILE_NAME: Final = r"\w[-\w]*+(?>\.\w[-\w]*+)*+"
_PARENT: Final = r"\.\.(?=[/\s]|\Z)"
_STEP: Final = rf"(?>/(?>[.~]/)*+(?:[.~]?{_FILE_NAME}|{_PARENT}))"
_TAG_NAME: Final = rf"(?:/[A-Za-z]|[A-Za-z:_])[-{_ALNUM}:_.]*+"
_ATTRIBUTES: Final = r"""(?>[-\w\s=#/:.&?%~]|'(?>[^'\\]|\\.)*+'|"(?>[^"\\]|\\.)*+")*+>"""

_HOST: Final = _compiled(rf"(?!\d++{_EXPONENT}){_LABELS}\.[A-Za-z]{{2,}}+(?!\d)(?::\d+)?")
_EMAIL: Final = _compiled(rf"(?!\d++{_EXPONENT})(?:{_LABELS}+|{_NUMWORD})@{_HOST.pattern}")
_URL_PATH: Final = _compiled(r"/[!#-;=?-\[\]_a-z~]+")
_SCRIPT: Final = _compiled(r"(?i)<(/?)(?:script|style)[\s>]")
_SCRIPT_TEXT: Final = _compiled(r"(?P<BLANK>[^<]+)")
_LAST_HYPHEN: Final = _compiled(rf"-[{_ALNUM}{MARK}]")
_DIGIT: Final = _compiled(r"\d")
_PATTERNS: Final = (
    ("ASCIIWORD", rf"[A-Za-z]++(?![-./:\d{LETTER}{MARK}])"),
    ("TAG", rf"<(?:!--.*?-->|(?:![dD]|\?x){_ATTRIBUTES}|{_TAG_NAME}(?:/?>|\s{_ATTRIBUTES}))"),
    ("ENTITY", rf"&(?:[A-Za-z:_][-{_ALNUM}:_.]*+|#\d++|#[xX][\da-fA-F]++);"),
    ("VERSION", r"\d++(?>\.\d++){2,}+"),
    ("SIGN", r"[-+](?=\d++\.\d++\.\d)"),
    ("SFLOAT", rf"[-+]?\d++(?:\.\d++)?{_EXPONENT}"),
    ("FLOAT", r"[-+]?\d++\.\d++"),
    ("INT", r"[-+]\d++"),
    ("PROTOCOL", r"[A-Za-z]++://"),
    (
        "FILE",
        rf"(?:(?:[A-Za-z]++|{_NUMWORD})(?:\.{_FILE_NAME}|{_STEP})|(?:\d++|[.~])?{_STEP}|~{_FILE_NAME}|{_PARENT}){_STEP}*+",
    ),
    ("HWORD", rf"{_WORD}(?>-{_WORD})++"),
    ("WORD", _WORD),
    ("UINT", r"\d++"),
    ("BLANK", rf".[^-+&/<{_ALNUM}]*+"),
)
"""In the order of their priority, which is below that of e-mail addresses and hosts."""
_TOKEN: Final = _compiled("|".join(f"(?P<{name}>{pattern})" for name, pattern in _PATTERNS))
_BY_GROUP: Final = {"SIGN": Token.BLANK, **Token.__members__}

_WORDS: Final = (Token.ASCIIWORD, Token.WORD, Token.NUMWORD)
_HYPHENATED: Final = (Token.ASCIIHWORD, Token.HWORD, Token.NUMHWORD)
_PARTS: Final = (Token.HWORD_ASCIIPART, Token.HWORD_PART, Token.HWORD_NUMPART)


def _by_content(kinds: tuple[Token, Token, Token], word: str) -> tuple[Token, str]:
    return kinds[2 if _DIGIT.search(word) else 0 if word.isascii() else 1], word


def tokens(text: str) -> Iterator[tuple[Token, str]]:
    """The type and the text of each token."""
    check_pieces(text, "-._")  # One token can have any number of parts.
    classes, at, in_script, has_at_sign = classified(text), 0, False, "@" in text
    while at < len(text):
        if preempted:
            give_way()
        if not in_script and has_at_sign and (email := _EMAIL.match(classes, at)):
            end = email.end()
            yield Token.EMAIL, text[at:end]
        elif not in_script and (host := _HOST.match(classes, at)):
            end = host.end()
            if path := _URL_PATH.match(classes, end):
                end = path.end()
                yield from ((Token.URL, text[at:end]), (Token.HOST, host[0]), (Token.URL_PATH, path[0]))
            else:
                yield Token.HOST, host[0]
        else:
            if classes[at] == "<" and (script := _SCRIPT.match(classes, at)):
                in_script = not script[1]
            found = (in_script and _SCRIPT_TEXT.match(classes, at)) or _TOKEN.match(classes, at)
            assert found is not None and found.lastgroup is not None
            kind, end = _BY_GROUP[found.lastgroup], found.end()
            if in_script and kind is Token.BLANK and (rest := _SCRIPT_TEXT.match(classes, end)):
                end = rest.end()
            if kind is Token.HWORD:
                yield from _hyphenated(text[at:end])
                if _LAST_HYPHEN.match(classes, end):  # It is not the sign of a number.
                    end += 1
                    yield Token.BLANK, "-"
            else:
                yield _by_content(_WORDS, text[at:end]) if kind is Token.WORD else (kind, text[at:end])
        at = end


def _hyphenated(word: str) -> Iterator[tuple[Token, str]]:
    yield _by_content(_HYPHENATED, word)
    for i, part in enumerate(word.split("-")):
        if i:
            yield Token.BLANK, "-"
        yield _by_content(_PARTS, part)
