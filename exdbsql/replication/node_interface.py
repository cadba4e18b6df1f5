"""What a database in a cluster needs of its cluster node: the seam at which tests put a model in place of the cluster."""

from collections.abc import Callable
from typing import Protocol

from exdbsql.replication import early_data


class Node(Protocol):
    """A part of :class:`~exdbsql.cluster.host.node.ClusterNode`."""

    def submit(self, command: bytes, *, unheard: Callable[[object], object] | None = None) -> object:
        """Put a command into the log; what applying it here gave. Where the caller is interrupted, `unheard` is told of it."""
        ...

    def ask(self, command: bytes) -> object:
        """The same in the middle of a statement, which may be cancelled at any moment; errors come back as values."""
        ...

    def require_quorum(self) -> None:
        """Refuse where there is no quorum."""
        ...

    def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until this node is a synchronised member of a quorum."""
        ...

    def transaction_status(self, transaction_id: str) -> str:
        """What became of a transaction."""
        ...

    @property
    def place(self) -> tuple[int, int]:
        """Its incarnation, and up to where it has applied the log."""
        ...

    def descriptors(self) -> list[int]:
        """What it has open."""
        ...

    def close(self) -> None:
        """Leave without waiting for anybody."""
        ...

    def send_ahead(self, command: bytes) -> early_data.Sending:
        """Put a command into the log without waiting."""
        ...
