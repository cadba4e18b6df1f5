"""The type citext."""

from functools import total_ordering
from typing import Any, Final

from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import OBJECT_BYTES
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.text_types import text_conversions
from exdbsql.schema.types.value_size import (
    text_size,
)
from exdbsql.schema.values.conversion import Conversions
from exdbsql.schema.values.typed_value import TypedValue
from exdbsql.schema.values.word_characters import word_pattern

_as_text: Final = text_conversions().coerce


def folded(text: str) -> str:
    """The text in lower case, by Unicode 14. Nodes must agree on equal keys, so later letters stay as they are."""
    if text.isascii():
        return text.lower()
    text = text.replace("İ", "i").replace("Σ", "\N{GREEK SMALL LETTER SIGMA}")  # `str.lower` has rules for these.
    return substituted(word_pattern(), lambda word: word[0].lower(), text)


@total_ordering
class Citext(TypedValue):
    """A text that keeps its spelling, and compares by its lower case."""

    __slots__ = ("key", "text")
    type_name = "citext"

    def __init__(self, text: str) -> None:
        key = folded(text)
        self.text, self.key = text, text if key == text else key

    def distribution_key(self) -> str:
        """The lower case."""
        return self.key

    def __str__(self) -> str:
        return self.text

    def __repr__(self) -> str:
        return f"Citext({self.text!r})"

    def sort_key(self) -> str:
        return self.key

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Citext) and self.key == other.key

    def __lt__(self, other: Citext) -> bool:
        return self.key < other.key if isinstance(other, Citext) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.key)


def _size(value: Citext) -> int:
    return OBJECT_BYTES + text_size(value.text) + (0 if value.key == value.text else text_size(value.key))


def _coerce(value: Any) -> Citext | None:
    return value if value is None or isinstance(value, Citext) else Citext(_as_text(value))


_CONVERSIONS: Final = Conversions(None, None, _coerce, _coerce, str)
_BINARY: Final = BinaryForm(
    lambda value: value.text.encode(errors="surrogatepass"), lambda data: _coerce(data.decode(errors="surrogatepass"))
)
TYPES: Final = (
    TypeDefinition(
        "citext", "citext", 15000, 15001, -1, "Six", _size, lambda _: _CONVERSIONS, ("citext",), binary=_BINARY,
        collation_oid=100,
    ),
)  # fmt: skip
