"""`Record`, the immutable Python class of row values, and its text (record_in and record_out).

As in PostgreSQL, each value knows the names and types of its fields, so that rows of different shapes can share the
type ``record``. Records compare field by field (record_cmp): NULL equals NULL and sorts last.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import field
from functools import total_ordering
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import checked_join
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.values.array import Array, element_order
from exdbsql.schema.values.conversion import shortened

_SPACES: Final = " \t\n\r\v\f"
_MUST_QUOTE: Final = re.compile(r'[(),"\\ \t\n\r\v\f]|\A\Z')
_IN_QUOTES: Final = r'(?>[^"\\]++|\\.|"")*+'
_FIELD: Final = re.compile(rf'(?>[^,)"\\]++|\\.|"{_IN_QUOTES}")*+', re.DOTALL)
_QUOTED_OR_ESCAPED: Final = re.compile(rf'"({_IN_QUOTES})"|\\(.)', re.DOTALL)
_ESCAPED: Final = re.compile(r'[\\"](.)', re.DOTALL)


@lazy_dataclass(frozen=True)
class Shape:
    """What the records of one expression have in common. Calling it with the fields makes a record.

    Attributes:
        attributes: the name and the `SqlType` of each field. In a driver, the types are None.
        sort_keys: the positions of the fields that have a collation, with the function that gives their sort key.
        composite: the named type of the records, or None.
        collations: the name of the collation of each field, or None. It may be empty if no field has one.
        domains: likewise, the domains of the fields of a query's row.
        padded: the positions of the char(n) and char(n)[] fields, whose trailing spaces do not count.
    """

    attributes: tuple[tuple[str, Any], ...]
    sort_keys: tuple[tuple[int, Callable[[Any], Any]], ...] = ()
    composite: Any = None
    collations: tuple[str | None, ...] = ()
    domains: tuple[Any, ...] = ()
    names: tuple[str, ...] = field(init=False, compare=False)
    types: tuple[Any, ...] = field(init=False, compare=False)
    padded: tuple[int, ...] = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "names", tuple(name for name, _ in self.attributes))
        object.__setattr__(self, "types", tuple(kind for _, kind in self.attributes))
        padded = (
            i for i, kind in enumerate(self.types) if kind is not None and (kind.element or kind).name == "character"
        )
        object.__setattr__(self, "padded", tuple(padded))

    def __call__(self, *values: Any) -> Record:
        return Record(values, self)


@total_ordering
class Record(Sequence[Any]):
    """A row value. It behaves like the tuple of its fields, and equals that tuple."""

    __slots__ = ("shape", "values")

    def __init__(self, values: tuple[Any, ...], shape: Shape) -> None:
        self.values = values
        self.shape = shape

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the fields."""
        return self.shape.names

    @property
    def attributes(self) -> tuple[tuple[str, Any], ...]:
        """The name and the type of each field."""
        return self.shape.attributes

    def _key(self) -> tuple[Any, ...]:
        if not self.shape.padded:
            return self.values
        return tuple(_unpadded(v) if i in self.shape.padded else v for i, v in enumerate(self.values))

    def _order(self, sort_keys: Iterable[tuple[int, Callable[[Any], Any]]]) -> list[Any]:
        values = list(self._key())
        for i, sort_key in sort_keys:
            values[i] = None if values[i] is None else sort_key(values[i])
        return list(map(element_order, values))

    def __getitem__(self, index: Any) -> Any:
        return self.values[index]

    def __len__(self) -> int:
        return len(self.values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self.values)

    def sort_key(self) -> list[Any]:
        """Plain values that compare as this value does."""
        return self._order(self.shape.sort_keys)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Record):
            return self._key() == other._key()
        return self.values == other if isinstance(other, tuple) else NotImplemented

    def __lt__(self, other: object) -> bool:
        if not isinstance(other, Record):
            return NotImplemented
        sort_keys = self.shape.sort_keys or other.shape.sort_keys
        try:
            return self._order(sort_keys) < other._order(sort_keys)
        except TypeError, IndexError, AttributeError:
            message = "cannot compare records with dissimilar column types"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH) from None

    def __hash__(self) -> int:
        return hash(self._key())

    def __repr__(self) -> str:
        return f"Record({', '.join(f'{name}={value!r}' for name, value in zip(self.names, self.values, strict=True))})"

    def __reduce__(self) -> tuple[object, ...]:
        return Record, (self.values, Shape(self.attributes, (), self.shape.composite, self.shape.collations))


def _unpadded(value: Any) -> Any:
    if isinstance(value, Array):
        return value.map(_unpadded)
    return value and value.rstrip(" ")


def format_record(texts: Iterable[str | None]) -> str:
    """The text of a record, given that of each field."""
    return "(" + checked_join(",", map(_quoted, texts)) + ")"


def _quoted(text: str | None) -> str:
    if text is None or not _MUST_QUOTE.search(text):
        return text or ""
    return '"' + text.replace("\\", "\\\\").replace('"', '""') + '"'


def split_record(text: str, count: int) -> list[str | None]:
    """The texts of the `count` fields of a record. Raises DataError 22P02."""
    body = text.lstrip(_SPACES)
    if not body.startswith("("):
        raise _malformed(text, "Missing left parenthesis.")
    fields: list[str | None] = []
    at = 1
    for number in range(count):
        if number and body[at] != ",":
            raise _malformed(text, "Too few columns.")
        found = _FIELD.match(body, at + bool(number))
        assert found is not None
        at = found.end()
        if body[at : at + 1] not in (",", ")"):
            raise _malformed(text, "Unexpected end of input.")
        fields.append(substituted(_QUOTED_OR_ESCAPED, _unquoted, found[0]) if found[0] else None)
    if body[at : at + 1] != ")":
        raise _malformed(text, "Too many columns.")
    if body[at + 1 :].strip(_SPACES):
        raise _malformed(text, "Junk after right parenthesis.")
    return fields


def _unquoted(found: re.Match[str]) -> str:
    return found[2] or substituted(_ESCAPED, r"\1", found[1])


def _malformed(text: str, detail: str) -> DataError:
    message = f'malformed record literal: "{shortened(text)}"'
    return DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION, detail=detail)
