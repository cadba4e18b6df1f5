"""Runs the lock protocol (cluster/locks/) on a node's replica and transport."""

import time
from collections.abc import Callable
from typing import Any, Final

from exdbsql.cluster.core.entries import COMMAND, Proposal
from exdbsql.cluster.features import TABLE_LOCKS, MemberLevels
from exdbsql.cluster.host.advisory_watch import AdvisoryWatch
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.host.sequence_host import NodeSequenceHost
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.service import LockService
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.state_machine import Origin, SequenceStore
from exdbsql.cluster.transport.frames import LOCKS
from exdbsql.schema.errors import ClusterStoppedError

CONDITIONAL_BYTES: Final = 64 * 1024
"""The largest command that travels in a lock message. It delays the requests behind it."""


class NodeLockHost:
    """The :class:`~exdbsql.cluster.locks.service.LockHost` of one runtime."""

    now: Callable[[], float] = staticmethod(time.monotonic)

    def __init__(
        self, ready_loop: ReadyLoop, levels: MemberLevels, weak: WeakLocks, sequences: SequenceStore | None = None
    ) -> None:
        self._sequences = sequences
        self._ready_loop = ready_loop
        self._replica, self._core = ready_loop.replica, ready_loop.replica.core
        self.status_of = self._replica.transaction_status
        self._levels = levels
        self._term = self._term_start = 0
        self.service = LockService(self._core.id, self, weak)
        self.advisory = AdvisoryWatch(self._core.id, self.service, self.now)
        ready_loop.proposals.submit_locked = self.submit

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

    def flush_soon(self) -> None:
        """Follow a direct call of the client. A leader answers at once; a follower's requests of one turn share a packet."""
        transport = self._ready_loop.transport
        if self.service.server is not None or transport is None or transport.turn.selector is None:
            self.service.flush()
        else:
            transport.turn.selector.post(self.service.send_requests)

    def submit(self, command: bytes, locks: CommitLocks) -> int:
        """Propose a commit together with what it asks of the lock server. Return its number, or 0 if it is refused."""
        core, client = self._core, self.service.client
        if not locks.postponed:
            number = self._replica.submit(command)
            if not locks.has_ended:
                client.release_after(locks.owner, Origin(core.id, core.incarnation, number))
            return number
        epoch = self.service.epoch
        if epoch is None or epoch[0] != core.term or client.has_level_1_server or len(command) > CONDITIONAL_BYTES:
            return 0
        proposal = self._replica.submit_conditional(command)
        client.commit_if_free(locks.postponed, (core.cluster, core.incarnation, proposal.number, proposal.low, command))
        return proposal.number

    def append(self, node_id: int, proposal: Message, is_admitted: bool) -> int:
        """Append a conditional proposal or its refusal. The lock table of an earlier term proves nothing."""
        cluster, incarnation, number, low, command = proposal
        if [*map(type, proposal)] != [int, int, int, int, bytes] or not (0 <= low < number and incarnation > 0):
            raise ValueError("invalid proposal")
        if cluster != self._core.cluster or self._term != self._core.term:
            return 0
        self._ready_loop.schedule_run()
        fields = Proposal(COMMAND, number, low, command)
        return self._replica.append_conditional(node_id, incarnation, fields, is_admitted)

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

    def applied(self) -> int:
        """The log position that this node has applied."""
        return self._core.applied

    def position_for(self, node_id: int, at_least: int) -> int:
        """The commit index. A new leader does not know it yet, and assumes that its whole log is committed."""
        position = max(self._core.commit, self._term_start, at_least)
        if self._replica.hasten(node_id, position):
            self._ready_loop.schedule_run()
        return position

    def transmit(self, node_id: int, packet: list[Any]) -> None:
        """Send a packet."""
        transport = self._ready_loop.transport
        if transport is not None:
            transport.send(node_id, [LOCKS, *packet])
