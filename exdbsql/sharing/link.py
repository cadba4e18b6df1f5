"""The sockets of a shared database, and the link between an attached process and the owner.

A link carries one request and one answer, each a JSON object with open descriptors. It then stays open, so that
each side notices when the other has gone. A last message from the owner says that nobody must take over.
"""

import json
import os
import select
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple, Self

from exdbsql.common.address import SharedName
from exdbsql.common.forking import close_in_children
from exdbsql.common.shared_socket import add_postgresql_path, listen_as, remove_sockets

type Message = dict[str, Any]

_MOST_DESCRIPTORS: Final = 3
_CHUNK: Final = 1 << 16


class OwnSocket(socket.socket):
    """A socket that no child process keeps. It would otherwise hide the exit of this process."""

    def __init__(self, descriptor: int) -> None:
        super().__init__(fileno=descriptor)
        self.set_inheritable(False)
        close_in_children(self)

    def after_fork(self) -> None:
        """See :mod:`exdbsql.common.forking`."""
        self.close()


class Listeners(NamedTuple):
    """The listening sockets. All processes of a durable database hold them, so clients wait during a change of owner."""

    sql: OwnSocket
    links: OwnSocket

    @classmethod
    def bind(cls, name: SharedName) -> Self:
        """Replace the socket files. The caller holds the name's lock. Raises SharingError."""
        try:
            with listen_as(name, "sock") as sql, listen_as(name, "link") as links:
                add_postgresql_path(name)
                return cls(OwnSocket(sql.detach()), OwnSocket(links.detach()))
        except BaseException:
            remove_sockets(name)
            raise

    def copy(self) -> Self:
        """Further descriptors of the same sockets."""
        return type(self)(*(OwnSocket(os.dup(one.fileno())) for one in self))

    def close(self) -> None:
        """Close this process's descriptors."""
        self.sql.close()
        self.links.close()


def is_readable(connected: socket.socket, timeout_s: float | None) -> bool:
    """Wait for data, or for the end of the connection."""
    poll = select.poll()
    try:
        poll.register(connected, select.POLLIN)
    except ValueError:  # Another thread has closed it.
        return True
    return bool(poll.poll(None if timeout_s is None else timeout_s * 1000))


def send(link: socket.socket, message: Message, descriptors: Sequence[int] = ()) -> None:
    """Send one line. A peer that has gone is noticed by the next read."""
    data = json.dumps(message).encode() + b"\n"
    with suppress(OSError):
        sent = socket.send_fds(link, [data[:1]], descriptors) if descriptors else 0
        link.sendall(data[sent:])


def receive(link: socket.socket) -> tuple[Message | None, list[int]]:
    """Return a message with its descriptors, or None if the link ends or times out first."""
    data, descriptors = bytearray(), list[int]()
    with suppress(OSError):
        while not data.endswith(b"\n"):
            part, more, _, _ = socket.recv_fds(link, _CHUNK, _MOST_DESCRIPTORS, getattr(socket, "MSG_CMSG_CLOEXEC", 0))
            descriptors += more
            if not part:
                break
            data += part
        else:
            return json.loads(data), descriptors
    for descriptor in descriptors:
        os.close(descriptor)
    return None, []
