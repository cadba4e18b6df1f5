"""A line of a process to itself: it wakes a thread that waits for descriptors."""

import os
import socket
from typing import Final

from exdbsql.cluster.threads.socket_calls import receiver, send

_SIZE: Final = 64


class SelfPipe:
    """Wakes whoever waits until :meth:`fileno` can be read, and hears it then."""

    def __init__(self) -> None:
        self._receive = receiver(_SIZE)
        self._here, there = socket.socketpair()
        for end in (self._here, there):
            end.setblocking(False)
        self._there = there.detach()

    def notify(self) -> None:
        """Wake whoever waits; from any thread, without giving up the interpreter's lock. Nobody hears one that is closed."""
        send(self._there, b"!")

    def fileno(self) -> int:
        """What is waited for."""
        return self._here.fileno()

    def hear(self) -> None:
        """It has rung: that is all."""
        self._receive(self.fileno(), _SIZE)

    def descriptors(self) -> list[int]:
        """Both ends."""
        return [self._here.fileno(), self._there]

    def close(self) -> None:
        """Nobody waits any more."""
        self._here.close()

    def __del__(self) -> None:
        """The other end goes when nobody can ring any more: who is about to must not write into another file of its number."""
        if hasattr(self, "_there"):
            os.close(self._there)
