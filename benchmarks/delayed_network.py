"""A relay on loopback that delays the data between the servers of a benchmark. It needs neither root nor netem."""

import asyncio
import selectors
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Self


class DelayedNetwork:
    """A context manager. Data takes half of `round_trip_s` in each direction. The delay may change at any time."""

    def __init__(self, round_trip_s: float = 0.0) -> None:
        self.round_trip_s = round_trip_s
        self._loop = asyncio.SelectorEventLoop(selectors.SelectSelector())  # epoll rounds a wait up to milliseconds
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def forward(self, port: int, target: int) -> None:
        """Relay the connections to `port` to the port `target`."""
        listening = self._loop.create_server(lambda: _End(self, target), "127.0.0.1", port)
        asyncio.run_coroutine_threadsafe(listening, self._loop).result()


class _End(asyncio.Protocol):
    """One socket of a relayed connection. The accepted one connects to `target`."""

    def __init__(self, network: DelayedNetwork, target: int = 0) -> None:
        self._network, self._target = network, target
        self._other = self
        self._due: deque[Callable[[], None]] = deque()

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        if self._target:
            transport.pause_reading()
            self._connecting = asyncio.create_task(self._connect())

    async def _connect(self) -> None:
        other = _End(self._network)
        other._other = self
        try:
            await asyncio.get_running_loop().create_connection(lambda: other, "127.0.0.1", self._target)
        except OSError:
            self._transport.close()
        else:
            self._other = other
            self._transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        self._delay(partial(self._other._write, data))

    def connection_lost(self, error: Exception | None) -> None:
        self._delay(self._other._transport.close)

    def _write(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)

    def _delay(self, action: Callable[[], None]) -> None:
        self._due.append(action)  # the queue keeps the order when the delay changes
        asyncio.get_running_loop().call_later(self._network.round_trip_s / 2, lambda: self._due.popleft()())
