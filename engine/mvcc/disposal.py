"""Frees the rows and index entries of a large table gradually.

Freeing a dict frees all its contents in one call, which keeps the GIL. A short-lived thread therefore takes a second
reference to each item, drops the container, and then drops the items in small groups. It never changes the container,
which a reader may still use.
"""

import _thread
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.gc_tuning import untrack

LARGE: Final = 50_000
"""Fewer rows or entries are freed at once."""

_GROUPS: Final = 500


class Composite(Protocol):
    """The entries of an index."""

    def containers(self) -> list[Any]:
        """Return its dicts and lists, or none if they are small."""
        ...


class Disposal:
    """An attribute of an owner of `contents`. It frees them gradually when the owner is freed."""

    __slots__ = ("_contents",)

    def __init__(self, contents: dict[Any, Any] | Composite) -> None:
        self._contents = contents

    def __del__(self) -> None:
        try:
            contents = self._contents
            containers = [contents] * (len(contents) >= LARGE) if isinstance(contents, dict) else contents.containers()
            if containers:
                # Unlike `threading`, this takes no lock, which the code that the collector interrupted could hold.
                _thread.start_new_thread(_free, (containers,))
        except (RuntimeError, TypeError, AttributeError):  # the interpreter is exiting, or `__init__` was interrupted
            pass


def _free(containers: list[Any]) -> None:
    while containers:
        container = containers.pop()
        copies = [list(container)]
        untrack(copies[0])
        if isinstance(container, dict):
            copies.append(list(container.values()))
            untrack(copies[1])
        del container
        for items in copies:
            size = len(items) // _GROUPS + 1
            while items:
                del items[-size:]
