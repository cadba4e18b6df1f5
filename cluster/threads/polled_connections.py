"""Lines: control connections whose bytes are read past asyncio, by whoever has the helm (``io_lock.py``).

A line is a connection that has passed its handshake. asyncio goes on to own its socket, and closes it, but reads it no longer.
Three sets are kept in the kernel: the lines alone, which a committing thread waits for; the lines together with
asyncio's own selector, which the listener's thread waits for; and that selector with the helm's timer, for while others read the lines.

Left out: TLS, and systems without epoll. There asyncio reads, and only the listener's thread steers.
"""

import contextlib
import select
from typing import Any, Final, Protocol

from exdbsql.cluster.threads.self_pipe import Bell
from exdbsql.cluster.threads.socket_calls import receiver

Events = list[tuple[int, int]]

READABLE: Final = 1

_AT_ONCE: Final = 32
"""Events that one wait brings, at most; others come with the next. Python would make room for a thousand each time."""


class Line(Protocol):
    """A connection that is read here."""

    def hear(self) -> None:
        """Something has come, or the end."""
        ...


class Crew(Protocol):
    """What belongs to the lines: a node's stay in its cluster."""

    def work(self, events: Events) -> None:
        """Hear what has come, and do what follows from it; to be called at the helm."""
        ...

    def before_waiting(self) -> float | None:
        """The listener's thread is about to wait; for how long it may, in s, or None for as long as it likes."""
        ...


class Lines:
    """See the module.

    Attributes:
        crew: who is to work on what arrives; None while there is nobody.
        receive: reads from a line, without waiting; at the helm.
        bell: a line of this process to itself, from when somebody waits.
    """

    available: Final = hasattr(select, "epoll")

    def __init__(self) -> None:
        self.crew: Crew | None = None
        self.receive = receiver()
        self.bell: Bell | None = None
        self._lines: dict[int, Line] = {}
        self._asyncio = -1
        if self.available:
            self._alone: Any = select.epoll()
            self._together: Any = select.epoll()
            self._ashore: Any = select.epoll()

    def watch(self, selector: int, timer: int) -> None:
        """The descriptors of asyncio's selector, and of the timer that ends `wait_ashore`."""
        self._ashore.register(timer, READABLE | select.EPOLLET)  # told once each time, without being read
        self._asyncio = selector
        for poll in (self._together, self._ashore):
            poll.register(selector, READABLE)
        self.bell = Bell()
        self.add(self.bell.fileno(), self.bell)

    def add(self, descriptor: int, line: Line) -> None:
        """From now on this connection is read here."""
        self._lines[descriptor] = line
        self._alone.register(descriptor, READABLE)
        self._together.register(descriptor, READABLE)

    def remove(self, descriptor: int) -> None:
        """It is closed, or will be."""
        if self._lines.pop(descriptor, None) is not None:
            for poll in (self._alone, self._together):
                with contextlib.suppress(OSError):
                    poll.unregister(descriptor)

    def wait(self, seconds: float) -> Events:
        """What the lines bring; for a committing thread."""
        events: Events = self._alone.poll(seconds, _AT_ONCE)
        return events

    def wait_for_all(self, seconds: float | None) -> Events:
        """What the lines, or asyncio, bring; for the listener's thread."""
        events: Events = self._together.poll(seconds, _AT_ONCE)
        return events

    def wait_ashore(self, seconds: float | None) -> bool:
        """Whether the timer rings before asyncio has something to do, or this time is over; for the listener's thread, while
        another has the helm."""
        events: Events = self._ashore.poll(seconds, 2)
        return len(events) == 1 and events[0][0] != self._asyncio

    def serve(self, events: Events) -> bool:
        """Have the crew work on what has arrived; whether asyncio has something to do."""
        if events and (len(events) > 1 or events[0][0] != self._asyncio):
            if self.crew is not None:
                self.crew.work(events)
            else:
                self.hear(events)
        return any(descriptor == self._asyncio for descriptor, _ in events)

    def hear(self, events: Events) -> None:
        """Read the lines that these events are about."""
        lines = self._lines
        for descriptor, _ in events:
            line = lines.get(descriptor)
            if line is not None:
                line.hear()

    def descriptors(self) -> list[int]:
        """Those of all lines, and of what waits for them."""
        if not self.available or self._alone.closed:
            return []
        bell = [] if self.bell is None else self.bell.descriptors()
        return [*self._lines, self._alone.fileno(), self._together.fileno(), self._ashore.fileno(), *bell]

    def close(self) -> None:
        """The listener ends."""
        if self.available:
            self._alone.close()
            self._together.close()
            self._ashore.close()
        if self.bell is not None:
            self.bell.close()
