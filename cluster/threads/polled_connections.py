"""Control connections that the holder of the I/O lock (io_lock.py) polls directly, bypassing asyncio.

After the handshake, asyncio still owns and closes the socket but no longer reads it. There are three epoll sets:

- the connections alone, for an inline commit;
- the connections and asyncio's selector, for the listener;
- the selector and the I/O lock's timer, for the listener while another thread reads the connections.

With TLS or without epoll, asyncio reads the connections and there are no inline commits.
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
    """A directly polled connection."""

    def hear(self) -> None:
        """Read the available data or the end of the stream."""
        ...


class EventHandler(Protocol):
    """Handles the events of polled connections."""

    def work(self, events: Events) -> None:
        """Read and process the ready connections. Requires the I/O lock."""
        ...

    def before_waiting(self) -> float | None:
        """Prepare for the listener's wait. Return its maximum length in seconds, or None for no limit."""
        ...


class PolledConnections:
    """The epoll sets and the connections registered in them.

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
        """Start polling a connection."""
        self._polled[descriptor] = connection
        self._alone.register(descriptor, READABLE)
        self._together.register(descriptor, READABLE)

    def remove(self, descriptor: int) -> None:
        """Stop polling a connection."""
        if self._polled.pop(descriptor, None) is not None:
            for poll in (self._alone, self._together):
                with contextlib.suppress(OSError):
                    poll.unregister(descriptor)

    def wait(self, seconds: float) -> Events:
        """Poll only the connections, for an inline commit."""
        events: Events = self._alone.poll(seconds, _AT_ONCE)
        return events

    def wait_for_all(self, seconds: float | None) -> Events:
        """Poll the connections and asyncio's selector, for the listener."""
        events: Events = self._together.poll(seconds, _AT_ONCE)
        return events

    def wait_standby(self, seconds: float | None) -> bool:
        """Wait while another thread holds the I/O lock. Return whether the timer alone ended the wait."""
        events: Events = self._standby.poll(seconds, 2)
        return len(events) == 1 and events[0][0] != self._asyncio

    def serve(self, events: Events) -> bool:
        """Have the event handler work on what has arrived; whether asyncio has something to do."""
        if events and (len(events) > 1 or events[0][0] != self._asyncio):
            if self.handler is not None:
                self.handler.work(events)
            else:
                self.hear(events)
        return (self._asyncio, READABLE) in events

    def hear(self, events: Events) -> None:
        """Read the polled connections that these events are about."""
        polled = self._polled
        for descriptor, _ in events:
            connection = polled.get(descriptor)
            if connection is not None:
                connection.hear()

    def descriptors(self) -> list[int]:
        """The file descriptors of the connections, the epoll sets and the self-pipe."""
        if not self.available or self._alone.closed:
            return []
        self_pipe = [] if self.self_pipe is None else self.self_pipe.descriptors()
        return [*self._polled, self._alone.fileno(), self._together.fileno(), self._standby.fileno(), *self_pipe]

    def close(self) -> None:
        """Close the epoll sets and the self-pipe."""
        if self.available:
            self._alone.close()
            self._together.close()
            self._standby.close()
        if self.self_pipe is not None:
            self.self_pipe.close()
