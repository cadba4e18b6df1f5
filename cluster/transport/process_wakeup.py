"""Wakes another process on the same machine, because an MPI message does not wake its receiver.

Each process binds a uniquely named datagram socket in Linux's abstract namespace, which leaves no file behind. The name
is unreachable from other machines and network namespaces, so those peers must poll.
"""

import asyncio
import secrets
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

_SIZE: Final = 8


class ProcessWakeup:
    """This process's wakeup socket and the addresses of its peers' sockets.

    Attributes:
        name: what others need to wake it; empty where there is none.
    """

    def __init__(self, heard: Callable[[], None]) -> None:
        """Made in the running loop, where `heard` is called."""
        self.name = b""
        self._loop = asyncio.get_running_loop()
        self._heard = heard
        self._buttons: dict[int, socket.socket] = {}
        self._wakeup: socket.socket | None = None
        if sys.platform == "linux":
            self.name = f"exdbsql-{secrets.token_hex(16)}".encode()
            self._wakeup = _socket()
            self._wakeup.bind(b"\0" + self.name)
            self._loop.add_reader(self._wakeup, self._notify)

    def _notify(self) -> None:
        assert self._wakeup is not None
        with suppress(OSError):
            while self._wakeup.recv(_SIZE):
                pass
        self._heard()

    def learn(self, rank: int, name: bytes) -> bool:
        """Record a process's socket name, and return whether it is reachable on this machine."""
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
        """Wake a process, or return False if that is impossible. A process with pending wakeups needs no more."""
        button = self._buttons.get(rank)
        try:
            return button is not None and button.send(b"!") > 0
        except OSError as error:
            return isinstance(error, BlockingIOError)

    def close(self) -> None:
        """Close the wakeup socket."""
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
