"""Strings with escapes: ``E'...'`` and ``U&'...'`` (PostgreSQL's manual, section 4.1.2)."""

import re
from contextlib import suppress
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError

_ESCAPE: Final = re.compile(
    r"''|\\(?:(?P<octal>[0-7]{1,3})|x(?P<hex>[0-9A-Fa-f]{1,2})|u(?P<short>[0-9A-Fa-f]{4})|U(?P<long>[0-9A-Fa-f]{8})|(?P<c>.))",
    re.DOTALL,
)
_HINT: Final = "write the character itself, or \\uXXXX"
_LETTERS: Final = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


def decode_escapes(content: str, start: int, statement: str) -> str:
    """The text that ``E'content'`` means. Raises ProgrammingError (42601), and DataError (22021) for invalid bytes."""

    def decoded(found: re.Match[str]) -> str:
        if found.group() == "''":
            return "'"
        character = found["c"]
        if character is not None:
            if character in "uU":
                raise _invalid("escape", start + found.start(), statement, _HINT)
            return _LETTERS.get(character, character)
        base = 8 if found["octal"] else 16
        code = int(found["octal"] or found["hex"] or found["short"] or found["long"], base)
        if found["octal"] or found["hex"]:
            return chr(code & 0xFF | 0xDC00 if code & 0x80 else code & 0x7F)
        if code == 0 or code > 0x10FFFF or 0xD800 <= code < 0xE000:
            raise _invalid("escape value", start + found.start(), statement, _HINT)
        return chr(code)

    with suppress(UnicodeError):
        text = _ESCAPE.sub(decoded, content).encode("utf-8", "surrogateescape").decode()
        if "\0" not in text:
            return text
    message = 'invalid byte sequence for encoding "UTF8"'
    raise DataError(message, sqlstate=sqlstate.CHARACTER_NOT_IN_REPERTOIRE, position=start, statement=statement)


def decode_unicode_escapes(content: str, escape: str, start: int, statement: str) -> str:
    """The text that ``U&'content' UESCAPE 'escape'`` means. Raises ProgrammingError (42601)."""

    def decoded(found: re.Match[str]) -> str:
        if found[1] is None:
            raise _invalid("escape", start, statement)
        if found[1] == escape:
            return escape
        code = int(found[1], 16)
        if not 0 < code <= 0x10FFFF:
            raise _invalid("escape value", start, statement)
        return chr(code)

    if not re.fullmatch(r"[^0-9A-Fa-f+'\"\s]", escape):
        raise _invalid("escape character", start, statement)
    mark = re.escape(escape)
    text = re.sub(rf"{mark}({mark}|[0-9A-Fa-f]{{4}}|\+[0-9A-Fa-f]{{6}})?", decoded, content)
    try:
        return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le")
    except UnicodeDecodeError:
        raise _invalid("surrogate pair", start, statement) from None


def _invalid(what: str, position: int, statement: str, hint: str | None = None) -> ProgrammingError:
    message = f"invalid Unicode {what}"
    return ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, position=position, statement=statement, hint=hint)
