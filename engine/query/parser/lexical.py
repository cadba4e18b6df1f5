"""Lifts literals out of SQL text, so that statements that differ only in literals share a plan.

The *shape* of a statement is the text between its literals and the kind of each literal. It is the key of the plan
cache. On a cache miss the original text is parsed, so error positions stay correct. A literal is found in the syntax
tree by its offset.

One regular expression splits text that has only words, numbers and plain strings. The lexer reads all other text.
Anything that is not a plain literal stays in the key, which is always correct and only reduces sharing.
"""

import re
from decimal import Decimal
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.functions.relative_dates import is_relative
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.base.tokens import TokenKind, scan
from exdbsql.schema.types.number_types import read_numeric
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, NUMERIC, SqlType

_STRING = r"'[^']*(?:''[^']*)*'"
_NUMBER = r"(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?"
_PLAIN: Final = re.compile(rf"(?=['\d.])({_STRING}|(?<![\w$.\x80-\U0010ffff]){_NUMBER}(?![\w$.]))")
_LITERAL: Final = re.compile(rf"{_STRING}|{_NUMBER}")
_NEEDS_CARE: Final = re.compile(r"[\"$\\]|--|/\*|[A-Za-z_&]'|'\s+'")

_new: Final = tuple.__new__
_MAX_INTEGER_LENGTH: Final = 400
INTEGER_MAX: Final = 2**31 - 1
BIGINT_MAX: Final = 2**63 - 1


class Literal(NamedTuple):
    """A literal of the text.

    Attributes:
        start: offset of its first character.
        value: int, Decimal, or str; a string's quotes are off, and its type is open until its context is known.
        type: integer, bigint or numeric as PostgreSQL reads a number of that size; None for a string.
    """

    start: int
    value: int | Decimal | str
    type: SqlType | None


class LiftedText(NamedTuple):
    """A statement's text cut at its literals: `key` names the shape, `literals` are in the order of the text."""

    key: tuple[object, ...]
    literals: tuple[Literal, ...]


def lift_literals(text: str) -> LiftedText:
    """Cut `text` at its plain string and number literals."""
    if _has_mark(text) and _NEEDS_CARE.search(text) is not None:
        return _lift_carefully(text)
    parts = _PLAIN.split(text)
    if len(parts) == 1:
        return LiftedText((text,), ())
    key: list[Any] = parts[::2]
    literals = []
    offset = 0
    for i in range(1, len(parts), 2):
        offset += len(parts[i - 1])
        part = parts[i]
        if len(part) < 10 and part.isdigit():
            literals.append(_new(Literal, (offset, int(part), INTEGER)))
            key.append(INTEGER.name)
        else:
            literals.append(literal := read_literal(part, offset))
            key.append(None if literal.type is None else literal.type.name)
        offset += len(part)
    return _new(LiftedText, (tuple(key), tuple(literals)))


def _has_mark(text: str) -> bool:
    """Whether a text may need care: without these signs it does not, and they are sooner looked for one by one."""
    return "'" in text or '"' in text or "$" in text or "\\" in text or "--" in text or "/*" in text


def _lift_carefully(text: str) -> LiftedText:
    parts: list[str] = []
    literals: list[Literal] = []
    last = 0
    for kind, value, start, end in scan(text):
        if kind is TokenKind.STRING or kind is TokenKind.NUMBER:
            start += text[start] in "nN"
            if _LITERAL.fullmatch(text, start, end) and not is_relative(value):
                parts.append(text[last:start])
                literals.append(read_literal(text[start:end], start))
                last = end
    parts.append(text[last:])
    return _shape(parts, literals)


def _shape(parts: list[str], literals: list[Literal]) -> LiftedText:
    kinds = [None if literal.type is None else literal.type.name for literal in literals]
    return LiftedText((*parts, *kinds), tuple(literals))


def read_literal(text: str, start: int) -> Literal:
    """The literal that `text` spells, quotes included."""
    if text[0] == "'":
        return Literal(start, text[1:-1].replace("''", "'"), None)
    if text.isdigit() and len(text) <= _MAX_INTEGER_LENGTH:
        number = int(text)
        return Literal(start, number if number <= BIGINT_MAX else Decimal(number), type_of_integer(number))
    return Literal(start, plain_numeric(text), NUMERIC)


@overridable
def plain_numeric(text: str) -> Decimal:
    """The numeric that a literal spells; 1e3 is 1000, with no digits after the point."""
    value = read_numeric(text)
    exponent = value.as_tuple().exponent
    return Decimal(format(value, "f")) if isinstance(exponent, int) and 0 < exponent < 1000 else value


def type_of_integer(number: int) -> SqlType:
    """The type that PostgreSQL gives an unsigned integer literal."""
    if number <= INTEGER_MAX:
        return INTEGER
    return BIGINT if number <= BIGINT_MAX else NUMERIC
