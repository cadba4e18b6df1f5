"""The event loop of a node and of an SQL service. In a served node, one loop does both jobs.

An iteration of asyncio costs as much as a small statement or a message. The selector therefore runs *turns* of its own
until asyncio has work:

1. It reads each ready socket that has a direct reader. Requests begin in fibers (fibers.py).
2. It calls what was posted, and what those calls post. Posted calls run the replica and resume fibers.
3. It calls what was left for the end of the turn. Each peer gets its remaining messages in one write.

Other threads use the same queue as step 2. They write to a socket only if the loop is waiting.

asyncio still registers and closes all sockets, so its flow control applies. It also handles timers, the end of a stream
and errors. Where epoll is missing, it reads everything.
"""

import asyncio
import logging
import os
import select
import selectors
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from math import inf
from time import monotonic
from typing import Final, TypeVarTuple

from exdbsql.cluster.threads.accept_failures import AcceptFailures
from exdbsql.cluster.threads.descriptors import descriptors_of

log = logging.getLogger("exdbsql.cluster")

Ts = TypeVarTuple("Ts")
Reader = tuple[Callable[[bytes], None], asyncio.WriteTransport]

HAS_EPOLL = hasattr(select, "epoll")
READ_BYTES: Final = 120 * 1024
"""Less than the size for which malloc maps new memory."""
MAX_EVENTS: Final = 40
"""The sockets that one turn reads."""
MAX_POSTED: Final = 200
"""The posted calls of one turn, so that a chain of them starves neither sockets nor timers."""

_READABLE: Final = 1
_WRITABLE: Final = 4
_SELECT_LIMIT: Final = 1024


class Selector(selectors.DefaultSelector):
    """Runs turns until asyncio has work. Remove a descriptor from `readers` or `peers` before its socket closes.

    Attributes:
        readers: by descriptor, the receiver of a client's data and its transport.
        peers: by descriptor, a function that reads the socket. Each turn calls them, however many clients are ready.
        at_end: the functions to call once, at the end of this turn.
        alarm_at: when to call `on_alarm`, by `time.monotonic()`. Setting it costs less than a timer of asyncio.
        is_precise: whether waits below epoll's resolution of one millisecond are worth another system call.
    """

    def __init__(self) -> None:
        super().__init__()
        self._waker, self._wakeups = socket.socketpair()
        self._waker.setblocking(False)
        self._wakeups.setblocking(False)
        self.readers: dict[int, Reader] = {}
        self.peers: dict[int, Callable[[], None]] = {}
        self.at_end: list[Callable[[], object]] = []
        self.alarm_at = inf
        self.on_alarm: Callable[[], object] = lambda: None
        self.is_precise = self.has_asyncio_work = self._is_waiting = False
        self._posted: deque[Callable[[], object]] = deque()
        self._epoll = select.epoll.fromfd(os.dup(self.fileno())) if HAS_EPOLL else None

    def watch_wakeups(self, loop: asyncio.AbstractEventLoop) -> None:
        """Register the socket through which `post` wakes the loop."""
        loop.add_reader(self._wakeups, self._drain_wakeups)
        self.peers[self._wakeups.fileno()] = self._drain_wakeups

    def _drain_wakeups(self) -> None:
        try:  # noqa: SIM105  `suppress` costs as much as the call
            self._wakeups.recv(256)
        except BlockingIOError:
            pass

    def post(self, action: Callable[[], object]) -> None:
        """Have `action` called in this turn or the next. Callable from any thread; no effect after `close`."""
        self._posted.append(action)  # before `_is_waiting` is read: the loop sets that and then looks here
        if self._is_waiting:
            try:
                self._is_waiting = False
            finally:  # even if the caller is interrupted here
                try:  # noqa: SIM105
                    self._waker.send(b"!")
                except OSError:  # full or closed
                    pass

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        end = inf if timeout is None else monotonic() + timeout
        posted, at_end, readers, peers = self._posted, self.at_end, self.readers, self.peers
        poll = self._poll_portably if self._epoll is None else self._poll_precisely if self.is_precise else self._epoll.poll  # fmt: skip
        others: list[tuple[int, int]] = []
        self.has_asyncio_work = has_polled = False
        while True:
            budget = MAX_POSTED
            try:
                while posted and budget:
                    budget -= 1
                    posted.popleft()()
                while at_end:
                    at_end.pop()()
            except Exception:
                log.exception("internal error in the event loop")
                self.has_asyncio_work = True
            now = monotonic()
            if now >= self.alarm_at:
                self.alarm_at = inf
                posted.append(self.on_alarm)
            if self.has_asyncio_work or others or now >= end:
                if has_polled:
                    return self._for_asyncio(others)
                end = now
            self._is_waiting = has_polled = True
            until = min(self.alarm_at, end)
            events = poll(0 if posted else None if until == inf else until - now, MAX_EVENTS)
            self._is_waiting = False
            if self._epoll is None:
                others = events
                continue
            if len(events) == MAX_EVENTS:
                events += [(descriptor, _READABLE) for descriptor in peers]
            for descriptor, event in events:
                if event != _READABLE:
                    others.append((descriptor, event))
                elif descriptor in readers:
                    receive, transport = readers[descriptor]
                    try:
                        if data := os.read(descriptor, READ_BYTES):
                            receive(data)
                        else:
                            others.append((descriptor, event))
                    except BlockingIOError:
                        pass
                    except OSError:
                        transport.abort()
                    except Exception:
                        log.exception("internal error while reading from a client")
                        transport.abort()
                elif descriptor in peers:
                    peers[descriptor]()
                else:
                    others.append((descriptor, event))

    def _poll_portably(self, timeout: float | None, _limit: int) -> list[tuple[int, int]]:
        codes = {selectors.EVENT_READ: _READABLE, selectors.EVENT_WRITE: _WRITABLE}
        return [(key.fd, codes.get(mask, _READABLE | _WRITABLE)) for key, mask in super().select(timeout)]

    def _poll_precisely(self, timeout: float | None, limit: int) -> list[tuple[int, int]]:
        assert self._epoll is not None
        if timeout and timeout < 0.001 and self._epoll.fileno() < _SELECT_LIMIT:
            select.select([self._epoll], [], [], timeout)
            timeout = 0
        return self._epoll.poll(timeout, limit)

    def _for_asyncio(self, events: list[tuple[int, int]]) -> list[tuple[selectors.SelectorKey, int]]:
        """Translate epoll's events. An error or a hang-up concerns both the reader and the writer."""
        keys, ready = self.get_map(), []
        for descriptor, event in events:
            if (key := keys.get(descriptor)) is not None:
                mask = selectors.EVENT_READ if event & ~_WRITABLE else 0
                ready.append((key, key.events & (mask | selectors.EVENT_WRITE if event & ~_READABLE else mask)))
        return ready

    def descriptors(self) -> list[int]:
        """The file descriptors that asyncio does not know."""
        return [self._waker.fileno()] + ([] if self._epoll is None or self._epoll.closed else [self._epoll.fileno()])

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()
        self._waker.close()
        self._wakeups.close()
        self._posted.clear()
        super().close()


class EventLoop(asyncio.SelectorEventLoop):
    """An asyncio event loop that runs the turns of its :class:`Selector` while it has nothing else to do."""

    def __init__(self) -> None:
        self.selector = Selector()
        super().__init__(self.selector)
        self.selector.watch_wakeups(self)
        self.set_exception_handler(AcceptFailures())

    def call_soon(
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        self.selector.has_asyncio_work = True
        return super().call_soon(callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        self.selector.has_asyncio_work = True
        return super().call_at(when, callback, *args, context=context)

    def descriptors(self) -> list[int]:
        """All open file descriptors of the loop. Callable from any thread and from a forked child."""
        return [*descriptors_of(self), *self.selector.descriptors()]


def poster(loop: asyncio.AbstractEventLoop) -> Callable[[Callable[[], object]], object]:
    """Return :meth:`Selector.post`, or its equivalent for a loop of another class."""
    if isinstance(loop, EventLoop):
        return loop.selector.post

    def post(action: Callable[[], object]) -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(action)

    return post
