"""Forwards loopback ports, so that a test can drop the connections between nodes without root."""

import asyncio
import threading
from contextlib import suppress
from functools import partial


class Relays:
    """A context manager that forwards each key of `ports` to its value."""

    def __init__(self, ports):
        self._ports, self._writers = ports, set()
        self._listening = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True)

    def __enter__(self):
        self._thread.start()
        assert self._listening.wait(60)
        return self

    def __exit__(self, *exception):
        self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join()

    def drop(self):
        """Close all connections. New ones are accepted."""
        asyncio.run_coroutine_threadsafe(self._drop(), self._loop).result()

    async def _drop(self):
        assert self._writers, "the nodes do not use the relays"
        for writer in self._writers:
            writer.transport.abort()

    async def _serve(self):
        self._loop, self._end = asyncio.get_running_loop(), asyncio.Event()
        servers = [
            await asyncio.start_server(partial(self._accept, target), "127.0.0.1", port)
            for port, target in self._ports.items()
        ]
        self._listening.set()
        await self._end.wait()
        for server in servers:
            server.close()

    async def _accept(self, port, reader, writer):
        with suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer))
        writer.close()

    async def _copy(self, reader, writer):
        self._writers.add(writer)
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
                await writer.drain()
        self._writers.remove(writer)
        writer.close()
