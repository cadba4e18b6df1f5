"""Wakes another process of the same machine that is about to be sent something, where the message itself wakes nobody (MPI).

Each process has a datagram socket with a name that nobody else has made up, in Linux's abstract namespace: there is no file, and it goes with
the process. On another machine, or in a container with a network of its own, nobody has the name, and who looks there has to look often.
"""

import asyncio
import secrets
import socket
import sys
from collections.abc import Callable
from typing import Final

from exdbsql.cluster.threads.socket_calls import receiver, send

_SIZE: Final = 8


class ProcessWakeup:
    """This process's bell, and the buttons of others.

    Attributes:
        name: what others need to ring it; empty where there is none.
    """

    def __init__(self, heard: Callable[[], None]) -> None:
        """Made in the running loop, where `heard` is called."""
        self.name = b""
        self._loop = asyncio.get_running_loop()
        self._heard = heard
        self._receive = receiver(_SIZE)
        self._buttons: dict[int, socket.socket] = {}
        self._wakeup: socket.socket | None = None
        if sys.platform == "linux":
            self.name = f"exdbsql-{secrets.token_hex(16)}".encode()
            self._wakeup = _socket()
            self._wakeup.bind(b"\0" + self.name)
            self._loop.add_reader(self._wakeup, self._notify)

    def _notify(self) -> None:
        assert self._wakeup is not None
        while self._receive(self._wakeup.fileno(), _SIZE):
            pass
        self._heard()

    def learn(self, rank: int, name: bytes) -> bool:
        """The name of a process's wakeup socket. Whether it is on this machine, so that either can wake the other."""
        if rank in self._buttons:
            self._buttons.pop(rank).close()
        if not name or self._wakeup is None:
            return False
        button = _socket()
        try:
            button.connect(b"\0" + name)
        except OSError:
            button.close()
            return False
        self._buttons[rank] = button
        return True

    def notify(self, rank: int) -> bool:
        """Wake a process; False where that cannot be. One that has not heard the last few times needs no more of it."""
        button = self._buttons.get(rank)
        return button is not None and send(button.fileno(), b"!") is not None

    def close(self) -> None:
        """No more of it."""
        if self._wakeup is not None:
            self._loop.remove_reader(self._wakeup)
            self._wakeup.close()
        for button in self._buttons.values():
            button.close()
        self._buttons.clear()


def _socket() -> socket.socket:
    made = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    made.setblocking(False)
    return made
