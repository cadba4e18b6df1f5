"""What the transport asks of a network: streams of bytes between nodes, in order, whose end is told.

Handshake, frames, keep-alive and the choice of connections are the transport's, and the same over every network. There are two:
``sockets.py`` (TCP, Unix sockets, TLS) and ``mpi_network.py``. The simulator of the tests drives the core without any.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol


class Acceptor(Protocol):
    """Where a node takes connections."""

    def close(self) -> None:
        """Take no more."""
        ...


class Network(Protocol):
    """How a node listens and dials. Used in a running event loop, by its thread."""

    @property
    def supports_direct_polling(self) -> bool:
        """Whether connections are plain sockets, which a committing thread may read and write (``cluster/threads/polled_connections.py``)."""
        ...

    async def listen(self, make: Callable[[], asyncio.Protocol], addr: str) -> Acceptor:
        """Accept connections at the node's own address; `make` is called for each. Raises OSError."""
        ...

    async def dial(self, make: Callable[[], Any], addr: str) -> Any:
        """Connect to an address; what `make` gave for it. Raises OSError, TimeoutError."""
        ...

    def leads_to(self, addr: str) -> bool:
        """Whether an address that another node told can be dialled."""
        ...

    def refusal(self, transport: asyncio.BaseTransport) -> str:
        """What is wrong with the other end of a new connection, or ""."""
        ...

    async def finish(self) -> None:
        """All connections are closed, and nothing else will be asked."""
        ...
