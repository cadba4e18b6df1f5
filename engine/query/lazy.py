"""Lazy initialization, so that a statement compiles its fast paths only when they are needed."""

from collections.abc import Callable
from typing import Generic, TypeVar

from exdbsql.engine.query.parser.nesting import deeply

T = TypeVar("T")


class Lazy(Generic[T]):
    """Caches the result of `make`. The value is None without `make`."""

    __slots__ = ("_made", "_make")

    def __init__(self, make: Callable[[], T | None] | None = None) -> None:
        self._make = make
        self._made: T | None = None

    def get(self) -> T | None:
        """Return the value. Concurrent first calls may each compute it."""
        make = self._make
        if make is not None:
            self._made = deeply(make)
            self._make = None
        return self._made
