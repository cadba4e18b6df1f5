"""A self-pipe, which wakes a thread that is polling file descriptors."""

import os
import socket
from typing import Final

from exdbsql.cluster.threads.socket_calls import receiver, send

_SIZE: Final = 64


class SelfPipe:
    """Wakes a thread that waits for :meth:`fileno` to become readable."""

    def __init__(self) -> None:
        self._receive = receiver(_SIZE)
        self._here, there = socket.socketpair()
        for end in (self._here, there):
            end.setblocking(False)
        self._there = there.detach()

    def notify(self) -> None:
        """Wake the polling thread, without releasing the GIL. Callable from any thread; no effect after `close`."""
        send(self._there, b"!")

    def fileno(self) -> int:
        """The file descriptor to poll."""
        return self._here.fileno()

    def hear(self) -> None:
        """Drain pending wakeups."""
        self._receive(self.fileno(), _SIZE)

    def descriptors(self) -> list[int]:
        """The file descriptors of both ends."""
        return [self._here.fileno(), self._there]

    def close(self) -> None:
        """Close the read end."""
        self._here.close()

    def __del__(self) -> None:
        """The other end goes when nobody can ring any more: who is about to must not write into another file of its
        number.
        """
        if hasattr(self, "_there"):
            os.close(self._there)
