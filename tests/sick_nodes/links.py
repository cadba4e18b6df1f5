"""Relays on loopback that carry the connections between servers, and can delay, throttle or cut them."""

import math
import os
import socket
import threading
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue

CHUNK_BYTES = 64 << 10


class Links:
    """`rates` limits each connection of a node or a pair, in bytes per second. At 0 it is silent and stays open.

    A pair is a frozenset of two nodes. `round_trips_s` has the time that a round trip takes between some pairs.
    """

    def __init__(self, processes, round_trips_s=()):
        self.rates, self._processes, self._listeners = {}, processes, []
        self.round_trips_s = dict(round_trips_s)

    def forward(self, port, node, target):
        """Relay the connections to `port` to the port `target` of a node."""
        listener = socket.create_server(("127.0.0.1", port))
        self._listeners.append(listener)
        _spawn(self._accept, listener, node, target)

    def close(self):
        self.rates.clear()
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener, node, target):
        with listener, suppress(OSError):
            while True:
                _spawn(self._relay, listener.accept()[0], node, target)

    def _relay(self, accepted, node, target):
        with accepted, suppress(OSError):
            ends = frozenset({self._dialer(accepted), node})
            self._wait(ends, 0)
            with socket.create_connection(("127.0.0.1", target)) as dialed:
                replies = _spawn(self._copy, dialed, accepted, ends)
                self._copy(accepted, dialed, ends)
                replies.join()

    def _copy(self, source, sink, ends):
        with suppress(OSError):
            source.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * CHUNK_BYTES)
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            chunks, delay_s = iter(partial(source.recv, CHUNK_BYTES), b""), self.round_trips_s.get(ends, 0) / 2
            for data in _delayed(chunks, delay_s) if delay_s else chunks:
                self._wait(ends, len(data))
                sink.sendall(data)
        self._wait(ends, 0)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def _wait(self, ends, size):
        while not (rate := min(self.rates.get(key, math.inf) for key in (ends, *ends))):
            time.sleep(0.02)
        if rate < math.inf:
            time.sleep(size / rate)

    def _dialer(self, accepted):
        """Return the node whose process owns the other end. All nodes dial from the same address."""
        ports = [f"{address[1]:04X}" for address in (accepted.getpeername(), accepted.getsockname())]
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        sockets = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        for node, process in list(self._processes.items()):
            for descriptor in Path(f"/proc/{process.pid}/fd").glob("*"):
                with suppress(OSError):
                    if os.readlink(descriptor) in sockets:
                        return node
        raise ConnectionResetError


def _delayed(chunks, delay_s):
    """Yield each chunk `delay_s` after it has arrived."""
    arrived = SimpleQueue()

    def receive():
        with suppress(OSError):
            for data in chunks:
                arrived.put((time.monotonic() + delay_s, data))
        arrived.put(None)

    _spawn(receive)
    for due, data in iter(arrived.get, None):
        time.sleep(max(0, due - time.monotonic()))
        yield data


def _spawn(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread
