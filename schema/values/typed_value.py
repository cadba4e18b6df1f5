"""The base class of the values of the types in :mod:`exdbsql.extensions`.

The codec stores the type's short name and PostgreSQL's binary format, so logs, checkpoints and clients decode a value
without a dictionary. Text inside that format is stored as UTF-8, and sent in the client's encoding.
"""

from dataclasses import dataclass
from functools import total_ordering
from typing import Any

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import UNDEFINED_FUNCTION


class TypedValue:
    """An immutable value that knows its type. Its ``==``, ``hash`` and ``<`` follow SQL, and `str` gives its text form.

    The codec, the drivers and the shell handle such a value through these methods and its `TypeDefinition` alone.
    """

    __slots__ = ()

    @property
    def type_name(self) -> str:
        """The name of its `TypeDefinition`. A class of one type sets it as an attribute."""
        raise NotImplementedError  # abstract: each subclass defines it

    def byte_size(self) -> int:
        """The approximate size, for memory limits. Override it if the text is slow to make."""
        return len(str(self))

    def to_json(self) -> Any:
        """The value for ``to_json``: a string, or a dict or list of plain values."""
        return str(self)

    def to_python(self) -> Any:
        """The value that the Python driver returns. The type's `coerce` must accept it."""
        return str(self)

    def sort_key(self) -> Any:
        """Plain SQL values, or tuples of them, that compare as this value does. Every type with an order defines it.

        Indexes on disk store the result, so it must not change between releases.
        """
        raise NotImplementedError  # abstract: each subclass with an order defines it

    def distribution_key(self) -> Any:
        """Plain SQL values that are equal if the values are equal. Writes from Dask hash them to choose a node."""
        return str(self)


@total_ordering
class OrderedByKey(TypedValue):
    """A value that has no faster comparison than that of its `sort_key`."""

    __slots__ = ()

    def __lt__(self, other: object) -> bool:
        return self.sort_key() < other.sort_key() if isinstance(other, type(self)) else NotImplemented


class Unordered(TypedValue):
    """A value of a type without an order. The binder cannot refuse every sort, such as that of anonymous rows."""

    __slots__ = ()

    def __lt__(self, other: object) -> bool:
        message = f"could not identify a comparison function for type {self.type_name}"
        raise ProgrammingError(message, sqlstate=UNDEFINED_FUNCTION)

    __le__ = __lt__


@dataclass(frozen=True, slots=True)
class CanonicalText(Unordered):
    """A value of a type without an order, which is fully described by its text."""

    name: str
    text: str

    @property
    def type_name(self) -> str:
        """`name`."""
        return self.name

    def __str__(self) -> str:
        return self.text
