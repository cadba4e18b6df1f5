"""The I/O lock of a node: whoever has it, and nobody else, touches the node's replica, its connections and its timers.

The listener's thread has it, except while it waits for something to happen. Meanwhile a thread that commits may take it and
carry its commit through by itself: send, wait for the answers, apply. That saves the two hand-offs between threads that
a lone commit would otherwise cost, each of them a system call, a context switch and a wait for the interpreter's lock.
It is the pattern "Leader/Followers" (Schmidt, O'Ryan, Pyarali, Kircher, Buschmann, 2000), with one follower who never sleeps long.

Rules:

1. A submission is put into the request queue *before* its thread tries the I/O lock; whoever gives up the I/O lock looks into the request queue
   *afterwards*. So no submission is forgotten, and nobody needs to be woken for it.
2. The listener's thread says when it wants the I/O lock (a timer is due, asyncio has something to do); whoever drives the node gives it
   up at the next occasion, and sleeps until its outcome is there.
3. What belongs to asyncio, and every callback of the application, is done in the listener's thread: `IoLock.later`.
4. While others commit inline again and again, the listener's thread sleeps and lets them. Each sets a timer *after* it has given up the I/O lock, and so
   puts it off: it rings, and the listener's thread takes over, when nobody has done that for :data:`STANDBY_S`, or at most for twice as long.
5. The main thread never drives the node, nor does the middle of a statement (`ClusterNode.ask`): Ctrl-C, or who cancels the statement, may
   raise an exception there between any two bytecodes.
6. The main thread may listen, though. Whatever is raised there while it waits comes out when it holds the I/O lock again: all that
   follows, the end of the loop included, relies on that. Hence a lock that may be taken twice by one thread: after an exception
   nobody can tell whether it has been.
"""

import asyncio
import contextlib
import sys
import threading
from collections.abc import Callable
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.threads.fine_timer import TimerDescriptor
from exdbsql.schema.base.c_module import c_calls

STANDBY_S: Final = 0.001
"""For how long the I/O lock is left to a thread that may commit again, in s."""

MAX_DEPTH: Final = 200
"""A thread with more calls within each other than this does not commit inline: what it applies needs room on the stack as well, and a
verdict must not depend on how much there is."""


def _is_deeper_than(calls: int) -> bool:
    try:
        sys._getframe(calls)
    except ValueError:
        return False
    return True


is_deeper_than: Final = _is_deeper_than if c_calls is None else c_calls.is_deeper_than
get_ident: Final = threading.get_ident


class IoLock:
    """Who drives the node.

    Attributes:
        lock: held by whoever does.
        wanted: the listener's thread waits for the lock.
        inline_commits: how many commits were steered by their own threads.
        inline: it is not the listener's thread that drives the node.
        inline_thread: identity of the thread that does while `inline`, else 0.
        timer: of rule 4; None where only the listener's thread drives the node.
    """

    __slots__ = (
        "_expires_at",
        "_loop",
        "_main_thread",
        "inline",
        "inline_commits",
        "inline_thread",
        "lock",
        "timer",
        "wanted",
    )

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.wanted = False
        self.inline_commits = 0
        self.inline = False
        self.inline_thread = 0
        self._loop: asyncio.AbstractEventLoop | None = None
        self.timer: TimerDescriptor | None = None
        self._expires_at = 0.0
        self._main_thread = threading.main_thread().ident or 0

    def may_commit_inline(self) -> bool:
        """Whether the calling thread may: not the main thread, which Ctrl-C may hit anywhere, nor one that is deep in calls."""
        return get_ident() != self._main_thread and not is_deeper_than(MAX_DEPTH)

    def set_loop(self, loop: asyncio.AbstractEventLoop | None) -> None:
        """From now on `later` means this loop."""
        self._loop = loop

    def later(self, action: Callable[..., object], *arguments: Any) -> None:
        """Have the listener's thread do something soon; to be called under the I/O lock."""
        assert self._loop is not None
        if self.inline:
            self._loop.call_soon_threadsafe(action, *arguments)
        else:
            self._loop.call_soon(action, *arguments)

    def begin_inline_commit(self) -> None:
        """A committing thread has got the lock."""
        self.inline = True
        self.inline_thread = get_ident()

    def end_inline_commit(self) -> None:
        """It gives the lock back."""
        self.inline_commits += 1
        self.inline = False
        self.inline_thread = 0
        self.lock.release()
        now, timer = monotonic(), self.timer
        if self._expires_at < now + STANDBY_S and timer is not None:
            self._expires_at = now + 2 * STANDBY_S
            timer.set(2 * STANDBY_S)

    def demand(self) -> None:
        """The listener's thread wants to commit inline, whoever does. It holds the I/O lock afterwards, also where this raises."""
        self.wanted = True
        interruption: BaseException | None = None
        while True:
            try:
                self.lock.acquire()
                break
            except BaseException as error:  # noqa: BLE001  of a signal handler
                interruption = error
        self.wanted = False
        if interruption is not None:
            raise interruption

    def abandon(self) -> None:
        """The listener's thread has it no longer, however often it has taken it."""
        with contextlib.suppress(RuntimeError):  # raised by a lock that this thread does not have
            while True:
                self.lock.release()
