"""Operator classes, which tell an inverted index the terms of a value and the terms that a predicate needs.

A `Search` may match more rows than its predicate, because the predicate is tested on each row that is found. A
class can save that test with `exactly`.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import field
from typing import Any, NamedTuple

from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType


class Span(NamedTuple):
    """A term that stands for the numbers from `low` to `high`, both included. They may be infinite, but not NaN."""

    low: float
    high: float


@lazy_dataclass()
class Term:
    """The rows that have a term."""

    term: Hashable


@lazy_dataclass()
class Prefix:
    """The rows that have a string term with this beginning."""

    prefix: str


@lazy_dataclass()
class Overlap:
    """The rows that have a `Span` that starts at or before `high` and ends at or after `low`."""

    low: float
    high: float


@lazy_dataclass()
class AtLeast:
    """The rows that match `count` or more of the parts. A count of 0 matches every row.

    A class must not nest it more than 50 deep. A class with `terms_on_disk` gives the search for these in `on_disk`.
    """

    count: int
    parts: tuple[Search, ...]
    is_exact: bool = False
    on_disk: Callable[[], Search] | None = None


type Search = Term | Prefix | Overlap | AtLeast
"""Searches may be shared, so no code changes one. They are not frozen, because that doubles the cost of making them."""


def all_of(parts: Iterable[Search]) -> Search:
    """The rows that match every part; all rows if there are no parts."""
    given = tuple(parts)
    return AtLeast(len(given), given)


def any_of(parts: Iterable[Search]) -> Search:
    """The rows that match some part; no row if there are no parts."""
    return AtLeast(1, tuple(parts))


def exactly(search: Search) -> Search:
    """Declare that every row of a whole search satisfies its predicate."""
    return AtLeast(search.count, search.parts, True) if isinstance(search, AtLeast) else AtLeast(1, (search,), True)


@lazy_dataclass(frozen=True)
class OperatorClass:
    """An entry of a folder's ``indexing.OPERATOR_CLASSES``.

    Attributes:
        method: the index method, such as ``gin``.
        type: the canonical name of the indexed type, or ``anyarray`` or ``anyrange``.
        terms: gives the terms of a value that is not NULL, and never fails. None if the index is not inverted.
        searches: by operator, makes the search for ``indexed OPERATOR operand``. The operand is not NULL.
            LIKE is ``~~`` and ILIKE is ``~~*``. A backslash is their escape character.
        settings: by operator, the setting whose value its search gets after the operand.
        commutators: maps OP to the operator of `searches` that serves ``operand OP indexed``. ``@>`` and ``<@`` need
            no entry, nor do ``=``, ``&&``, ``@@``, ``%`` and ``-|-``, which are symmetric.
        excludes: the operators that an EXCLUDE constraint may use.
        check: raises an error if a new index cannot have this column type or these WITH options.
        terms_on_disk: replaces `terms` for a table on disk, if these differ between processes. Stored terms are SQL
            values or tuples of them. A release that changes them must raise ``outside_data.RESULTS_VERSION``.
    """

    name: str
    method: str
    type: str
    is_default: bool = False
    terms: Callable[[Any], Iterable[Hashable]] | None = None
    searches: Mapping[str, Callable[..., Search]] = field(default_factory=dict)
    settings: Mapping[str, DeclaredSetting] = field(default_factory=dict)
    commutators: Mapping[str, str] = field(default_factory=dict)
    excludes: tuple[str, ...] = ()
    check: Callable[[SqlType, Mapping[str, str]], None] | None = None
    terms_on_disk: Callable[[Any], Iterable[Hashable]] | None = None
