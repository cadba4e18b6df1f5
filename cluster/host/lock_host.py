"""Runs the lock protocol (cluster/locks/) on a node's replica and transport, under the I/O lock."""

import time
from typing import Any

from exdbsql.cluster.features import TABLE_LOCKS, MemberLevels
from exdbsql.cluster.host.advisory_watch import AdvisoryWatch
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.host.sequence_host import NodeSequenceHost
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.service import LockService
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.state_machine import SequenceStore
from exdbsql.cluster.transport.frames import LOCKS
from exdbsql.schema.errors import ClusterStoppedError


class NodeLockHost:
    """The :class:`~exdbsql.cluster.locks.service.LockHost` of one runtime."""

    def __init__(
        self, ready_loop: ReadyLoop, levels: MemberLevels, weak: WeakLocks, sequences: SequenceStore | None = None
    ) -> None:
        self._sequences = sequences
        self._ready_loop = ready_loop
        self._core = ready_loop.replica.core
        self._levels = levels
        self._term = self._term_start = 0
        self.service = LockService(self._core.id, self, weak)
        self.advisory = AdvisoryWatch(self._core.id, self.service, self.now)

    def follow(self) -> None:
        """Adapt to the current leader and connections."""
        core, transport = self._core, self._ready_loop.transport
        if transport is None or self._ready_loop.ended:
            return
        leads = core.leader == core.id
        if leads and core.term != self._term:
            self._term, self._term_start = core.term, core.log.last_index
        self.service.follow(core.term, serves=leads, peers=transport.up_peers() if leads else ())
        is_connected = core.leader == core.id or core.leader in transport.up_peers()
        self.advisory.look(reaches_leader=is_connected and core.has_quorum())

    def close(self) -> None:
        """End all waits, and the holders of advisory locks."""
        self.advisory.close()
        self.service.client.close(ClusterStoppedError("this node's cluster runtime stopped during a lock wait"))

    def sequence_server(self, term: int) -> SequenceServer | None:
        """A new sequence server, if this node leads."""
        if self._sequences is None or self._core.leader != self._core.id:
            return None
        host = NodeSequenceHost(self._ready_loop, self._sequences, self.now, self.service.flush)
        return SequenceServer(term, self._sequences, host)

    def return_values(self, *, at_once: bool = True) -> None:
        """Before this node stops leading, propose to return its unused sequence values. `at_once` runs the Ready loop."""
        server = self.service.server
        if server is not None and server.sequences is not None:
            server.sequences.return_all()
            if at_once:
                self._ready_loop.run()

    def has_weak_locks(self, node_id: int) -> bool:
        """Whether a node knows weak table locks and all row lock modes."""
        return self._levels.known.get(node_id, 0) >= TABLE_LOCKS

    def now(self) -> float:
        """A monotonic time in seconds."""
        return time.monotonic()

    def applied(self) -> int:
        """The log position that this node has applied."""
        return self._core.applied

    def position_for(self, node_id: int) -> int:
        """The commit index. A new leader does not know it yet, and assumes that its whole log is committed."""
        core = self._core
        if node_id != core.id:
            self._ready_loop.tell_now()
        return max(core.commit, self._term_start) if core.leader == core.id else core.commit

    def transmit(self, node_id: int, packet: list[Any]) -> None:
        """Send a packet."""
        transport = self._ready_loop.transport
        if transport is not None:
            transport.send(node_id, [LOCKS, *packet])
