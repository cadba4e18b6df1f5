"""A relay on loopback that resets all its connections each time that they have carried a number of bytes."""

import asyncio
import threading
from contextlib import contextmanager, suppress

SLICE_BYTES = 16 * 1024


class Relay:
    """`carried` counts the bytes of both directions. With `limit` None the link is steady, and with 0 it is down.

    `rate` is the bytes per second of each connection and direction.
    """

    def __init__(self, target_port, limit=None):
        self.limit, self.rate, self.carried, self.resets = limit, 4e6, 0, 0
        self._target_port, self._since_reset, self._writers = target_port, 0, set()

    async def serve(self, reader, writer):
        with suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target_port)
            self._writers |= {writer, far_writer}
            await asyncio.gather(self._pump(reader, far_writer), self._pump(far_reader, writer))
        writer.close()

    async def _pump(self, reader, writer):
        with suppress(OSError):
            while (data := await reader.read(SLICE_BYTES)) and not writer.is_closing():
                self._since_reset += len(data)
                if self.limit is not None and self._since_reset > self.limit:
                    self.reset()
                else:
                    self.carried += len(data)
                    writer.write(data)
                    await asyncio.sleep(len(data) / self.rate)  # A reset discards what the receiver has not read.
        writer.close()

    def reset(self):
        for writer in self._writers:
            writer.transport.abort()
        self._writers, self._since_reset = set(), 0
        self.resets += 1


@contextmanager
def relay(port, target_port):
    """Run a relay in a thread."""
    made, started, ends = Relay(target_port), threading.Event(), threading.Event()

    async def run():
        server = await asyncio.start_server(made.serve, "127.0.0.1", port)
        started.set()
        await asyncio.to_thread(ends.wait)
        server.close()
        made.reset()

    thread = threading.Thread(target=asyncio.run, args=(run(),))
    thread.start()
    try:
        assert started.wait(60)
        yield made
    finally:
        ends.set()
        thread.join()
