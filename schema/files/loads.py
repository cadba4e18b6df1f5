"""Loads the data that is read on first use, such as time zones and stop words, despite a lack of file descriptors.

A logged commit must not fail, so loads wait while any database of the process is applying one. Otherwise they raise
OSError, which a session reports as 53000.
"""

import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial, wraps
from typing import Final, Protocol, cast

from exdbsql.schema.files.shortages import awaiting_descriptors, require_descriptors


class Committer(Protocol):
    """See :class:`exdbsql.engine.disk.disk.Disk`."""

    def is_logged(self) -> bool: ...

    def can_stall(self) -> bool: ...


_committers: Final[set[weakref.ref[Committer]]] = set()


def wait_in_commits_of(committer: Committer) -> None:
    """Let loads wait during the commits of a database. It is not kept alive."""
    _committers.add(weakref.ref(committer, _committers.discard))


def cached_load[**P, T](load: Callable[P, T]) -> Callable[P, T]:
    """Like `functools.cache`, for a function that opens files."""

    @wraps(load)
    def waiting(*arguments: P.args, **options: P.kwargs) -> T:
        return awaiting_descriptors(
            partial(load, *arguments, **options),
            can_stall=lambda: any(one.can_stall() for one in _living()),
            must_wait=lambda: any(one.is_logged() for one in _living()),
        )

    return cast("Callable[P, T]", cache(waiting))


@contextmanager
def exposing_shortage(descriptors: int = 1) -> Iterator[None]:
    """Raise OSError unless so many descriptors are free before and after a block that would hide their lack.

    For example, `zoneinfo.available_timezones` skips the files that it cannot open, and that result would be cached.
    """
    require_descriptors(descriptors)
    try:
        yield
    finally:
        require_descriptors(descriptors)


def _living() -> list[Committer]:
    return [one for reference in tuple(_committers) if (one := reference()) is not None]
