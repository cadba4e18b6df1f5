"""Frees large containers gradually: the rows, the versions and the index entries of a table.

Freeing a dict frees all its contents in one call, which keeps the GIL. A job therefore takes a second
reference to each item, drops the container, and then drops the items in small groups. It never changes the container,
which a reader may still use.
"""

from collections import deque
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import islice
from typing import Any, Final, Protocol

from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.threads.jobs import PROCESS_JOBS, Priority
from exdbsql.schema.threads.on_demand import OnDemand
from exdbsql.schema.threads.steps import Steps

LARGE: Final = 50_000
"""Fewer rows or entries are freed at once."""

_GROUP: Final = 5000
_PRIORITY: Final = Priority(1, 0.01)


class Composite(Protocol):
    """The entries of an index."""

    def containers(self) -> list[Any]:
        """Return its dicts and lists, or none if they are small."""


Contents = dict[Any, Any] | list[Any] | Composite
"""A list holds containers that are freed together."""


class LazyFree:
    """An attribute that the owners of `contents` share. Once armed, it frees them gradually with the last owner.

    Python drops a KeyboardInterrupt that arrives in a finalizer, so only large contents get one.
    """

    __slots__ = ("__weakref__", "_contents", "_finalizer")

    def __init__(self, contents: Contents, expected_size: int = 0) -> None:
        self._contents = contents
        self._finalizer = _Finalizer(contents) if expected_size >= LARGE else None
        self.arm()

    def arm(self) -> None:
        """Arm it if the contents have become large."""
        if self._finalizer is None and _large_containers(self._contents):
            self._finalizer = _Finalizer(self._contents)


Footprint = dict[LazyFree, int]
"""Rows and indexes, each by its `LazyFree`, with their estimated bytes."""


class _Finalizer:
    __slots__ = ("_contents",)

    def __init__(self, contents: Contents) -> None:
        self._contents = contents

    def __del__(self) -> None:
        try:
            if containers := _large_containers(self._contents):
                _enqueue(containers)
        except TypeError, AttributeError:  # the interpreter is exiting, or `__init__` was interrupted
            pass


def free_lazily(*containers: Collection[Any]) -> None:
    """Free containers gradually if they are large. The caller is about to drop them."""
    if sum(map(len, containers)) >= LARGE:
        _enqueue(containers)


def _large_containers(contents: Contents) -> list[Any]:
    if not isinstance(contents, (dict, list)):
        return contents.containers()
    containers = [contents] if isinstance(contents, dict) else list(contents)
    return containers if sum(map(len, containers)) >= LARGE else []


def _enqueue(containers: Iterable[Any]) -> None:
    _queue.extend(containers)
    _job.request()


def _free_queued() -> Steps[None]:
    while _queue:
        container = _queue.pop()
        groups = yield from _in_groups(container)
        if isinstance(container, dict):
            groups += yield from _in_groups(container.values())
        del container
        while groups:
            yield len(groups.pop())


def _in_groups(items: Iterable[Any]) -> Steps[list[list[Any]]]:
    groups = []
    rest = iter(items)
    with suppress(RuntimeError):  # a new owner has changed the dict, so this job does not free it
        while group := list(islice(rest, _GROUP)):
            untrack(group)
            groups.append(group)
            yield 0
    return groups


_queue: Final[deque[Any]] = deque()
_job: Final = OnDemand(PROCESS_JOBS, "lazy free", _PRIORITY, _free_queued)
