"""Sends a node's requests for ranges. A thread does so in advance, and a statement only if it finds no value."""

import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.threads.fibers import holding
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.sequences import exhausted
from exdbsql.replication.ranges.own_ranges import OwnRanges
from exdbsql.replication.ranges.range_file import RangeFile
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.cluster")

_RETRY_S: Final = 0.5


class RangeKeeper:
    """The :class:`~exdbsql.engine.txn.sequences.NodeRanges` of a cluster node.

    Args:
        folder: the data directory of a durable node, or None.
        require_quorum: waits until the node has caught up since its start, and raises if it has no quorum.
        ask: proposes a command within a statement, and returns its outcome.
    """

    def __init__(
        self,
        engine: Engine,
        node: ClusterNode,
        folder: Path | None,
        require_quorum: Callable[[], None],
        ask: Callable[[bytes], object],
    ) -> None:
        self._engine, self._node, self._require_quorum, self._ask = engine, node, require_quorum, ask
        disk = None if folder is None else RangeFile(folder, engine.disk.noted)
        self._own = OwnRanges(engine, disk, lambda: node.status().cluster, self.wake, is_site=node.params.hub_only)
        self._asking, self._renewal = new_lock(), Task("ranges", self._renew, engine.supervisor)
        self._is_closed = False
        self._synchronised_as: tuple[int, int] | None = None

    def next(self, sequence_id: int) -> int | None:
        """See NodeRanges."""
        while (ranged := self._own.ranged.get(sequence_id)) is not None:
            if (value := self._own.next(ranged.sequence)) is not None:
                return value
            if not self._engine.in_cluster or self._engine.sequences.block_values(sequence_id):
                break
            self._require_quorum()
            if not self._send_requests() and self._own.is_exhausted(ranged):
                error = exhausted(ranged.sequence)
                if self._own.has_used_quota(ranged):
                    error.hint = "This confined site has used its share of the sequence. A setval on the hub renews it."
                raise error
        return None

    def at_hand(self, sequence_id: int) -> int:
        """See NodeRanges."""
        return self._own.at_hand(sequence_id)

    def is_node_local(self, sequence_id: int) -> bool:
        """See NodeRanges."""
        ranged = self._own.ranged.get(sequence_id)
        return ranged is not None and (not ranged.is_shared or self._node.params.confined)

    def _send_requests(self) -> bool:
        """Return whether any request was due."""
        with holding(self._asking):
            if (command := self._own.command()) is None:
                return False
            if isinstance(outcome := self._ask(command), Error):
                raise outcome
            self._own.save()
            return True

    def synchronised(self) -> None:
        """Note that the node has caught up with a quorum. The listener calls this repeatedly."""
        status = self._node.status()
        if (status.cluster, status.incarnation) != self._synchronised_as:
            self._synchronised_as = status.cluster, status.incarnation
            self.wake()

    def wake(self) -> None:
        """Have the thread check the ranges."""
        if self._synchronised_as is not None and self._own.ranged and not self._is_closed:
            self._renewal.wake()

    def _renew(self) -> float | None:
        """Send all requests that are due. Return the pause before the next attempt if that has failed."""
        node, status = self._node, self._node.status()
        try:
            self._own.save()
            if not (status.ready and (status.cluster, status.incarnation) == self._synchronised_as):
                return _RETRY_S
            node.require_quorum()
            while self._send_requests():
                pass
        except Error as error:
            log.debug("cannot renew the sequence ranges yet: %s", error)
            return _RETRY_S
        return None

    def after_fork(self) -> None:
        """Leave the file to the parent process."""
        self._is_closed = True

    def close(self) -> None:
        """End the thread, and save the exact positions. If the disk refuses, the next start skips a batch."""
        if not self._is_closed:
            self._is_closed = True
            self._renewal.stop(0)
            with suppress(Error):
                self._own.close()
