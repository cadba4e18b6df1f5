"""The interface that a database needs from its cluster node. Tests implement it with a model."""

from collections.abc import Callable
from typing import Any, Protocol

from exdbsql.replication import early_data


class Node(Protocol):
    """A part of :class:`~exdbsql.cluster.host.node.ClusterNode`."""

    def submit(self, command: bytes, *, unheard: Callable[[object], object] | None = None, locks: Any = None) -> object:
        """Propose a command and return its result. If the caller is interrupted, `unheard` is notified."""
        ...

    def ask(self, command: bytes) -> object:
        """Like `submit`, within a statement that may be cancelled. Errors are returned as values."""
        ...

    def require_quorum(self) -> None:
        """Refuse where there is no quorum."""
        ...

    def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until this node is a synchronised member of a quorum."""
        ...

    def transaction_status(self, transaction_id: str) -> str:
        """Return the outcome of a transaction."""
        ...

    @property
    def place(self) -> tuple[int, int]:
        """Return the node's incarnation and applied log position."""
        ...

    def descriptors(self) -> list[int]:
        """Return the node's open descriptors."""
        ...

    def close(self) -> None:
        """Leave without waiting for anybody."""
        ...

    def send_ahead(self, command: bytes) -> early_data.Sending:
        """Put a command into the log without waiting."""
        ...
