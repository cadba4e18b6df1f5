"""Connects the consensus core to the state machine.

A :class:`Replica` owns no socket, clock, thread or random source. Its host calls `peer_connected`, `step`, `tick`,
`submit` and similar methods as events occur. While `has_ready()` is true, the host then takes a `ready()` and processes
its fields in order. Messages are sent in one turn, and committed entries are applied in the next. All work between two
`ready()` calls forms one group commit. Calls must not be concurrent.

The replica sends proposals to the leader, resends them after a leader change, and deduplicates them by (origin,
incarnation, number) (R4). It applies committed entries in order and reports the outcomes of local proposals. Barriers,
stop requests and exchange verdicts are log entries too.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

import msgpack

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.entries import (
    COMMAND,
    CONFIG,
    FENCE,
    MEETING,
    READ_MARK,
    RECOVERY,
    REVOKE,
    VERDICT,
    Append,
    Entry,
    Proposal,
    Propose,
)
from exdbsql.cluster.core.invariants import check as check_invariants
from exdbsql.cluster.core.messages import Join, Leave, Message, Outcomes
from exdbsql.cluster.core.phases import ENDED, IN_CLUSTER, LEADER, NORMAL, STOPPED
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import Checkpoint, OutcomeMark, Ready, Save, Stopped, VerdictReached
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.features import OUTCOME_HASHES
from exdbsql.cluster.replica.agreements import (
    BARRIER,
    CHECKED,
    STOP,
    STOP_DONE,
    Agreements,
    activation_of,
    check_entries,
    exit_of,
    is_sound,
    left_by,
)
from exdbsql.cluster.replica.deduplication import Deduplicator
from exdbsql.cluster.replica.fencing import OwnIncarnation
from exdbsql.cluster.replica.lock_epochs import EPOCH, NO_EPOCH, Epoch, locks_lost, split_epoch
from exdbsql.cluster.replica.outbox import Outbox, batches
from exdbsql.cluster.replica.outcomes import OutcomeCheck
from exdbsql.cluster.replica.status import QuorumCount, ReplicaStatus, count_of, status_of
from exdbsql.cluster.state_machine import NOT_APPENDED, Origin, StateMachine, transaction_id
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterStoppedError, CommitOutcomeUnknownError, OperationalError, ProtocolError

__all__ = ["Replica", "ReplicaConfig"]

_ENTER: Final = msgpack.packb(BARRIER)
_of_fields: Final = tuple.__new__
"""Makes a named tuple without a call into Python."""


class Replica:
    """One node's replica of the log and the state machine. It is not thread-safe."""

    def __init__(self, config: ReplicaConfig, state_machine: StateMachine) -> None:
        self.config = config
        self._machine = state_machine
        self._machine_level = -1
        """The feature level that the state machine was last given."""
        self._duplicates = Deduplicator()
        self._agreements = Agreements()
        self._outbox = Outbox()
        self._check = OutcomeCheck()
        self._retry_ms = 4 * config.election_ms
        self._outcomes: list[tuple[int, object]] = []
        self._applied_term = 0
        self._stop_index: int | None = None
        self._passed: list[VerdictReached] = []
        """Verdicts that this node learned by a snapshot, and has not told."""
        self._detached = False
        self._missed = False
        self._dirty = True
        self._put_off = False
        """Whether the last turn has put off what is committed. The next one applies it, however much there is to send by then: of a
        snapshot there is more in each turn."""
        self._fenced = True
        """Whether incarnations may have begun or ended since this node looked what that means for its own."""
        self.core = Core(config, self)
        self._own = OwnIncarnation(self.core)
        if config.saved is not None:
            self.config = self.core.config = replace(config, saved=None)  # it may be large
            if (mark := config.saved.outcomes) is not None:
                self._replay_to(mark[0])
                self._check.check_replay(self.core, mark)
            self._replay_to(config.saved.committed)

    def _replay_to(self, index: int) -> None:
        self.core.commit_to(min(index, self.core.log.last_index))
        self._apply_committed()

    # ---- what happens ----

    def tick(self, now_ms: int) -> None:
        """Advance the monotonic clock to `now_ms`.

        A long gap counts as one short step, so that a stalled host does not consider its peers dead.
        """
        self._dirty = True
        self.core.tick(now_ms)
        if self._has_hash():
            self._check.tick(self.core)

    def step(self, sender: int, message: Message) -> None:
        """A message from a peer whose id the transport has verified.

        Raises:
            ProtocolError: it holds an entry of the cluster's own that no node can read; nothing has changed then.
        """
        self._dirty = True
        if isinstance(message, Propose):
            self._on_propose(sender, message)
            return
        if isinstance(message, Append) and message.entries:
            check_entries(message.entries)
        elif isinstance(message, Outcomes):
            self._check.receive(self.core, sender, message)
        self.core.step(sender, message)

    def peer_connected(self, node_id: int, incarnation: int = 0) -> None:
        """Messages to and from this node go through now (handshake done, both directions)."""
        self._dirty = True
        self._check.forget(node_id)
        self.core.connected(node_id, incarnation)

    def peer_disconnected(self, node_id: int) -> None:
        """Handle a peer's closed connection or keep-alive timeout."""
        self._dirty = True
        self.core.disconnected(node_id)

    def ready(self) -> Ready:
        """Take the pending work (:class:`Ready`).

        Committed entries are applied in a separate turn if messages must be sent first.

        Raises:
            InternalError: something that must hold does not, where the configuration says `debug`.
        """
        core = self.core
        self._dirty = False
        if self._outbox.unsettled or not self._own.may_propose:
            self._route_proposals()
        core.flush()
        if core.out and core.applied < core.commit and not self._put_off and not self._is_last_turn():
            self._put_off = self._dirty = True  # others go on meanwhile: what they are told does not wait for this node
        else:
            self._put_off = False
            if core.applied < core.commit or self._fenced:
                self._apply_committed()
            if (self._stop_index is not None or self._agreements.asked_to_stop) and self._end_together():
                core.flush()
                self._apply_committed()
            if not (core.is_log_within_bounds or self._is_last_turn()):  # then more is applied than was ever saved
                core.compact()
        if core.reads.is_busy:
            core.reads.advance()
        if core.rollback.is_due and self._own.may_propose:
            core.rollback.advance()
        if self.config.debug:
            check_invariants(core)
        if self._passed:
            core.events += self._passed
            self._passed = []
        save = core.persistence.take(self._outcome_mark()) if self.config.durable else None
        ready = Ready(core.marker, save, core.remove_marker, core.out, self._outcomes, core.events)
        if core.remove_marker:
            core.holds_what_it_promised = False  # the disk is erased, and stays so
        core.marker, core.remove_marker, core.out, core.events = None, False, [], []
        self._outcomes = []
        return ready

    def has_ready(self) -> bool:
        """Whether `ready()` would give anything: cheap."""
        return self._dirty

    def owes_news(self) -> bool:
        """Whether this node leads, and some follower has not been told of all that is committed: see `tell`."""
        return self.core.role == LEADER and self.core.leading.owes_news()

    def tell(self) -> None:
        """Tell all followers what is committed, in this turn: for a host that is `lazy` otherwise."""
        self._dirty = True
        self.core.leading.telling = True

    def saved(self, save: Save) -> None:
        """A durable host has synced this save."""
        self._dirty = True
        self.core.persistence.saved(save)

    def last_save(self) -> Save | None:
        """The unsaved state of a durable node at shutdown."""
        return self.core.persistence.take(self._outcome_mark(), last=True)

    def _has_hash(self) -> bool:
        """Whether the hash of outcomes covers the applied log. A leaving node skips commands."""
        return self._agreements.feature_level >= OUTCOME_HASHES and not self._missed

    def _outcome_mark(self) -> OutcomeMark | None:
        return self._check.mark(self.core) if self._has_hash() else None

    def checkpoint(self) -> Checkpoint | None:
        """A checkpoint of the current state, or None if the node cannot provide one now."""
        core = self.core
        if core.phase != NORMAL or self._detached:
            return None
        return Checkpoint(*core.snapshot_place(), self.pieces(), core.persistence.since_applied())

    # ---- what the application asks for; each gives a number whose outcome Ready.outcomes brings ----

    def submit(self, command: bytes) -> int:
        """Propose a command for the log. Outcome: what `StateMachine.apply` returned here; None if it took effect and
        this node learned that by a snapshot; a CommitOutcomeUnknownError if it was settled too long ago to know how.

        Raises:
            OperationalError: more than `max_outstanding` are unsettled.
            ClusterStoppedError: stopped, halted or left.
        """
        return self._submit(COMMAND, command)

    def submit_conditional(self, command: bytes) -> Proposal:
        """Like `submit`, but the caller brings the proposal to the leader, for `append_conditional`.

        The outcome is `NOT_APPENDED` if the leader refuses it, or if it is lost: a read mark with the same number then
        reaches the log first, and only the first entry with a number counts (R4).
        """
        self._check_may_submit()
        self._route_proposals()  # a new route must not resend this one
        return self._outbox.add_conditional(command)

    def append_conditional(self, node_id: int, incarnation: int, proposal: Proposal, is_admitted: bool) -> int:
        """If this node leads, append a conditional proposal or its refusal. Return the position, or 0."""
        core = self.core
        if not core.leading.accepts():
            return 0
        self._dirty = True
        kind, data = (COMMAND, proposal.data) if is_admitted else (READ_MARK, b"")
        core.append(Entry(core.term, kind, node_id, incarnation, proposal.number, proposal.low, data))
        if node_id != core.id:
            core.leading.expect(node_id)
        return core.log.last_index

    def append_revocation(self, node_id: int, first: Epoch) -> None:
        """End the lock epochs of a node that precede `first`. This node must lead."""
        self._dirty = True
        self.core.append(Entry(self.core.term, REVOKE, node_id, 0, 0, 0, EPOCH.pack(*first)))

    def hasten(self, node_id: int, index: int) -> bool:
        """If this node leads, tell a follower as soon as `index` is committed. Return whether it has yet to hear."""
        progress = self.core.leading.progress.get(node_id)
        if progress is None or progress.sent_commit >= index:
            return False
        self._dirty = True
        self.core.leading.hasten(node_id, index)
        return True

    def submit_barrier(self) -> int:
        """Outcome None when every member of the list has entered its own barrier."""
        return self._submit(MEETING, _ENTER)

    def missing_in_barrier(self) -> list[int]:
        """The sorted ids of the members that a pending barrier waits for. Callable from any thread."""
        members = self.core.configuration.ids()
        inside = members.intersection(node_id for node_id, _ in list(self._agreements.inside))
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

    def submit_read_mark(self) -> int:
        """Outcome None once this node has applied everything that was committed at this call. It costs an entry."""
        return self._submit(READ_MARK, b"")

    def begin_read(self, token: object, now_ms: int | None = None) -> None:
        """The same without an entry: after a later `ready()`, `core.reads.finished` has the token (R12)."""
        if self.core.reads.begin(token, now_ms):
            self._dirty = True

    def _submit(self, kind: int, data: bytes) -> int:
        self._check_may_submit()
        return self._outbox.add(kind, data)

    def _check_may_submit(self) -> None:
        if self.core.phase in ENDED or self._detached:
            why = f"it is {self.core.phase}" if self.core.phase in ENDED else "it is leaving its cluster"
            raise ClusterStoppedError(f"this node takes no more proposals: {why}")
        if len(self._outbox.unsettled) >= self.config.max_outstanding:
            raise OperationalError(
                f"{self.config.max_outstanding} proposals of this node are unsettled",
                sqlstate=sqlstate.OUT_OF_MEMORY,
                hint="wait for the cluster to catch up",
                retryable=True,
            )
        self._dirty = True

    def withdraw(self, number: int) -> bool:
        """Give up waiting. True: it never left this node, and surely was not and never will be carried out.
        False: unknown (or settled already); no outcome will be reported, ask `transaction_status` later."""
        kind, data = self._outbox.unsettled.get(number, (COMMAND, b""))
        if kind == MEETING and left_by(data):
            return False
        never_left = self._outbox.withdraw(number)
        if not never_left and kind == MEETING and data == _ENTER and self.core.phase not in ENDED:
            self._dirty = True
            self._outbox.add(MEETING, exit_of(number))
        return never_left

    def transaction_status(self, origin: Origin) -> str:
        """ "committed", "void" (applied with an error, or never to be), or "unknown" (not seen yet, or too long ago)."""
        status = self._duplicates.status(origin)
        # what came after this node was to leave is settled, and was not applied here: who has applied it knows how it ended
        return "unknown" if self._missed and status == "void" else status

    @property
    def is_proposing(self) -> bool:
        """Whether this node waits for the outcome of a proposal."""
        return bool(self._outbox.unsettled)

    def has_begun(self, node_id: int) -> bool:
        """Whether the applied log has ended all earlier incarnations of this node or of a connected one."""
        core = self.core
        incarnation = core.incarnation if node_id == core.id else core.present.get(node_id, 0)
        return self._duplicates.may_propose(node_id, incarnation)

    def is_settled(self, origin: Origin) -> bool:
        """Whether a proposal has been applied, or never will be."""
        return self._duplicates.settled(origin)

    def can_be_passed_over(self, origin: Origin) -> bool:
        """Whether this is a proposal of this node that it has given up, and that its next entry in the log would
        settle.
        """
        mine = (origin.node_id, origin.incarnation) == (self.core.id, self.core.incarnation)
        given_up = origin.number < self._outbox.next_number and origin.number not in self._outbox.unsettled
        return mine and given_up and not self._duplicates.settled(origin)

    # ---- membership ----

    def leave(self) -> None:
        """Take this node off the list (detach). The state machine gets no further call; the host keeps the replica
        running until the event Left, or as long as it likes."""
        self._dirty = True
        self._detached = True
        self.core.lease.drop()
        self.core.membership.leave()

    @property
    def is_leaving(self) -> bool:
        """Whether it was told to leave."""
        return self._detached

    @property
    def can_come_back(self) -> bool:
        """Whether a leaving replica can resume: its removal was not committed, and its state machine missed no entry.

        A durable replica that never ran or was refused can also resume.
        """
        has_ended = self._detached or self.config.durable
        return has_ended and not self._missed and self.core.phase == NORMAL

    def come_back(self) -> None:
        """Resume after `leave` with the same term, vote and log.

        Requires `can_come_back`. The host must report the connected peers again.
        """
        assert self.can_come_back
        self._dirty = True
        self._detached = False
        self.core.persistence.repeat()
        self.core.membership.stay()
        for node_id in list(self.core.present):
            self.core.disconnected(node_id)

    def change_member(self, member: Member) -> None:
        """Ask the leader to list a member with this rank and address. Its effect shows as MembersChanged."""
        self._dirty = True
        self.core.membership.wish(Join(self.core.cluster, self.core.incarnation, member))

    def remove_member(self, node_id: int) -> None:
        """Request the removal of a member that will not return."""
        self._dirty = True
        self.core.membership.wish(Leave(self.core.cluster, node_id))

    def withdraw_change(self, node_id: int) -> None:
        """Withdraw an operator's request to change or remove a member."""
        self._dirty = True
        self.core.membership.withdraw(node_id)

    def force_go_on(self) -> str:
        """Force recovery from this node's state under a new cluster id (R8).

        Return a sentence that describes what may be lost. Former members must join again.
        """
        if self._detached and self.core.phase not in ENDED:
            raise ClusterStoppedError(
                "this node was told to leave and no longer applies the log: attach it, or start it again"
            )
        self._dirty = True
        return self.core.fork()

    def transfer_leadership(self, to: int | None = None) -> None:
        """If this node leads: hand over to `to`, or to the member best fit (before a stop, a leave)."""
        self._dirty = True
        self.core.leading.hand_over(to)

    # ---- what can be asked ----

    def status(self) -> ReplicaStatus:
        """The replica's current status."""
        return status_of(self.core, self._applied_term == self.core.term, self._own.may_propose, self._check.finding)

    @property
    def feature_level(self) -> int:
        """The feature level that the applied log has activated. Any thread may read it."""
        return self._agreements.feature_level

    def first_epoch(self) -> Epoch:
        """This node's first lock epoch that the applied log has not ended. Any thread may call it."""
        return self._agreements.first_epochs.get(self.core.id, NO_EPOCH)

    def quorum_report(self) -> QuorumCount:
        """The current quorum arithmetic."""
        return count_of(self.core)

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
        return {i: m for i, m in (joining | known | listed).items() if m.addr and i != core.id}

    # ---- proposals ----

    def _route_proposals(self) -> None:
        """To whoever leads; into the own log if that is this node."""
        core = self.core
        if core.leader is None or core.phase not in IN_CLUSTER:
            return
        if not self._own.may_propose:
            self._begin_incarnation()
        elif core.role == LEADER:
            if core.leading.accepts():
                proposals = self._outbox.take((core.id, core.term), core.now, self._retry_ms)
                if proposals:
                    self._append(core.id, core.incarnation, tuple(proposals))
        elif core.leader in core.present:
            proposals = self._outbox.take((core.leader, core.term), core.now, self._retry_ms)
            for some in batches(proposals) if proposals else ():
                core.send(core.leader, Propose(core.cluster, core.incarnation, some))

    def _begin_incarnation(self) -> None:
        """Nothing is proposed before the log says that this incarnation of the node may."""
        core = self.core
        if self._detached:
            return
        wish = self._own.wish(self._duplicates, core.config.election_ms)
        if core.role == LEADER:
            self._append(core.id, core.incarnation, wish)
        elif wish and core.leader is not None:
            core.send(core.leader, Propose(core.cluster, core.incarnation, wish))

    def _on_propose(self, sender: int, m: Propose) -> None:
        core = self.core
        if m.cluster == core.cluster and core.leading.accepts():
            self._append(sender, m.incarnation, m.proposals)
            core.leading.expect(sender)

    def _append(self, node_id: int, incarnation: int, proposals: tuple[Proposal, ...]) -> None:
        core = self.core
        for p in proposals:
            if p.kind in (COMMAND, READ_MARK) or (p.kind in CHECKED and is_sound(p.kind, p.data)):
                core.append(Entry(core.term, p.kind, node_id, incarnation, p.number, p.low, p.data))

    # ---- applying ----

    def _apply_committed(self) -> None:
        core = self.core
        last = core.commit
        if core.config.durable and not self._is_last_turn():
            last = min(last, core.stable)  # behind it lies, on the disk, what the database changes by itself
        while core.applied < last:
            index = core.applied + 1
            entry = core.log.entry(index)
            if entry.kind == COMMAND:
                self._apply_command(index, entry)
            elif entry.kind == CONFIG:
                members = self._members_at(index)
                self._duplicates.keep(members)
                self._fenced = True
                self._let_out(self._agreements.release(members))
            elif entry.kind == RECOVERY:
                self._agreements.started_again(entry.node_id, entry.incarnation)
            elif entry.kind == FENCE:
                self._fence(index, entry)
            elif entry.kind == REVOKE:
                self._agreements.first_epochs[entry.node_id] = EPOCH.unpack(entry.data)
            elif entry.number:
                self._apply_own(index, entry)
            core.applied = index
            self._applied_term = entry.term
        if self._fenced:
            self._fenced = False
            self._dirty = self._own.look(self._duplicates) or self._dirty
            if self._own.is_over and not self._missed:
                self._settle_without_applying()

    def _is_last_turn(self) -> bool:
        """Whether what is saved of the log is erased with this turn: a state machine gets nothing of it afterwards."""
        return self.core.config.durable and self.core.remove_marker

    def _fence(self, index: int, entry: Entry) -> None:
        """An incarnation of a member begins, and the one before it is over."""
        member = entry.node_id in self._members_at(index)
        if member and self._duplicates.begin(entry.node_id, entry.incarnation, msgpack.unpackb(entry.data)):
            self._agreements.begins(entry.node_id, entry.incarnation)
            self._fenced = True

    def _apply_command(self, index: int, entry: Entry) -> None:
        if not self._duplicates.admit(entry):
            return
        if self._detached:
            self._missed = True
            return
        if self._machine_level != self._agreements.feature_level:
            self._machine_level = self._agreements.feature_level
            self._machine.use_level(self._machine_level)
        origin = _of_fields(Origin, (entry.node_id, entry.incarnation, entry.number))
        epoch, command = split_epoch(entry.data)
        has_lost_locks = epoch is not None and epoch < self._agreements.first_epochs.get(entry.node_id, NO_EPOCH)
        result = locks_lost() if has_lost_locks else self._machine.apply(index, origin, command)
        if result is not None and self._has_hash():
            self._check.hash.add(index, result)
        self._duplicates.record(entry, result is None or not isinstance(result, Exception))
        if entry.node_id == self.core.id:
            self._settle(entry.node_id, entry.incarnation, entry.number, result)

    def _apply_own(self, index: int, entry: Entry) -> None:
        """An entry of the cluster's own that some node waits for."""
        number = left_by(entry.data) if entry.kind == MEETING else 0
        entered = number and self._duplicates.settled(Origin(entry.node_id, entry.incarnation, number))
        if not self._duplicates.admit(entry):
            return
        if entry.kind == VERDICT:
            operation, commit, first = self._agreements.judge(entry)
            if first:
                self.core.events.append(VerdictReached(operation, commit))
            self._settle(entry.node_id, entry.incarnation, entry.number, commit)
        elif number:
            self._exit(entry, number, bool(entered))
        elif entry.kind == MEETING and not self._agreements.activate(entry):
            self._let_out(self._agreements.enter(entry, self._members_at(index)))
            if self._stop_index is None and self._is_stopped():
                self._stop_index = index
        else:
            result = NOT_APPENDED if entry.number in self._outbox.conditional else None
            self._settle(entry.node_id, entry.incarnation, entry.number, result)

    def _exit(self, entry: Entry, number: int, entered: bool) -> None:
        """A barrier is given up; if its own entry has not come by now, it comes too late."""
        self._duplicates.admit(replace(entry, number=number, low=0))
        met = entered and not self._agreements.exit(entry)
        self._settle(entry.node_id, entry.incarnation, number, None)
        self._settle(entry.node_id, entry.incarnation, entry.number, met)

    def _members_at(self, index: int) -> frozenset[int]:
        configurations = [c for c in self.core.configurations if c.log_index <= index]
        return configurations[-1].ids() if configurations else frozenset()

    def _let_out(self, released: list[tuple[int, int, int]]) -> None:
        for node_id, incarnation, number in released:
            self._settle(node_id, incarnation, number, None)

    def _settle(self, node_id: int, incarnation: int, number: int, result: object) -> None:
        mine = node_id == self.core.id and incarnation == self.core.incarnation
        if mine and self._outbox.settle(number):
            self._outcomes.append((number, result))

    # ---- the common end ----

    def _is_stopped(self) -> bool:
        """Whether the log has ended this node's incarnation.

        Without disks nothing is left of a cluster that has stopped, whoever hears of it; with them it goes on in the
        next lives of its nodes, which read of the end of the former ones.
        """
        stopped = self._agreements.stopped
        if not self.config.durable:
            return bool(stopped)
        return stopped.get(self.config.node_id) == self.config.incarnation

    def _end_together(self) -> bool:
        """Whether there is something to flush again: the leader ends the cluster when all active nodes have asked."""
        core, agreements = self.core, self._agreements
        if core.phase in ENDED:
            return False
        if self._stop_index is not None:
            self._stop_when_heard(self._stop_index)
            return False
        if core.role != LEADER or not agreements.asked_to_stop or not core.leading.accepts():
            return False
        active = {i: p.incarnation for i, p in core.leading.progress.items() if i in core.present}
        active[core.id] = core.incarnation
        asked = {i: incarnation for i, (incarnation, _) in agreements.asked_to_stop.items()}
        members = core.configuration.ids()
        if core.log.last_index > core.applied or any(asked.get(i) != active[i] for i in active if i in members):
            return False
        self._append(core.id, core.incarnation, (self._own_meeting(STOP_DONE),))
        return True

    def _own_meeting(self, what: str) -> Proposal:
        number = self._outbox.reserve()
        return Proposal(MEETING, number, 0, msgpack.packb(what))

    def _stop_when_heard(self, index: int) -> None:
        """A leader stays until everybody connected knows that the end is committed."""
        core = self.core
        if core.role == LEADER:
            active = core.configuration.ids().intersection(core.present)
            if any(p.commit < index for i, p in core.leading.progress.items() if i in active):
                return
        core.remove_marker = not self.config.durable
        core.events.append(Stopped())
        core.enter(STOPPED)

    # ---- snapshots: the core's port to the state ----

    def pieces(self) -> Iterator[bytes]:
        """The replicated state at the applied index: what this module remembers, then the state machine's own pieces."""
        outcomes = [self._check.hash.value] if self.feature_level >= OUTCOME_HASHES else []
        head = msgpack.packb([self._duplicates.to_wire(), self._agreements.to_wire(), self._applied_term, *outcomes])
        return _chain(head, self._machine.snapshot())

    def install(self, pieces: Sequence[bytes], log_index: int) -> None:
        """Take another node's state; atomic."""
        rest = iter(pieces)
        try:
            duplicates, agreements, term, *outcomes = msgpack.unpackb(next(rest), strict_map_key=False)
            outcome_hash = int(outcomes[0]) if outcomes else 0
            made = Deduplicator.from_wire(duplicates), Agreements.from_wire(agreements)
        except Exception as error:  # noqa: BLE001  whatever reading nonsense may raise
            raise ProtocolError(f"the head of a snapshot cannot be read: {error!r:.100}") from None
        if self._detached:
            self._missed = True
        else:
            self._machine.restore(rest)
        known, (self._duplicates, self._agreements) = self._agreements.verdicts, made
        verdicts = self._agreements.verdicts.items()
        self._passed += [VerdictReached(operation, commit) for operation, commit in verdicts if operation not in known]
        self._applied_term = term
        self._check.restore(log_index, outcome_hash)
        self._fenced = True
        if self._is_stopped():
            self._stop_index = log_index
        self._settle_without_applying()

    def _settle_without_applying(self) -> None:
        """Proposals of this node that a snapshot covers, applied elsewhere and not here; or that come too late, because
        its incarnation is over.
        """
        id_, incarnation = self.config.node_id, self.config.incarnation
        is_over = self._duplicates.is_over(id_, incarnation)
        for number, (kind, _) in list(self._outbox.unsettled.items()):
            origin, kind = Origin(id_, incarnation, number), COMMAND if number in self._outbox.conditional else kind
            if not self._duplicates.settled(origin) or self._agreements.is_waiting(origin):
                continue
            if is_over and kind != COMMAND:
                continue  # it may never have come: whoever waits for it hears that this node has ended
            result: object = None
            if kind == COMMAND:
                result = self._outcome_without_applying(origin)
            elif kind == VERDICT:
                operation, commit = msgpack.unpackb(self._outbox.unsettled[number][1])
                result = self._agreements.verdicts.get(operation, commit)
            self._settle(id_, incarnation, number, result)

    def _outcome_without_applying(self, origin: Origin) -> object:
        status = self._duplicates.status(origin)
        name = transaction_id(origin)
        if status == "committed":
            return None
        if status == "void" and origin.number in self._outbox.conditional:
            return NOT_APPENDED
        if status == "void":
            return OperationalError(
                "the transaction was aborted; the reason is unknown because this node lagged or proposed it too late",
                sqlstate=sqlstate.SERIALIZATION_FAILURE,
                retryable=True,
            )
        return CommitOutcomeUnknownError(
            "the transaction ended while this node lagged, and its outcome is no longer recorded", transaction_id=name
        )


def _chain(head: bytes, rest: Iterator[bytes]) -> Iterator[bytes]:
    yield head
    yield from rest
