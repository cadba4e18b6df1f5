"""Lazy initialization, so that a statement compiles its fast paths only when they are needed."""

from collections.abc import Callable
from typing import Self

from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics.single_flight import is_in_flight, single_flight


class Lazy[T]:
    """Caches the result of `make`. The value is None without `make`."""

    __slots__ = ("_made", "_make")

    def __init__(self, make: Callable[[], T | None] | None = None) -> None:
        self._make = make
        self._made: T | None = None

    def get(self) -> T | None:
        """Return the value. Concurrent first calls share one computation, if they can wait for it."""
        if self._make is not None:
            single_flight(id(self), self._if_made, self._compute)
        return self._made

    def is_under_way(self) -> bool:
        """Whether a thread is computing the value."""
        return self._make is not None and is_in_flight(id(self))

    def _if_made(self) -> Self | None:
        return self if self._make is None else None

    def _compute(self) -> Self:
        if (make := self._make) is not None:
            self._made = deeply(make)
            self._make = None
        return self
