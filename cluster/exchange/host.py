"""The interface through which exchanges reach other nodes and the replicated log."""

from collections.abc import Callable
from typing import Protocol

from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import (
    Error,
)


class ExchangeHost(Protocol):
    """The node services that an exchange coordinator uses."""

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        """Send over the bulk connection; False if the node is not connected."""

    def is_congested(self, node_id: int, operation: str) -> bool:
        """Whether so much waits on the operation's connection that a sender should pause."""

    def run_tasks(self) -> None:
        """Call ``tasks.work()`` of the coordinator from now on, until no task is left."""

    def connected(self) -> list[int]:
        """The other nodes that are connected now."""

    def members(self) -> frozenset[int]:
        """All members of the cluster, this node included; empty where there is none."""

    def neighbours(self) -> frozenset[int]:
        """The other members that this node keeps links with, connected or not."""

    def waits_for(self) -> str:
        """What this node waits for before it is a synchronised member, in words; "" where it is one."""

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        """Propose a verdict; `done` gets the one that counts (a bool), or the error by which none was written."""

    def finish(self, failure: Error) -> None:
        """Stop this node because it cannot apply the log."""
