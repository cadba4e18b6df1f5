"""The listener's asyncio event loop, whose selector waits through the poller (poller.py)."""

import asyncio
import selectors
from collections.abc import Callable
from contextvars import Context
from typing import TypeVarTuple

from exdbsql.cluster.threads.fine_timer import TimerDescriptor
from exdbsql.cluster.threads.io_lock import IoLock
from exdbsql.cluster.threads.polled_connections import PolledConnections
from exdbsql.cluster.threads.poller import Poller
from exdbsql.cluster.threads.request_queue import RequestQueue

Ts = TypeVarTuple("Ts")


class NotifyingLoop(asyncio.SelectorEventLoop):
    """An event loop that calls `stir` for each new callback or timer, for a selector that handles events itself."""

    def __init__(self, selector: selectors.BaseSelector, stir: Callable[[], None]) -> None:
        self._stir = stir
        super().__init__(selector)

    def call_soon(
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        self._stir()
        return super().call_soon(callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        self._stir()
        return super().call_at(when, callback, *args, context=context)


class ListenerSelector(selectors.DefaultSelector):
    """The selector of the listener's event loop."""

    def __init__(self, io_lock: IoLock, polled: PolledConnections, request_queue: RequestQueue) -> None:
        super().__init__()
        self._poller = Poller(io_lock, polled, request_queue, self._poll)
        if polled.available:
            io_lock.timer = TimerDescriptor()
            polled.watch(self.fileno(), io_lock.timer.descriptor)

    def _poll(self, timeout: float | None) -> bool:
        return bool(super().select(timeout))

    def stir(self) -> None:
        """Signal that asyncio has work to do."""
        self._poller.has_asyncio_work = True

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._poller.wait(timeout)
        return super().select(0)
