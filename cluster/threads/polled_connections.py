"""Lines: control connections whose bytes are read past asyncio, by whoever holds the I/O lock (``io_lock.py``).

A line is a connection that has passed its handshake. asyncio goes on to own its socket, and closes it, but reads it no longer.
Three sets are kept in the kernel: the polled connections alone, which a committing thread waits for; the lines together with
asyncio's own selector, which the listener's thread waits for; and that selector with the I/O lock's timer, for while others read the polled connections.

Left out: TLS, and systems without epoll. There asyncio reads, and only the listener's thread drives the node.
"""

import contextlib
import select
from typing import Any, Final, Protocol

from exdbsql.cluster.threads.self_pipe import SelfPipe
from exdbsql.cluster.threads.socket_calls import receiver

Events = list[tuple[int, int]]

READABLE: Final = 1

_AT_ONCE: Final = 32
"""Events that one wait brings, at most; others come with the next. Python would make room for a thousand each time."""


class PolledConnection(Protocol):
    """A connection that is read here."""

    def hear(self) -> None:
        """Something has come, or the end."""
        ...


class EventHandler(Protocol):
    """What belongs to the polled connections: a node's incarnation in its cluster."""

    def work(self, events: Events) -> None:
        """Hear what has come, and do what follows from it; to be called under the I/O lock."""
        ...

    def before_waiting(self) -> float | None:
        """The listener's thread is about to wait; for how long it may, in s, or None for as long as it likes."""
        ...


class PolledConnections:
    """See the module.

    Attributes:
        handler: who is to work on what arrives; None while there is nobody.
        receive: reads from a polled connection, without waiting; under the I/O lock.
        self_pipe: wakes the polling thread, from when somebody waits.
    """

    available: Final = hasattr(select, "epoll")

    def __init__(self) -> None:
        self.handler: EventHandler | None = None
        self.receive = receiver()
        self.self_pipe: SelfPipe | None = None
        self._polled: dict[int, PolledConnection] = {}
        self._asyncio = -1
        if self.available:
            self._alone: Any = select.epoll()
            self._together: Any = select.epoll()
            self._standby: Any = select.epoll()

    def watch(self, selector: int, timer: int) -> None:
        """The descriptors of asyncio's selector, and of the timer that ends `wait_standby`."""
        self._standby.register(timer, READABLE | select.EPOLLET)  # told once each time, without being read
        self._asyncio = selector
        for poll in (self._together, self._standby):
            poll.register(selector, READABLE)
        self.self_pipe = SelfPipe()
        self.add(self.self_pipe.fileno(), self.self_pipe)

    def add(self, descriptor: int, connection: PolledConnection) -> None:
        """From now on this connection is read here."""
        self._polled[descriptor] = connection
        self._alone.register(descriptor, READABLE)
        self._together.register(descriptor, READABLE)

    def remove(self, descriptor: int) -> None:
        """It is closed, or will be."""
        if self._polled.pop(descriptor, None) is not None:
            for poll in (self._alone, self._together):
                with contextlib.suppress(OSError):
                    poll.unregister(descriptor)

    def wait(self, seconds: float) -> Events:
        """What the polled connections bring; for a committing thread."""
        events: Events = self._alone.poll(seconds, _AT_ONCE)
        return events

    def wait_for_all(self, seconds: float | None) -> Events:
        """What the polled connections, or asyncio, bring; for the listener's thread."""
        events: Events = self._together.poll(seconds, _AT_ONCE)
        return events

    def wait_standby(self, seconds: float | None) -> bool:
        """Whether the timer rings before asyncio has something to do, or this time is over; for the listener's thread, while
        another holds the I/O lock."""
        events: Events = self._standby.poll(seconds, 2)
        return len(events) == 1 and events[0][0] != self._asyncio

    def serve(self, events: Events) -> bool:
        """Have the event handler work on what has arrived; whether asyncio has something to do."""
        if events and (len(events) > 1 or events[0][0] != self._asyncio):
            if self.handler is not None:
                self.handler.work(events)
            else:
                self.hear(events)
        return any(descriptor == self._asyncio for descriptor, _ in events)

    def hear(self, events: Events) -> None:
        """Read the polled connections that these events are about."""
        polled = self._polled
        for descriptor, _ in events:
            connection = polled.get(descriptor)
            if connection is not None:
                connection.hear()

    def descriptors(self) -> list[int]:
        """Those of all polled connections, and of what waits for them."""
        if not self.available or self._alone.closed:
            return []
        self_pipe = [] if self.self_pipe is None else self.self_pipe.descriptors()
        return [*self._polled, self._alone.fileno(), self._together.fileno(), self._standby.fileno(), *self_pipe]

    def close(self) -> None:
        """The listener ends."""
        if self.available:
            self._alone.close()
            self._together.close()
            self._standby.close()
        if self.self_pipe is not None:
            self.self_pipe.close()
