"""String formatting, quoting, normalization and identifier parsing (PostgreSQL's manual, section 9.4)."""

from __future__ import annotations

import re
import sys
import unicodedata
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, beyond_range, invalid_argument, value_too_large
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import SMALL, byte_length, check_size, check_width, checked_join
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import INTEGER
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.values.array import Array
from exdbsql.schema.versioning.overrides import overridable

_MAX_DIGITS: Final = 10
_MAX_COMBINING: Final = 2048
_SPECIFIER: Final = re.compile(r"%(?:(\d+)\$)?(-)?(?:(\d+)|\*(?:(\d+)\$)?)?(.?)", re.DOTALL | re.ASCII)


def format_text(template: str | None, *values: Any) -> str | None:
    """``format(template, ...)`` with %s, %I, %L, positions, widths."""
    if template is None:
        return None
    taken = [0]
    total = 0

    def value_at(position: str | None) -> Any:
        if position is not None:
            if not position.strip("0"):
                raise invalid_argument("format specifies argument 0, but arguments are numbered from 1")
            taken[0] = _number(position)
        else:
            taken[0] += 1
        if taken[0] > len(values):
            raise invalid_argument("too few arguments for format()")
        return values[taken[0] - 1]

    def piece(found: re.Match[str]) -> str:
        nonlocal total
        position, minus, width, width_position, kind = found.groups()
        if found.group() == "%%":
            return "%"
        if "*" in found.group():
            width_value = value_at(width_position)
            size = 0 if width_value is None else format_width(width_value)
        else:
            size = _number(width) if width else 0
        if kind not in "sIL" or not kind:
            what = f'unrecognized format() type specifier "{kind}"' if kind else "unterminated format() type specifier"
            raise invalid_argument(what, hint='for a single "%" use "%%"')
        shown = _formatted(kind, value_at(position))
        total += max(abs(size), len(shown))
        if total > SMALL:
            check_size(total)
            check_width(abs(size), (shown,))
        return shown.ljust(abs(size)) if minus or size < 0 else shown.rjust(size)

    def pieces() -> Iterator[str]:
        end = 0
        for found in _SPECIFIER.finditer(template):
            yield template[end : found.start()]
            yield piece(found)
            end = found.end()
        yield template[end:]

    return checked_join("", pieces())


def _number(digits: str) -> int:
    if len(digits) > _MAX_DIGITS:
        raise beyond_range("number is out of range")
    return int(digits)


@overridable
def format_width(value: Any) -> int:
    return int(value) if isinstance(value, int) else INTEGER.parse(value_to_text(value))


def _formatted(kind: str, value: Any) -> str:
    if value is None:
        if kind == "I":
            raise DataError("null values cannot be formatted as an SQL identifier", sqlstate="22004")
        return "NULL" if kind == "L" else ""
    text = "t" if value is True else "f" if value is False else value_to_text(value)
    return quote_name(text) if kind == "I" else quote_literal(text) if kind == "L" else text


def quote_literal(value: Any) -> str:
    """``quote_literal``."""
    text = value_to_text(value)
    if len(text) > SMALL:
        check_size(byte_length(text) + text.count("'") + text.count("\\"))
    shown = quote_text(text)
    return "E" + shown.replace("\\", "\\\\") if "\\" in shown else shown


def quote_nullable(value: Any) -> str:
    """``quote_nullable``."""
    return "NULL" if value is None else quote_literal(value)


def normalize(text: str, form: str = "NFC") -> str:
    """``normalize``."""
    if form.upper() not in ("NFC", "NFD", "NFKC", "NFKD"):
        raise invalid_argument(f"invalid normalization form: {form}")
    convert = partial(unicodedata.normalize, form.upper())  # type: ignore[arg-type]  # one of the four
    if len(text) > _MAX_COMBINING and not text.isascii():
        _check_combining(text)
        check_size(sum(byte_length(convert(text[at : at + SMALL])) for at in range(0, len(text), SMALL) if give_way()))
    return convert(text)


def _check_combining(text: str) -> None:
    """Refuse a long run of combining characters, which `unicodedata` sorts in quadratic time."""
    run = 0
    for character in yielding(text):
        run = run + 1 if unicodedata.combining(unicodedata.normalize("NFKD", character)[0]) else 0
        if run > _MAX_COMBINING:
            raise value_too_large(f"cannot normalize more than {_MAX_COMBINING} consecutive combining characters")


def quote_identifier(name: str) -> str:
    """``quote_ident``."""
    check_size(len(name) + name.count('"'))
    return quote_name(name)


def is_normalized(text: str, form: str = "NFC") -> bool:
    """``is_normalized``."""
    return normalize(text, form) == text


def parse_ident(text: str, strict: bool = True) -> Array:
    """``parse_ident``: the parts of a qualified name. Unless `strict`, other text may follow it."""
    parts, rest = [], text.strip()
    while True:
        if preempted:
            give_way()
        found = re.match(r'\s*(?:"((?:[^"]|"")+)"|([A-Za-z_\x80-\U0010ffff][\w$]*))\s*', rest)
        if found is None:
            raise invalid_argument(f'string is not a valid identifier: "{text}"')
        parts.append(found[1].replace('""', '"') if found[1] is not None else found[2].lower())
        rest = rest[found.end() :]
        if not rest or not (strict or rest[0] == "."):
            return Array.of_elements(tuple(parts))
        if rest[0] != ".":
            raise invalid_argument(f'string is not a valid identifier: "{text}"')
        rest = rest[1:]


def unistr(text: str) -> str:
    """``unistr``: ``\\XXXX``, ``\\+XXXXXX``, ``\\uXXXX``, ``\\UXXXXXXXX`` as characters."""

    def character(found: re.Match[str]) -> str:
        digits = next((d for d in found.groups() if d), None)
        if digits is None:
            if found.group() == "\\\\":
                return "\\"
            raise DataError("invalid Unicode escape", sqlstate=sqlstate.SYNTAX_ERROR)
        code = int(digits, 16)
        if code > sys.maxunicode or code == 0:
            raise invalid_argument(f"invalid Unicode code point: {code:04X}")
        return chr(code)

    units = substituted(UNICODE_ESCAPE, character, text)
    try:
        return units.encode("utf-16", "surrogatepass").decode("utf-16")
    except UnicodeDecodeError:
        raise DataError("invalid Unicode surrogate pair", sqlstate=sqlstate.SYNTAX_ERROR) from None


UNICODE_ESCAPE: Final = re.compile(
    r"\\(?:([0-9a-fA-F]{4})|\+([0-9a-fA-F]{6})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|\\)|\\"
)
