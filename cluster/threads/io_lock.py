"""The I/O lock. Only its holder may use the node's replica, connections and timers.

The listener holds the lock except while it waits for events. A committing thread may then take it and commit *inline*:
send, wait for the replies and apply. This saves two thread handoffs, each costing a system call, a context switch and a
wait for the GIL. It is the Leader/Followers pattern (Schmidt, O'Ryan, Pyarali, Kircher, Buschmann, 2000).

1. A thread queues its submission *before* it tries the lock. The holder checks the queue *after* releasing the lock. No
   submission is missed, and no wakeup is needed.
2. The listener signals when it needs the lock for a timer or for asyncio. The holder then releases it at the next
   opportunity and sleeps until its outcome arrives.
3. asyncio calls and application callbacks run only in the listener thread (`IoLock.later`).
4. The listener sleeps during a series of inline commits. Each postpones a timer *after* releasing the lock. The timer
   wakes the listener between one and two times :data:`STANDBY_S` after the last commit.
5. Neither the main thread nor a running statement (`ClusterNode.ask`) commits inline, because KeyboardInterrupt or a
   cancellation could interrupt a replica update at any bytecode.
6. The main thread may be the listener. An exception raised during its wait propagates only after it holds the lock
   again, which all cleanup relies on. The lock is reentrant because it is unknown after an exception whether the
   acquisition succeeded.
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
    """The I/O lock and the identity of its holder.

    Attributes:
        lock: held by the thread that drives the node.
        wanted: the listener's thread waits for the lock.
        has_events: the listener has stopped polling the connections, and is working or standing by.
        inline_commits: the number of inline commits so far.
        is_inline: it is not the listener's thread that drives the node.
        inline_thread: identity of the holder while `is_inline`, else 0.
        timer: of rule 4; None where only the listener's thread drives the node.
    """

    __slots__ = (
        "_expires_at",
        "_loop",
        "_main_thread",
        "has_events",
        "inline_commits",
        "inline_thread",
        "is_inline",
        "lock",
        "timer",
        "wanted",
    )

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.wanted = self.has_events = False
        self.inline_commits = 0
        self.is_inline = False
        self.inline_thread = 0
        self._loop: asyncio.AbstractEventLoop | None = None
        self.timer: TimerDescriptor | None = None
        self._expires_at = 0.0
        self._main_thread = threading.main_thread().ident or 0

    def may_commit_inline(self) -> bool:
        """Whether the calling thread may commit inline. The main thread and threads with a deep stack may not."""
        return get_ident() != self._main_thread and not is_deeper_than(MAX_DEPTH)

    def set_loop(self, loop: asyncio.AbstractEventLoop | None) -> None:
        """Set the event loop that `later` uses."""
        self._loop = loop

    def later(self, action: Callable[..., object], *arguments: Any) -> None:
        """Schedule a call in the listener thread. Requires the I/O lock."""
        assert self._loop is not None
        if self.is_inline:
            self._loop.call_soon_threadsafe(action, *arguments)
        else:
            self._loop.call_soon(action, *arguments)

    def begin_inline_commit(self) -> None:
        """Record that a committing thread has acquired the lock."""
        self.is_inline = True
        self.inline_thread = get_ident()

    def end_inline(self) -> None:
        """Release the lock. The caller must then wake the listener if `has_events` is set."""
        self.is_inline = False
        self.inline_thread = 0
        self.lock.release()

    def end_inline_commit(self) -> None:
        """Release the lock and postpone the listener's timer."""
        self.inline_commits += 1
        self.end_inline()
        now, timer = monotonic(), self.timer
        if self._expires_at < now + STANDBY_S and timer is not None:
            self._expires_at = now + 2 * STANDBY_S
            timer.set(2 * STANDBY_S)

    def demand(self) -> None:
        """Acquire the lock for the listener. The lock is held afterwards, even if this raises."""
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
        """Release all of the listener's acquisitions of the lock."""
        with contextlib.suppress(RuntimeError):  # raised by a lock that this thread does not have
            while True:
                self.lock.release()
