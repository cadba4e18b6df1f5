"""Connects the consensus core to the state machine.

A :class:`Replica` owns no socket, clock, thread or random source. Its host calls `peer_connected`, `step`, `tick`,
`submit` and similar methods as events occur. While `has_ready` is true, the host then takes a `ready()` and processes
its fields in order. Messages are sent in one turn, and committed entries are applied in the next. All work between two
`ready()` calls forms one group commit. Only `while_working` may be called during another call.

The replica sends proposals to the leader, and resends them after a leader change (R4). Barriers, stop requests and
exchange verdicts are proposals too. applier.py applies the committed entries.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import msgpack

from exdbsql.cluster.core.configuration import Member, named
from exdbsql.cluster.core.entries import COMMAND, MEETING, READ_MARK, REVOKE, VERDICT, Append, Entry, Proposal, Propose
from exdbsql.cluster.core.invariants import check as check_invariants
from exdbsql.cluster.core.messages import Join, Leave, Message, Outcomes
from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.core.phases import ENDED, IN_CLUSTER, LEADER, NORMAL, STOPPED
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import Checkpoint, Ready, Save, Stopped
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.core.sites import LEADER_TIMEOUT_BEATS
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.replica.advice import FULL_CONTACT
from exdbsql.cluster.replica.agreements import (
    BARRIER,
    CHECKED,
    STOP,
    STOP_DONE,
    activation_of,
    assignment_of,
    check_entries,
    exit_of,
    is_sound,
    left_by,
    level_activated_by,
    preference_of,
)
from exdbsql.cluster.replica.applier import Applier
from exdbsql.cluster.replica.fencing import OwnIncarnation
from exdbsql.cluster.replica.gate import Gate
from exdbsql.cluster.replica.lock_epochs import EPOCH, NO_EPOCH, Epoch
from exdbsql.cluster.replica.long_log import replay_spooled
from exdbsql.cluster.replica.outbox import Outbox, batches
from exdbsql.cluster.replica.status import QuorumCount, ReplicaStatus, count_of, status_of
from exdbsql.cluster.state_machine import Origin, StateMachine
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, OperationalError

__all__ = ["Replica", "ReplicaConfig"]

_ENTER: Final = msgpack.packb(BARRIER)


class Replica:
    """One node's replica of the log and the state machine. It is not thread-safe."""

    def __init__(self, config: ReplicaConfig, state_machine: StateMachine) -> None:
        self.config = config
        self.has_ready = True
        """Whether `ready()` may have work for the host."""
        self.unleased_reads = 0
        """The number of reads that had to ask the leader. The host resets it."""
        self.contact = FULL_CONTACT
        """The host's view of the connections. Only the status uses it."""
        self._outbox = Outbox(config.hub_only)
        self._retry_ms = LEADER_TIMEOUT_BEATS * config.site_heartbeat_ms if config.hub_only else 4 * config.election_ms
        self._put_off = False
        """Whether the last turn postponed applying. The next turn applies even if it has messages, as during a snapshot."""
        self.applier = Applier(config, state_machine, self._outbox)
        self.core = self.applier.core = Core(config, self.applier)
        self.gate = Gate(self.core)
        self._own = OwnIncarnation(self.core)
        if config.saved is not None:
            self.config = self.core.config = replace(config, saved=None)  # it may be large
            self._unchecked_mark = mark = config.saved.outcomes
            if config.saved.has_lost_state:
                self._unchecked_mark = None
                self.applier.block(max(self.core.applied, 1), "its checkpoint is damaged")
            replay_spooled(self.core, config.saved.spooled, self._replay_to)
            self._replay_to(max(config.saved.committed, 0 if mark is None else mark[0]))

    def _replay_to(self, index: int) -> None:
        if (mark := self._unchecked_mark) is not None and mark[0] <= index:
            self._unchecked_mark = None
            self._replay_to(mark[0])
            self.applier.check.check_replay(self.core, mark)
        self.core.commit_to(min(index, self.core.log.last_index))
        self._apply_committed()

    # ---- what happens ----

    def tick(self, now_ms: int) -> None:
        """Advance the monotonic clock to `now_ms`.

        A long gap counts as one short step, so that a stalled host does not consider its peers dead.
        """
        self.has_ready = True
        self.core.tick(now_ms)
        if self.applier.has_hash():
            self.applier.check.tick(self.core)

    def while_working(self, now_ms: int, has_progressed: bool) -> list[tuple[int, Message]]:
        """Replace `tick` while the host waits for a save or an apply. Return the messages to send at once."""
        return self.gate.outgoing(self.core.long_work.messages(now_ms, has_progressed))

    def step(self, sender: int, message: Message) -> None:
        """A message from a peer whose id the transport has verified.

        Raises:
            ProtocolError: it holds an entry of the cluster's own that no node can read; nothing has changed then.
        """
        if sender in self.core.sites.confined:
            if (admitted := self.gate.admit(sender, message)) is None:
                return
            message = admitted
        self.has_ready = True
        if isinstance(message, Propose):
            self._on_propose(sender, message)
            return
        if isinstance(message, Append) and message.entries:
            check_entries(message.entries)
        elif isinstance(message, Outcomes):
            self.applier.check.receive(self.core, sender, message)
        self.core.step(sender, message)

    def peer_connected(self, node_id: int, incarnation: int = 0, is_site: bool = False) -> None:
        """Messages to and from this node go through now (handshake done, both directions)."""
        self.has_ready = True
        self.applier.check.forget(node_id)
        self.core.connected(node_id, incarnation, is_site)
        if self.core.leader in (None, node_id):
            self._outbox.resend()

    def peer_disconnected(self, node_id: int) -> None:
        """Handle a peer's closed connection or keep-alive timeout."""
        self.has_ready = True
        self.core.disconnected(node_id)

    def ready(self) -> Ready:
        """Take the pending work (:class:`Ready`).

        Other nodes should not wait for this one. Sending, applying and a leader's save therefore take separate turns,
        in that order. A follower with clients also applies its saved entries before it saves new ones, so the clients
        continue during the sync. The host must take all turns before it delivers the next message.

        Raises:
            InternalError: an invariant is violated. They are checked only with `debug`.
        """
        core, applier, applied = self.core, self.applier, self.core.applied
        self.has_ready = False
        if self._outbox.unsettled or not self._own.may_propose:
            self._route_proposals()
        core.flush()
        applies_first = applied < core.stable and applied < core.commit and self._would_delay_clients()
        if core.out and applied < core.commit and not (applies_first or self._put_off or self._is_last_turn()):
            self._put_off = self.has_ready = True
        else:
            self._put_off = False
            if applied < core.commit or applier.fenced:
                self._apply_committed()
            if (applier.stop_index is not None or applier.agreements.asked_to_stop) and self._end_together():
                core.flush()
                self._apply_committed()
            if not (core.is_log_within_bounds or self._is_last_turn()):  # the last turn applies unsaved entries
                core.compact()
        if core.leading.awaits_apply and core.applied > applied:
            core.leading.awaits_apply, self.has_ready = False, True
        if core.reads.is_busy:
            core.reads.advance()
        if core.rollback.is_due and self._own.may_propose:
            core.rollback.advance()
        if self.config.debug:
            check_invariants(core)
        if applier.passed:
            core.events += applier.passed
            applier.passed = []
        if applies_first and core.applied > applied and core.persistence.lacks_only_entries():
            outcomes, applier.outcomes, self.has_ready = applier.outcomes, [], True
            return Ready(None, None, False, [], outcomes, [])  # all messages wait for the save
        save = None
        if self.config.durable:
            awaits_batch = core.role == LEADER and core.persistence.awaits_batch()
            if (awaits_batch or core.out or core.applied > applied) and core.persistence.may_wait():
                self.has_ready |= not awaits_batch
            elif not (core.remove_marker and core.unsaved_snapshot and applier.missed):  # a state that nobody holds
                save = core.persistence.take(applier.outcome_mark)
            if core.marker is not None:
                if save is not None and core.persistence.precedes_marker():
                    self.has_ready = True  # the next turn has the marker and the messages
                    return Ready(None, save, False, [], [], [])
                core.persistence.marker = core.marker
        out = self.gate.outgoing(core.out) if core.sites.confined else core.out
        ready = Ready(core.marker, save, core.remove_marker, out, applier.outcomes, core.events)
        if core.remove_marker:
            core.holds_what_it_promised = False  # the disk stays erased
        core.marker, core.remove_marker, core.out, core.events = None, False, [], []
        applier.outcomes = []
        return ready

    def _would_delay_clients(self) -> bool:
        """Whether a follower that has readers or writers is about to save entries."""
        core = self.core
        has_clients = core.clock_ms < core.lease.until_ms or self.is_proposing
        return self.config.durable and has_clients and core.role != LEADER and core.persistence.lacks_only_entries()

    def tell(self) -> None:
        """Send all followers the entries and the commit index that a `lazy` leader has held back."""
        self.has_ready = True
        self.core.leading.telling = True

    def saved(self, save: Save) -> None:
        """A durable host has synced this save."""
        core = self.core
        core.persistence.saved(save)
        self.has_ready |= core.role == LEADER or core.applied < core.commit

    def last_save(self) -> Save | None:
        """The unsaved state of a durable node at shutdown."""
        return self.core.persistence.take(self.applier.outcome_mark, last=True)

    def checkpoint(self) -> Checkpoint | None:
        """A checkpoint of the current state, or None if the node cannot provide one now."""
        return self.applied_state() if self.core.phase == NORMAL and not self.applier.detached else None

    def applied_state(self) -> Checkpoint | None:
        """Like `checkpoint`, in any phase. None if the state machine has missed a part of the log."""
        core = self.core
        if self.applier.missed:
            return None
        return Checkpoint(*core.snapshot_place(), self.applier.pieces(is_local=True), core.persistence.since_applied())

    # ---- what the application asks for; each gives a number whose outcome Ready.outcomes brings ----

    def submit(self, command: bytes) -> int:
        """Propose a command for the log. Outcome: what `StateMachine.apply` returned here; None if it took effect and
        this node learned that by a snapshot; a CommitOutcomeUnknownError if it was settled too long ago to know how.

        Raises:
            OperationalError: more than `max_outstanding` are unsettled.
            ClusterStoppedError: stopped, halted or left.
        """
        return self._submit(COMMAND, command)

    def append_revocation(self, node_id: int, first: Epoch) -> None:
        """End the lock epochs of a node that precede `first`. This node must lead."""
        self.has_ready = True
        self.core.append(Entry(self.core.term, REVOKE, node_id, 0, 0, 0, EPOCH.pack(*first)))

    def hasten(self, node_id: int, index: int) -> bool:
        """If this node leads, tell a follower as soon as `index` is committed. Return whether it has yet to hear."""
        progress = self.core.leading.progress.get(node_id)
        if progress is None or progress.sent_commit >= index:
            return False
        self.has_ready = True
        self.core.leading.hasten(node_id, index)
        return True

    def submit_barrier(self) -> int:
        """Outcome None when every member of the list has entered its own barrier."""
        return self._submit(MEETING, _ENTER)

    def missing_in_barrier(self) -> list[int]:
        """The sorted ids of the members that a pending barrier waits for. Callable from any thread."""
        members = self.core.configuration.ids() - self.core.sites.confined
        inside = members.intersection(node_id for node_id, _ in list(self.applier.agreements.inside))
        return sorted(members - inside) if inside else []

    def submit_barrier_exit(self, number: int) -> int:
        """Withdraw the barrier call with this number.

        The outcome is whether the barrier was released first. The proposal is retried even if no caller waits, so that
        an absent node does not count as having entered.
        """
        return self._submit(MEETING, exit_of(number))

    def submit_stop(self) -> int:
        """Outcome None when every active node has asked to stop; the event Stopped follows when all have heard."""
        return self._submit(MEETING, msgpack.packb(STOP))

    def submit_verdict(self, operation: str, commit: bool) -> int:
        """Outcome: the verdict (bool) that counts for this operation, which is the first in the log (R11)."""
        return self._submit(VERDICT, msgpack.packb([operation, commit]))

    def submit_feature_level(self, level: int) -> int:
        """Activate a feature level that all members support. Outcome None."""
        return self._submit(MEETING, activation_of(level))

    def submit_preferred_leaders(self, node_ids: Sequence[int]) -> int:
        """Replace the preferred leaders. Outcome None."""
        return self._submit(MEETING, preference_of(node_ids))

    def submit_id_request(self, request: IdRequest) -> int:
        """Assign a node ID to an address. Outcome None."""
        return self._submit(MEETING, assignment_of(request))

    def submit_read_mark(self) -> int:
        """Outcome None once this node has applied everything that was committed at this call. It costs an entry."""
        return self._submit(READ_MARK, b"")

    def begin_read(self, token: object, now_ms: int | None = None) -> None:
        """The same without an entry: after a later `ready()`, `core.reads.finished` has the token (R12)."""
        if self.core.reads.begin(token, now_ms):
            self.has_ready = True
            self.unleased_reads += now_ms is None or not self.core.lease.is_valid(now_ms)

    def _submit(self, kind: int, data: bytes) -> int:
        self._check_may_submit()
        return self._outbox.add(kind, data)

    def _check_may_submit(self) -> None:
        if self.core.phase in ENDED or self.applier.detached:
            why = f"it is {self.core.phase}" if self.core.phase in ENDED else "it is leaving its cluster"
            raise ClusterStoppedError(f"this node takes no more proposals: {why}")
        if len(self._outbox.unsettled) >= self.config.max_outstanding:
            raise OperationalError(
                f"{self.config.max_outstanding} proposals of this node are unsettled",
                sqlstate=sqlstate.OUT_OF_MEMORY,
                hint="wait for the cluster to catch up",
                retryable=True,
            )
        self.has_ready = True

    def withdraw(self, number: int) -> bool:
        """Give up waiting. True: it never left this node, and surely was not and never will be carried out.
        False: unknown (or settled already); no outcome will be reported, ask `transaction_status` later."""
        kind, data = self._outbox.unsettled.get(number, (COMMAND, b""))
        if kind == MEETING and left_by(data):
            return False
        never_left = self._outbox.withdraw(number)
        if not never_left and kind == MEETING and data == _ENTER and self.core.phase not in ENDED:
            self.has_ready = True
            self._outbox.add(MEETING, exit_of(number))
        return never_left

    def transaction_status(self, origin: Origin) -> str:
        """ "committed", "void" (applied with an error, or never to be), or "unknown" (not seen yet, or too long ago)."""
        status = self.applier.duplicates.status(origin)
        # A leaving node skips commands, so it does not know their outcomes.
        return "unknown" if self.applier.missed and status == "void" else status

    @property
    def is_proposing(self) -> bool:
        """Whether this node waits for the outcome of a proposal."""
        return bool(self._outbox.unsettled)

    def has_begun(self, node_id: int) -> bool:
        """Whether the applied log has ended all earlier incarnations of this node or of a connected one."""
        core = self.core
        incarnation = core.incarnation if node_id == core.id else core.present.get(node_id, 0)
        return self.applier.duplicates.may_propose(node_id, incarnation)

    def is_settled(self, origin: Origin) -> bool:
        """Whether a proposal has been applied, or never will be."""
        return self.applier.duplicates.settled(origin)

    def can_be_passed_over(self, origin: Origin) -> bool:
        """Whether this is a proposal of this node that it has given up, and that its next entry in the log would
        settle.
        """
        mine = (origin.node_id, origin.incarnation) == (self.core.id, self.core.incarnation)
        given_up = origin.number < self._outbox.next_number and origin.number not in self._outbox.unsettled
        return mine and given_up and not self.applier.duplicates.settled(origin)

    # ---- membership ----

    def leave(self) -> None:
        """Take this node off the list (detach). The state machine gets no further call; the host keeps the replica
        running until the event Left, or as long as it likes."""
        self.has_ready = True
        if not self.applier.detached:
            self.core.persistence.left_at = self.core.applied
        self.applier.detached = True
        self.core.lease.drop()
        self.core.following.incoming = None  # its spool is the state machine's
        self.core.membership.leave()

    @property
    def is_leaving(self) -> bool:
        """Whether it was told to leave."""
        return self.applier.detached

    @property
    def can_come_back(self) -> bool:
        """Whether a leaving replica can resume: its removal was not committed, and its state machine missed no entry.

        A durable replica that never ran or was refused can also resume.
        """
        has_ended = self.applier.detached or self.config.durable
        return has_ended and not self.applier.missed and self.core.phase == NORMAL

    def come_back(self) -> None:
        """Resume after `leave` with the same term, vote and log.

        Requires `can_come_back`. The host must report the connected peers again.
        """
        assert self.can_come_back
        self.has_ready = True
        self.applier.detached = False
        self.core.persistence.repeat()
        self.core.membership.stay()
        for node_id in list(self.core.present):
            self.core.disconnected(node_id)

    def change_member(self, member: Member) -> None:
        """Ask the leader to list a member with this rank and address. Its effect shows as MembersChanged."""
        self.has_ready = True
        self.core.membership.wish(Join(self.core.cluster, self.core.incarnation, member))

    def remove_member(self, node_id: int) -> None:
        """Request the removal of a member that will not return."""
        self.has_ready = True
        self.core.membership.wish(Leave(self.core.cluster, node_id))

    def withdraw_change(self, node_id: int) -> None:
        """Withdraw an operator's request to change or remove a member."""
        self.has_ready = True
        self.core.membership.withdraw(node_id)

    def force_go_on(self) -> str:
        """Force recovery from this node's state under a new cluster id (R8).

        Return a sentence that describes what may be lost. Former members must join again.
        """
        if self.applier.detached and self.core.phase not in ENDED:
            raise ClusterStoppedError(
                "this node was told to leave and no longer applies the log: attach it, or start it again"
            )
        if self.core.repair.needed:
            raise ClusterError(
                "this node is damaged and cannot apply its log",
                hint="A sound leader repairs it. Force the recovery of another node only if no quorum can return.",
            )
        if self.config.hub_only:
            raise ClusterError(
                "no node could join this one, because it is hub_only", hint="Restart it without hub_only."
            )
        if self.config.founds_with_all and (holders := self.core.bootstrap.holders()):
            raise ClusterError(
                f"this node is empty, and node {holders[0]} has data",
                hint=f"Check the status of {named(holders)}. Force the recovery there only if no quorum can return.",
            )
        self.has_ready = True
        return self.core.fork()

    def transfer_leadership(self, to: int | None = None) -> None:
        """If this node leads: hand over to `to`, or to the member best fit (before a stop, a leave)."""
        self.has_ready = True
        self.core.leading.hand_over(to)

    # ---- what can be asked ----

    def status(self) -> ReplicaStatus:
        """The replica's current status."""
        caught_up = self.applier.applied_term == self.core.term
        return status_of(self.core, caught_up, self._own.may_propose, self.applier.check.finding, self.contact)

    @property
    def feature_level(self) -> int:
        """The feature level that the applied log has activated. Any thread may read it."""
        return self.applier.agreements.feature_level

    @property
    def logged_level(self) -> int:
        """Like `feature_level`, but the entries that are not applied yet count too."""
        level, log = self.feature_level, self.core.log
        if level == SUPPORTED_LEVEL:
            return level
        return max([level, *map(level_activated_by, log.entries_from(max(self.core.applied, log.base_index) + 1))])

    @property
    def preferred_leaders(self) -> tuple[int, ...]:
        """The preferred leaders in the applied log, the best first. Any thread may read them."""
        return self.applier.agreements.preferred_leaders

    def first_epoch(self) -> Epoch:
        """This node's first lock epoch that the applied log has not ended. Any thread may call it."""
        return self.applier.agreements.first_epochs.get(self.core.id, NO_EPOCH)

    def quorum_report(self) -> QuorumCount:
        """The current quorum arithmetic."""
        return count_of(self.core, self.contact)

    def has_quorum(self) -> bool:
        """Whether this node and those it is connected to are a quorum and it is in a cluster: cheap."""
        return self.core.has_quorum()

    def answering(self) -> frozenset[int]:
        """The members that answer this node as their leader, itself included."""
        return self.core.configuration.ids() & self.core.leading.answering()

    def peers(self) -> dict[int, Member]:
        """Everyone to be connected with (address known): the list in force, the own list, and nodes that are joining."""
        core = self.core
        ids = core.configuration.ids()
        joining = {i: member for i, (member, _) in core.membership.joiners.items()}
        listed = {i: m for i in ids if (m := core.configuration.member(i)) is not None}
        known = core.known if not ids or core.id not in ids else {}
        wanted = core.sites.hub() if self.config.hub_only else joining | known | listed
        return {i: m for i, m in wanted.items() if m.addr and i != core.id}

    # ---- proposals ----

    def _route_proposals(self) -> None:
        """Send new proposals to the leader, or append them if this node leads."""
        core = self.core
        if core.leader is None or core.phase not in IN_CLUSTER:
            return
        if not self._own.may_propose:
            self._begin_incarnation()
        elif core.role == LEADER:
            if core.leading.accepts():
                proposals = self._outbox.take((core.id, core.term), core.now, None)
                if proposals:
                    self._append(core.id, core.incarnation, proposals)
        elif core.leader in core.present:
            proposals = self._outbox.take((core.leader, core.term), core.now, self._retry_ms)
            for some in batches(proposals) if proposals else ():
                core.send(core.leader, Propose(core.cluster, core.incarnation, some))

    def _begin_incarnation(self) -> None:
        """Nothing is proposed before the log says that this incarnation of the node may."""
        core = self.core
        if self.applier.detached or core.repair.needed:
            return
        wish = self._own.wish(self.applier.duplicates, core.config.election_ms)
        if core.role == LEADER:
            self._append(core.id, core.incarnation, wish)
        elif wish and core.leader is not None:
            core.send(core.leader, Propose(core.cluster, core.incarnation, wish))

    def _on_propose(self, sender: int, m: Propose) -> None:
        core = self.core
        if m.cluster == core.cluster and core.leading.accepts():
            self._append(sender, m.incarnation, m.proposals)
            core.leading.expect(sender)

    def _append(self, node_id: int, incarnation: int, proposals: Sequence[Proposal]) -> None:
        core = self.core
        for p in proposals:
            if p.kind in (COMMAND, READ_MARK) or (p.kind in CHECKED and is_sound(p.kind, p.data)):
                core.append(Entry(core.term, p.kind, node_id, incarnation, p.number, p.low, p.data))

    # ---- applying ----

    def _apply_committed(self) -> None:
        core = self.core
        last = core.commit
        if core.config.durable and not self._is_last_turn():
            last = min(last, core.stable)  # node-local records must follow the applied entries on disk
        self.applier.apply_to(last)
        if self.applier.fenced:
            self.applier.fenced = False
            self.has_ready = self._own.look(self.applier.duplicates) or self.has_ready
            if self._own.is_over and not self.applier.missed:
                self.applier.settle_without_applying()

    def _is_last_turn(self) -> bool:
        """Whether this turn erases the saved log, so that no later turn can apply its entries."""
        return self.core.config.durable and self.core.remove_marker

    # ---- stopping the cluster ----

    def _end_together(self) -> bool:
        """Advance a cluster stop. Return whether this leader appended its end, because all active nodes have asked."""
        core, agreements = self.core, self.applier.agreements
        if core.phase in ENDED:
            return False
        if self.applier.stop_index is not None:
            self._stop_when_heard(self.applier.stop_index)
            return False
        if core.role != LEADER or not agreements.asked_to_stop or not core.leading.accepts():
            return False
        active = {i: p.incarnation for i, p in core.leading.progress.items() if i in core.present}
        active[core.id] = core.incarnation
        asked = {i: incarnation for i, (incarnation, _) in agreements.asked_to_stop.items()}
        members = core.configuration.ids() - core.sites.confined
        if core.log.last_index > core.applied or any(asked.get(i) != active[i] for i in active if i in members):
            return False
        self._append(
            core.id, core.incarnation, [Proposal(MEETING, self._outbox.reserve(), 0, msgpack.packb(STOP_DONE))]
        )
        return True

    def _stop_when_heard(self, index: int) -> None:
        """A leader stays until everybody connected knows that the end is committed."""
        core = self.core
        if core.role == LEADER:
            active = core.configuration.ids().intersection(core.sites.trusted())
            if any(p.commit < index for i, p in core.leading.progress.items() if i in active):
                return
        core.remove_marker = not self.config.durable
        core.events.append(Stopped())
        core.enter(STOPPED)
