"""The helm of a node: whoever has it, and nobody else, touches the node's replica, its connections and its timers.

The listener's thread has it, except while it waits for something to happen. Meanwhile a thread that commits may take it and
carry its commit through by itself: send, wait for the answers, apply. That saves the two hand-offs between threads that
a lone commit would otherwise cost, each of them a system call, a context switch and a wait for the interpreter's lock.
It is the pattern "Leader/Followers" (Schmidt, O'Ryan, Pyarali, Kircher, Buschmann, 2000), with one follower who never sleeps long.

Rules:

1. A submission is put into the mailbox *before* its thread tries the helm; whoever gives up the helm looks into the mailbox
   *afterwards*. So no submission is forgotten, and nobody needs to be woken for it.
2. The listener's thread says when it wants the helm (a timer is due, asyncio has something to do); whoever steers gives it
   up at the next occasion, and sleeps until its outcome is there.
3. What belongs to asyncio, and every callback of the application, is done in the listener's thread: `Helm.later`.
4. While others steer again and again, the listener's thread sleeps and lets them. Each sets a timer *after* it has given up the helm, and so
   puts it off: it rings, and the listener's thread takes over, when nobody has done that for :data:`DOZE_S`, or at most for twice as long.
5. The main thread never steers, nor does the middle of a statement (`ClusterNode.ask`): Ctrl-C, or who cancels the statement, may
   raise an exception there between any two bytecodes.
6. The main thread may listen, though. Whatever is raised there while it waits comes out when it has the helm again: all that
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

DOZE_S: Final = 0.001
"""For how long the helm is left to a thread that may commit again, in s."""

MAX_DEPTH: Final = 200
"""A thread with more calls within each other than this does not steer: what it applies needs room on the stack as well, and a
verdict must not depend on how much there is."""


def _is_deeper_than(calls: int) -> bool:
    try:
        sys._getframe(calls)
    except ValueError:
        return False
    return True


is_deeper_than: Final = _is_deeper_than if c_calls is None else c_calls.is_deeper_than
get_ident: Final = threading.get_ident


class Helm:
    """Who steers.

    Attributes:
        lock: held by whoever does.
        wanted: the listener's thread waits for the lock.
        voyages: how many commits were steered by their own threads.
        away: it is not the listener's thread that steers.
        steersman: identity of the thread that does while `away`, else 0.
        timer: of rule 4; None where only the listener's thread steers.
    """

    __slots__ = ("_loop", "_main_thread", "_rings_at", "away", "lock", "steersman", "timer", "voyages", "wanted")

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.wanted = False
        self.voyages = 0
        self.away = False
        self.steersman = 0
        self._loop: asyncio.AbstractEventLoop | None = None
        self.timer: TimerDescriptor | None = None
        self._rings_at = 0.0
        self._main_thread = threading.main_thread().ident or 0

    def may_steer(self) -> bool:
        """Whether the calling thread may: not the main thread, which Ctrl-C may hit anywhere, nor one that is deep in calls."""
        return get_ident() != self._main_thread and not is_deeper_than(MAX_DEPTH)

    def board(self, loop: asyncio.AbstractEventLoop | None) -> None:
        """From now on `later` means this loop."""
        self._loop = loop

    def later(self, action: Callable[..., object], *arguments: Any) -> None:
        """Have the listener's thread do something soon; to be called at the helm."""
        assert self._loop is not None
        if self.away:
            self._loop.call_soon_threadsafe(action, *arguments)
        else:
            self._loop.call_soon(action, *arguments)

    def begin_voyage(self) -> None:
        """A committing thread has got the lock."""
        self.away = True
        self.steersman = get_ident()

    def end_voyage(self) -> None:
        """It gives the lock back."""
        self.voyages += 1
        self.away = False
        self.steersman = 0
        self.lock.release()
        now, timer = monotonic(), self.timer
        if self._rings_at < now + DOZE_S and timer is not None:
            self._rings_at = now + 2 * DOZE_S
            timer.set(2 * DOZE_S)

    def demand(self) -> None:
        """The listener's thread wants to steer, whoever does. It has the helm afterwards, also where this raises."""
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
