"""Runs the lock protocol (cluster/locks/) and its sequence server (R13) on a node's replica and transport."""

import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Any

from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.features import LOWEST_LEVEL, MemberLevels
from exdbsql.cluster.host.advisory_watch import AdvisoryWatch
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.locks.loans import FAR_MS
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.service import LockService
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import Epoch, locks_lost, split_epoch, with_epoch
from exdbsql.cluster.state_machine import Origin, SequenceState
from exdbsql.cluster.transport.frames import LOCKS
from exdbsql.schema.errors import ClusterStoppedError, Error


class NodeLockHost:
    """The :class:`~exdbsql.cluster.locks.service.LockHost` of one runtime."""

    now: Callable[[], float] = staticmethod(time.monotonic)

    def __init__(
        self, ready_loop: ReadyLoop, weak: WeakLocks, levels: MemberLevels, sequences: SequenceState | None = None
    ) -> None:
        self._levels, self._sequences = levels, sequences
        self._ready_loop = ready_loop
        self._replica, self._core = ready_loop.replica, ready_loop.replica.core
        self.status_of, self.first_epoch = self._replica.transaction_status, self._replica.first_epoch
        self._term = self._term_start = 0
        self.awaits_incarnation = False
        """Whether `follow` has left out a node that is starting."""
        self.service = LockService(self._core.id, self, weak)
        self.advisory = AdvisoryWatch(self._core.id, self.service, self.now, self._awaits_leader)
        ready_loop.proposals.submit_locked = self.submit
        ready_loop.send_lock_requests = self.service.send_requests
        self._core.health.detector.may_hold_locks = self._may_hold_locks

    def _awaits_leader(self) -> bool:
        return self._core.sites.awaits_heartbeat() or self._core.health.is_in_doubt

    def _may_hold_locks(self, node_id: int) -> bool:
        return self._term != self._core.term or self.service.may_hold_locks(node_id)

    def follow(self) -> None:
        """Adapt to the current leader and connections.

        A restarted node reclaims no locks. It is therefore served only when its former commits can no longer arrive.
        A silent or confined site and an excluded node count as disconnected.
        """
        core, transport = self._core, self._ready_loop.transport
        if transport is None or self._ready_loop.ended:
            return
        leads = core.leader == core.id
        if leads and core.term != self._term:
            self._term, self._term_start = core.term, core.log.last_index
        absent = core.sites.silent().union(core.sites.confined, filter(core.health.is_excluded, core.present))
        nodes = [core.id, *(one for one in transport.up_peers() if one not in absent)] if leads else []
        begun = [*filter(self._replica.has_begun, nodes)]
        self.awaits_incarnation = begun != nodes
        self.service.follow(core.term, serves=core.id in begun, peers=[one for one in begun if one != core.id])
        core.health.uses_advisory_locks = bool(self.advisory.holders)
        is_connected = core.leader == core.id or core.leader in transport.up_peers()
        self.advisory.look(reaches_leader=is_connected and core.has_quorum() and not core.sites.misses_leader())

    def receive(self, sender: int, packet: list[Any]) -> None:
        """Handle a peer's packet. Raises ProtocolError if it is malformed."""
        epoch = self.service.epoch
        self.service.receive(sender, packet)
        if self.service.epoch != epoch:
            self.follow()  # Later, the watch would also end the holders of locks that the new server has granted.
        self.service.flush()

    def flush_soon(self) -> None:
        """Follow a direct call of the client. A leader answers at once; a follower's requests of one turn share a packet."""
        transport = self._ready_loop.transport
        if self.service.server is not None or transport is None or transport.turn.selector is None:
            self.service.flush()
        else:
            transport.turn.selector.post(self.service.send_requests)

    def submit(self, command: bytes, locks: CommitLocks) -> int:
        """Propose a commit together with what it asks of the lock server. Return its number."""
        core, client = self._core, self.service.client
        if locks.epoch is not None:
            if locks.has_ended:  # the session may have released its locks
                raise locks_lost()
            command = with_epoch(locks.epoch, command)
        origin = locks.origin = Origin(core.id, core.incarnation, self._replica.submit(command))
        if locks.releases and not locks.has_ended:
            client.release_after(locks.owner, origin)
        return origin.number

    def knows_all_busy(self, node_id: int) -> bool:
        """Whether a node's release has the outcome ALL_BUSY."""
        return not self._levels.is_outdated(node_id)

    def far_nodes(self) -> Collection[int]:
        """The healthy and distant followers that are no sites."""
        core = self._core
        far = {one for one in core.present if core.round_trips.to_ms(one) >= FAR_MS}
        return far - core.sites.ids - core.health.diagnoses.keys()

    def is_in_doubt(self) -> bool:
        """Whether this node may have lost its locks without knowing it."""
        return self._core.health.is_in_doubt or not self._core.has_quorum()

    def end_epochs(self, node_id: int, first: Epoch) -> bool:
        """See :class:`LockHost`. A new leader knows the feature level only when it has applied the earlier terms."""
        core = self._core
        if (
            core.term != first[0]
            or core.applied < self._term_start
            or self._replica.feature_level < LOWEST_LEVEL
            or not (core.leading.accepts() and core.has_quorum())
        ):
            return False
        self._replica.append_revocation(node_id, first)
        self._ready_loop.schedule_run()
        return True

    def settle(self, origin: Origin) -> bool:
        """Return whether a proposal is settled. A withdrawn one is settled by the next entry of this node."""
        replica = self._replica
        if replica.can_be_passed_over(origin) and not replica.is_proposing:
            with suppress(Error):  # the node is leaving, which ends its locks
                replica.submit_read_mark()
                self._ready_loop.schedule_run()
        return replica.is_settled(origin)

    def close(self) -> None:
        """End all waits, and the holders of advisory locks."""
        self.advisory.close()
        self.service.client.close(ClusterStoppedError("this node's cluster runtime stopped during a lock wait"))

    def sequence_server(self, term: int) -> SequenceServer | None:
        """A new sequence server, if this node leads."""
        if self._sequences is None or self._core.leader != self._core.id:
            return None
        host = _NodeSequenceHost(self._ready_loop, self._sequences, self.now, self.service.flush)
        return SequenceServer(term, self._sequences, host)

    def return_values(self, *, at_once: bool = True) -> None:
        """Before this node stops leading, propose to return its unused sequence values. `at_once` runs the Ready loop."""
        server = self.service.server
        if server is not None and server.sequences is not None:
            server.sequences.return_all()
            if at_once:
                self._ready_loop.run()

    def applied(self) -> int:
        """The log position that this node has applied."""
        return self._core.applied

    def appended(self) -> int:
        """The position of the last entry, which may not be committed yet."""
        return self._core.log.last_index

    def term(self) -> int:
        """The latest term that this node knows."""
        return self._core.term

    def members(self) -> Collection[int]:
        """The ids of the members that may hold locks."""
        return self._core.configuration.ids() - self._core.sites.confined

    def allowance_s(self, node_id: int) -> float:
        """See :class:`LockHost`. An excluded node gets none, because it is connected and sick."""
        return 0.0 if self._core.health.is_excluded(node_id) else self._core.round_trips.allowance_ms(node_id) / 1000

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


class _NodeSequenceHost:
    """The :class:`~exdbsql.cluster.locks.sequences.SequenceHost` of one term. `flush` follows each callback."""

    def __init__(
        self, ready_loop: ReadyLoop, store: SequenceState, clock: Callable[[], float], flush: Callable[[], None]
    ) -> None:
        self._ready_loop, self._store, self._clock, self._flush = ready_loop, store, clock, flush
        self._core = ready_loop.replica.core
        self._scanned = self._last_change = 0

    def now(self) -> float:
        """A monotonic time in seconds."""
        return self._clock()

    def accepts(self, term: int) -> bool:
        """Whether this node believes that it leads in `term`, and is not handing over."""
        return self._core.term == term and self._core.leading.accepts() and not self._ready_loop.ended

    def is_current(self) -> bool:
        """Whether this node surely leads, and has applied every entry that may affect a sequence."""
        return self._ready_loop.reads.leads() and self._has_applied_changes()

    def _has_applied_changes(self) -> bool:
        """A follower may have reported an entry as committed before the leader knows that it is."""
        log, applied = self._core.log, self._core.applied
        for index in range(max(self._scanned, applied) + 1, log.last_index + 1):
            entry = log.entry(index)
            if entry.kind == COMMAND and self._store.may_change(split_epoch(entry.data)[1]):
                self._last_change = index
        self._scanned = log.last_index
        return self._last_change <= applied

    def confirm(self, settle: Callable[[object], None]) -> None:
        """Report None once this node has applied all that is committed now, or report an error."""
        self._ready_loop.reads.confirm(partial(self._report, settle))

    def propose(self, command: bytes, settle: Callable[[object], None]) -> None:
        """Propose a command, and report its outcome."""
        ready_loop = self._ready_loop
        ready_loop.proposals.ask(partial(ready_loop.replica.submit, command), partial(self._report, settle))
        ready_loop.schedule_run()

    def _report(self, settle: Callable[[object], None], outcome: object) -> None:
        settle(outcome)
        self._flush()
