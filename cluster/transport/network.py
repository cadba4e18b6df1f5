"""The network interface that the transport needs: ordered byte streams that report their close.

sockets.py (TCP, Unix sockets, TLS) and mpi_network.py implement it. Handshake, framing, keep-alive and channel
selection are the same over both. The simulator drives the core without a network.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol


class Acceptor(Protocol):
    """A listening endpoint."""

    def close(self) -> None:
        """Stop accepting connections."""


class Network(Protocol):
    """How a node listens and dials. Used in a running event loop, by its thread."""

    @property
    def supports_direct_polling(self) -> bool:
        """Whether connections are plain sockets, which the event loop may read and write without asyncio
        (``cluster/threads/event_loop.py``).
        """

    async def listen(self, make: Callable[[], asyncio.Protocol], addr: str) -> Acceptor:
        """Accept connections at the node's own address; `make` is called for each. Raises OSError."""

    async def dial(self, make: Callable[[], Any], addr: str) -> Any:
        """Connect to an address; what `make` gave for it. Raises OSError, TimeoutError."""

    def leads_to(self, addr: str) -> bool:
        """Whether an address that another node told can be dialled."""

    def refusal(self, transport: asyncio.BaseTransport) -> str:
        """What is wrong with the other end of a new connection, or ""."""

    async def finish(self) -> None:
        """Release the network after all connections are closed."""
