"""Closes inherited databases and connections in a forked child process.

The child has only one thread. Locks of other threads stay locked, commits stay incomplete, and no listener runs. The
child also shares the parent's sockets. Writing to them would corrupt the parent's connections, and keeping them would
hide the parent's exit and block its ports. The child therefore closes everything without sending messages, and must
open its own connections. The parent is unaffected.
"""

import contextlib
import os
from collections.abc import Iterable
from typing import Final, Protocol
from weakref import WeakSet

from exdbsql.schema.threads.locks import new_reentrant_lock

HINT = "a forked process cannot use its parent's databases and connections: open them after the fork"


class Forkable(Protocol):
    """Something that does not survive a fork."""

    def after_fork(self) -> None:
        """In the child: close without a word."""


class _Process:
    """What there is to close in a child, and whether this is one."""

    def __init__(self) -> None:
        self.there: WeakSet[Forkable] = WeakSet()
        self.closed_something = False

    def after_fork(self) -> None:
        inherited, self.there = list(self.there), WeakSet()
        for thing in inherited:
            thing.after_fork()
            self.closed_something = True


_process = _Process()
NO_FORK: Final = new_reentrant_lock()
"""While a thread holds it, other threads do not fork."""
if hasattr(os, "register_at_fork"):  # not on Windows, which has no fork
    os.register_at_fork(after_in_child=_process.after_fork)
    os.register_at_fork(before=NO_FORK.acquire, after_in_parent=NO_FORK.release, after_in_child=NO_FORK.release)


def close_in_children(thing: Forkable) -> None:
    """Have `after_fork` of a thing called in forked processes, for as long as it is there."""
    _process.there.add(thing)


def hint_after_fork() -> str | None:
    """What to say beside "it is closed" where a fork has closed something; else None."""
    return HINT if _process.closed_something else None


def let_go(descriptors: Iterable[int]) -> None:
    """In a child: have these no longer. Their numbers stay taken, by nothing, because the objects that they belong to do not know
    of it, and will close them in their turn, which must not hit a file that has the number by then."""
    nothing = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
    for descriptor in set(descriptors):
        with contextlib.suppress(OSError):
            if descriptor >= 0:
                os.dup2(nothing, descriptor, inheritable=False)
    os.close(nothing)
