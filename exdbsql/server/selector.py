"""The selector of the service's event loop, which reads client sockets without an iteration of asyncio.

An iteration costs as much as a small statement. asyncio still registers and closes the sockets, so its flow control
applies. It also handles the end of a stream, errors and all other events, and does all reading where epoll is missing.
"""

import asyncio
import logging
import os
import select
import selectors
from collections.abc import Callable
from time import monotonic
from typing import Final

log = logging.getLogger("exdbsql.service")

Reader = tuple[Callable[[bytes], None], asyncio.WriteTransport]

_READABLE: Final = 1
_READ_BYTES: Final = 120 * 1024
"""Less than the size for which malloc maps new memory."""
_MAX_EVENTS: Final = 40


class ServiceSelector(selectors.DefaultSelector):
    """Serves client sockets until asyncio has work.

    Attributes:
        readers: by descriptor, the receiver of its data and its transport. Remove an entry before its socket closes.
        callbacks: readers of the event loop that are called directly, by descriptor. They must not raise.
    """

    def __init__(self) -> None:
        super().__init__()
        self.readers: dict[int, Reader] = {}
        self.callbacks: dict[int, Callable[[], None]] = {}
        self._has_asyncio_work = False
        self._epoll = select.epoll.fromfd(os.dup(self.fileno())) if hasattr(select, "epoll") else None

    def stir(self) -> None:
        """Signal that asyncio has a new callback or timer."""
        self._has_asyncio_work = True

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if self._epoll is None or timeout == 0:
            return super().select(timeout)
        poll, readers = self._epoll.poll, self.readers
        end = None if timeout is None else monotonic() + timeout
        self._has_asyncio_work = has_events = False
        while True:
            for descriptor, event in poll(timeout, _MAX_EVENTS):
                if event != _READABLE or descriptor not in readers:
                    if descriptor in self.callbacks:
                        self.callbacks[descriptor]()
                    else:
                        has_events = True
                    continue
                receive, transport = readers[descriptor]
                try:
                    if data := os.read(descriptor, _READ_BYTES):
                        receive(data)
                    else:
                        has_events = True
                except BlockingIOError:
                    pass
                except OSError:
                    transport.abort()
                except Exception:
                    log.exception("internal error while reading from a client")
                    transport.abort()
            if has_events:
                return super().select(0)
            if self._has_asyncio_work or (end is not None and (timeout := end - monotonic()) <= 0):
                return []

    def descriptors(self) -> list[int]:
        """The file descriptors that the selector has in addition to its own."""
        return [] if self._epoll is None or self._epoll.closed else [self._epoll.fileno()]

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()
        super().close()
