"""Lifts literals out of SQL text, so that statements that differ only in literals share a plan.

The *shape* of a statement is the text between its literals and the kind of each literal. It is the key of the plan
cache. On a cache miss the original text is parsed, so error positions stay correct. A literal is found in the syntax
tree by its offset.

One regular expression cuts the text that drivers and ORMs write. The lexer reads a text with rarer tokens.
Anything that is not a plain literal stays in the key, which is always correct and only reduces sharing.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from typing import Any, Final, NamedTuple

from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.number_types import read_numeric
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, NUMERIC, SqlType
from exdbsql.schema.values.input_clock import is_relative
from exdbsql.schema.versioning.overrides import overridable

LONG_TEXT: Final = 250_000
"""A regular expression holds the GIL, so one call reads no more characters than this, or no more tokens."""

_STRING: Final = r"'[^']*+(?>''[^']*+)*+'"
_ESCAPED: Final = r"'[^'\\]*+(?>(?:''|\\\\)[^'\\]*+)*+'"
"""The strings after E that are lifted: those whose only escape is the doubled backslash, as drivers write them."""
_NUMBER: Final = r"(?:[0-9]++(?>\.[0-9]*+)?+|\.[0-9]++)(?>[eE][+-]?[0-9]++)?+"
_PLAIN: Final = r"""[^'"0-9$./:-]*+"""
_PIECE: Final = re.compile(
    rf"""( {_PLAIN} (?> (?:
          "(?<!&") [^"]*+ " (?> \." [^"]*+ " )?+
        | \.(?![0-9]) | -(?!-) | /(?!\*) | : (?> :\w++\([0-9,\ ]++\) )?+
        | (?<=[^\W\d]) [0-9][\w$]*+
        | \$[0-9]++(?![\w$.])
        | --[^\r\n]*+ | /\* (?> [^*/]++ | \*(?!/) | /(?!\*) )*+ \*/
    ) {_PLAIN} ){{0,{LONG_TEXT}}}+ )
    (?: ( (?<![\w$.])(?<![^\x00-\x7f]) {_NUMBER} (?![\w$.])
        | (?: (?<![\w&]) {_STRING} | (?<=[\ (,=\[][eE]) {_ESCAPED} ) (?!\s*+(?:'|--)) )
      | (.?).* )""",
    re.VERBOSE | re.DOTALL,
)
"""Its groups are the text up to a literal, the literal, and in its place the start of a token that needs the lexer."""
_LITERAL: Final = re.compile(rf"{_STRING}|[eE]{_ESCAPED}|{_NUMBER}")
_IRREGULAR: Final = re.compile(rf"{2**63}|0[0-9]{{19,}}")
"""The integers that stay in the key: they are as long as a numeric, but may have another type.

The first is a bigint after a minus. The others have leading zeros.
"""

_MAX_INTEGER_LENGTH: Final = 400
INTEGER_MAX: Final = 2**31 - 1
BIGINT_MAX: Final = 2**63 - 1

INTEGER_MARK, BIGINT_MARK, NUMERIC_MARK, STRING_MARK = "\x01", "\x02", "\x03", "\x04"

Lifted = tuple[tuple[str, ...], list[Any]]
"""A shape, in which text alternates with the marks of literals, and the values: int, or the text of the others."""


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


def lift_literals(text: str) -> Lifted:
    """Cut `text` at its plain string and number literals."""
    return _lifted(_pieces(text)) or _lifted(_scanned(text))  # type: ignore[return-value]  # the lexer reads all


def _pieces(text: str) -> list[tuple[str, str, str]]:
    if len(text) <= LONG_TEXT:
        return _PIECE.findall(text)
    return [(found[1], found[2] or "", found[3] or "") for found in yielding(_PIECE.finditer(text))]


def _lifted(pieces: Iterable[tuple[str, str, str]]) -> Lifted | None:
    shape: list[str] = []
    values: list[Any] = []
    for gap, literal, other in yielding(pieces):
        if len(literal) < 10 and literal.isdigit():
            shape += gap, INTEGER_MARK
            values.append(int(literal))
        elif not literal:
            shape.append(gap)
            return None if other else (tuple(shape), values)
        elif literal[0] == "'":
            value = literal[1:-1].replace("''", "'")
            if is_relative(value):
                return None
            if gap[-1:] in ("e", "E"):
                gap, value = gap[:-1], value.replace("\\\\", "\\")
            shape += gap, STRING_MARK
            values.append(value)
        elif len(literal) < 20 and literal.isdigit() and (number := int(literal)) <= BIGINT_MAX:
            shape += gap, INTEGER_MARK if number <= INTEGER_MAX else BIGINT_MARK
            values.append(number)
        elif len(literal) >= 19 and _IRREGULAR.fullmatch(literal):
            return None
        else:
            shape += gap, NUMERIC_MARK
            values.append(literal)
    raise AssertionError("the last piece has no literal")


def _scanned(text: str) -> Iterator[tuple[str, str, str]]:
    """The groups of `_PIECE`, found by the lexer. An E at the end of a gap always belongs to the string after it."""
    last = 0
    for kind, value, start, end in scan(text):
        if kind is TokenKind.STRING or (kind is TokenKind.NUMBER and not _IRREGULAR.fullmatch(text, start, end)):
            start += text[start] in "nN"
            if _LITERAL.fullmatch(text, start, end) and not is_relative(value) and text[start - 1] not in "eE":
                start += text[start] in "eE"
                yield text[last:start], text[start:end], ""
                last = end
    yield text[last:], "", ""


def find_literals(text: str) -> tuple[Literal, ...]:
    """The literals that `lift_literals` lifts, with their offsets and types."""
    pieces = _pieces(text)
    lifted = _lifted(pieces) or _lifted(pieces := list(_scanned(text)))
    assert lifted is not None
    literals, offset = [], 0
    for (gap, literal, _), kept, value in zip(pieces, lifted[0][::2], lifted[1], strict=False):
        start = offset + len(kept)
        literals.append(Literal(start, value, None) if literal[0] == "'" else read_number(literal, start))
        offset += len(gap) + len(literal)
    return tuple(literals)


def spelled(mark: str, value: Any) -> str:
    """The text of a lifted value."""
    return "'" + value.replace("'", "''") + "'" if mark == STRING_MARK else str(value)


def reader_of(literal: Literal, target: SqlType | None) -> Callable[[str], Any] | None:
    """What makes a value of type `target` from the lifted value of such a literal; None if it is one already."""
    if literal.type is not None:
        return plain_numeric if literal.type == NUMERIC else None
    return (
        target.parse
        if target is not None and (not target.is_text or target.name in ("name", '"char"', "aclitem"))
        else None
    )


def read_number(text: str, start: int) -> Literal:
    """The literal that an unsigned number spells."""
    if text.isdigit() and len(text) <= _MAX_INTEGER_LENGTH:
        number = int(text)
        return Literal(start, number if number <= BIGINT_MAX else Decimal(number), type_of_integer(number))
    return Literal(start, plain_numeric(text), NUMERIC)


@overridable
def plain_numeric(text: str) -> Decimal:
    """The numeric that a literal spells; 1e3 is 1000, with no digits after the point."""
    if len(text) < _MAX_INTEGER_LENGTH and "e" not in text and "E" not in text:
        return Decimal(text)
    value = read_numeric(text)
    exponent = value.as_tuple().exponent
    return Decimal(format(value, "f")) if isinstance(exponent, int) and 0 < exponent < 1000 else value


def type_of_integer(number: int) -> SqlType:
    """The type that PostgreSQL gives an unsigned integer literal."""
    if number <= INTEGER_MAX:
        return INTEGER
    return BIGINT if number <= BIGINT_MAX else NUMERIC
