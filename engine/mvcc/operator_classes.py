"""Operator classes, which tell an inverted index the terms of a value and the terms that a predicate needs.

A `Search` may match more rows than its predicate, because the predicate is tested on each row that is found.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeAlias


@dataclass(frozen=True, slots=True)
class Term:
    """The rows that have a term."""

    term: Hashable


@dataclass(frozen=True, slots=True)
class Prefix:
    """The rows that have a string term with this beginning."""

    prefix: str


@dataclass(frozen=True, slots=True)
class AtLeast:
    """The rows that match `count` or more of the parts. A count of 0 matches every row."""

    count: int
    parts: "tuple[Search, ...]"


Search: TypeAlias = Term | Prefix | AtLeast


def all_of(parts: Iterable[Search]) -> Search:
    """The rows that match every part; all rows if there are no parts."""
    given = tuple(parts)
    return AtLeast(len(given), given)


def any_of(parts: Iterable[Search]) -> Search:
    """The rows that match some part; no row if there are no parts."""
    return AtLeast(1, tuple(parts))


@dataclass(frozen=True, slots=True)
class OperatorClass:
    """An entry of a folder's ``indexing.OPERATOR_CLASSES``.

    Attributes:
        method: the index method, such as ``gin``.
        type: the canonical name of the indexed type, or ``anyarray`` or ``anyrange``.
        terms: gives the terms of a value that is not NULL, and never fails. None if the index is an ordered one.
        searches: by operator, makes the search for ``indexed OPERATOR operand``. The operand is not NULL.
            LIKE is ``~~`` and ILIKE is ``~~*``.
    """

    name: str
    method: str
    type: str
    is_default: bool = False
    terms: Callable[[Any], Iterable[Hashable]] | None = None
    searches: Mapping[str, Callable[..., Search]] = field(default_factory=dict)
