"""The consensus core: Raft with ranks, diskless recovery, joint membership and bootstrap. It performs no I/O.

These modules implement the rules of docs/internals/consensus.md:

- R5, committed-log preservation: follower.py
- R6, diskless recovery: (a) recovery.py, (b) and (b') elections.py, (c) leader.py, (d) watermarks.py
- R7, joint membership change: membership.py and quorum.py
- R8, single bootstrap: bootstrap.py
- R12, current reads: read_index.py and leases.py
- R19, health: health.py, gray_failures.py and long_work.py
- R20, repair: repair.py

persistence.py handles a durable node's saved state. sites.py has the rules for learners on slow links.

This module dispatches messages and holds the shared state: phase, term, vote, log, configuration, commit index and
connected nodes. Time comes from `tick` and randomness from a seed in the settings. Outgoing messages accumulate in
`out`, and notifications in `events`.

Phases of a node::

    waiting ──> founded ───────────────┐          a first start; no marker anywhere
       │                               v
       └──────> asking ──> recovering ──> normal ──> left | stopped
                  ^ a marker, no log                 halted (R5): from any phase with a log

There is no flow control across leaders.
"""

import random
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, Protocol

import msgpack

from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.bootstrap import Bootstrap
from exdbsql.cluster.core.configuration import EMPTY, Configuration, Member
from exdbsql.cluster.core.elections import Elections
from exdbsql.cluster.core.entries import CONFIG, RECOVERY, Append, AppendReply, Entry, GuardedAppend
from exdbsql.cluster.core.follower import Follower
from exdbsql.cluster.core.health import Health
from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.core.leases import Grants, Lease, Promise
from exdbsql.cluster.core.lineage import Lineage
from exdbsql.cluster.core.log import Log
from exdbsql.cluster.core.long_work import LongWork
from exdbsql.cluster.core.membership import Membership
from exdbsql.cluster.core.message_codec import configuration_from_wire, configuration_to_wire
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.core.persistence import Persistence
from exdbsql.cluster.core.phases import (
    ASKING,
    ENDED,
    FOLLOWER,
    FOUNDED,
    HALTED,
    IN_CLUSTER,
    LEADER,
    LEFT,
    NOBODY,
    NORMAL,
    RECOVERING,
    STOPPED,
    VOTING,
    WAITING,
)
from exdbsql.cluster.core.quorum import QuorumRule
from exdbsql.cluster.core.read_index import Reads, ReadService
from exdbsql.cluster.core.ready import (
    Diverged,
    Event,
    LeaderChanged,
    Left,
    Marker,
    MembersChanged,
    PhaseChanged,
    PresenceChanged,
    QuorumChanged,
    SnapshotData,
)
from exdbsql.cluster.core.recovery import Recovery
from exdbsql.cluster.core.repair import Repair
from exdbsql.cluster.core.round_trips import RoundTrips
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.core.sites import Sites
from exdbsql.cluster.core.spool import Spool
from exdbsql.cluster.core.watermarks import RollbackDetector
from exdbsql.schema.errors import ClusterStoppedError

LATEST: Final = 8
"""Entries that are never compacted away, however large: a follower that is just behind them would need a snapshot."""

_FRESH: Final = frozenset({msg.PreVote, msg.VoteRequest, msg.ConfirmRequest, Append, GuardedAppend, msg.Heartbeat})
"""What a node that has agreed to found takes part in."""

_WHILE_ASKING: Final = frozenset({msg.Answer, msg.KnownQuorum, msg.Watermarks, msg.JoinRefused})


class SnapshotPort(Protocol):
    """Where the core gets and puts the replicated state; the replica implements it."""

    def pieces(self, *, site: int | None = None) -> Iterator[bytes]:
        """The state at the applied index, or a confined site's part of it. Later applies do not disturb the pieces."""

    def new_spool(self) -> Spool:
        """A spool that collects the argument of `install`."""

    def install(self, pieces: Iterable[bytes], log_index: int) -> None:
        """Replace the state; atomic. May raise any Error."""


class Core:
    """The shared consensus state, and the dispatch of messages to the roles."""

    def __init__(self, config: ReplicaConfig, port: SnapshotPort) -> None:
        self.config = config
        self.port = port
        self.id = config.node_id
        self.incarnation = config.incarnation
        self.me = Member(config.node_id, config.addr, config.rank)
        self.rule = QuorumRule(config.node_id, config.quorum_callback)
        self.random = random.Random(config.seed)
        self.now = 0
        self.clock_ms = -1
        """The host's time at the last tick. Unlike `now`, it includes stalls."""
        self.deadline = 0
        self._last_tick: int | None = None

        self.phase = WAITING
        self.cluster = 0
        self.lineage: Lineage = ()
        self.term = 0
        self.voted_for = NOBODY
        self.voted_incarnation = 0
        self.voted_recovering = False
        self.role = FOLLOWER
        self.leader: int | None = None
        self.heard_leader_ms = -1
        self.log = Log()
        self.begun: dict[int, int] = {}
        """Term -> incarnation of the leader whose entry begins it in this log. Where an application's quorum rule has let
        two lead in one term, index and term do not tell their entries apart, and this does (R5)."""
        self.commit = 0
        self.applied = 0
        self.stable = 0
        self.configurations: list[Configuration] = [EMPTY]
        self.adopted = EMPTY
        self.configuration = EMPTY
        self.special: list[int] = []
        self.known: dict[int, Member] = {m.node_id: m for m in config.members}
        self.begin_elsewhere: set[int] = set()
        """Nodes whose state machine does not begin where this one's did (the host knows): the log from its first entry on is not for them."""
        self.known[self.id] = self.me
        self.present: dict[int, int] = {}
        self.leaderless_since = 0
        self._missed_a_leader = False

        self.out: list[tuple[int, Message]] = []
        self.events: list[Event] = []
        self.marker: Marker | None = None
        self.remove_marker = False
        self.last_marker = config.marker
        """What this node's marker says, or said last."""
        self._own_mark = 0
        """Index of the last mark in the log that a life of this node began."""
        self._announced: dict[int, Member] = {}
        self._had_quorum = False
        self._pairs: tuple[Configuration, dict[int, bool]] = (EMPTY, {})
        self._told_members: tuple[Member, ...] = ()
        self.holds_what_it_promised = False
        """Whether this node is normal, or ended as a normal one; one that recovers has forgotten something."""
        self.hard_changed = False
        """Term or vote are not saved as they are; below: from which entry on, and which snapshot."""
        self.unsaved_from: int | None = None
        self.unsaved_snapshot: SnapshotData | None = None

        self.round_trips = RoundTrips(self)
        self.sites = Sites(self)
        self.health = Health(self)
        self.long_work = LongWork(self)
        self.elections = Elections(self)
        self.leading = Leader(self)
        self.following = Follower(self)
        self.recovery = Recovery(self)
        self.repair = Repair(self)
        self.bootstrap = Bootstrap(self)
        self.membership = Membership(self)
        self.persistence = Persistence(self)
        self.rollback = RollbackDetector(self)
        self.reads = Reads(self)
        self.read_service = ReadService(self)
        self.lease = Lease(self)
        self.grants = Grants(self)
        self.promise = Promise(self)
        self._handlers = self._handlers_by_kind()
        self._begin()

    def _handlers_by_kind(self) -> dict[type[Any], Callable[[int, Any], None]]:
        return {
            msg.Hello: self.bootstrap.on_hello,
            msg.Found: self.bootstrap.on_found,
            msg.FoundReply: self.bootstrap.on_found_reply,
            msg.Ask: self.recovery.on_ask,
            msg.Answer: self.recovery.on_answer,
            msg.KnownQuorum: self.recovery.on_known_quorum,
            msg.Watermarks: self.rollback.on_watermarks,
            msg.PreVote: self.elections.on_pre_vote,
            msg.PreVoteReply: self.elections.on_pre_vote_reply,
            msg.VoteRequest: self.elections.on_vote_request,
            msg.Vote: self.elections.on_vote,
            msg.ConfirmRequest: self.elections.on_confirm_request,
            msg.Confirmation: self.elections.on_confirmation,
            msg.TimeoutNow: self.elections.on_timeout_now,
            Append: self.following.on_append,
            GuardedAppend: self.following.on_append,
            msg.Heartbeat: self.following.on_heartbeat,
            msg.SnapshotChunk: self.following.on_snapshot_chunk,
            AppendReply: self.leading.on_append_reply,
            msg.HeartbeatReply: self.leading.on_heartbeat_reply,
            msg.SnapshotReply: self.leading.on_snapshot_reply,
            msg.SnapshotRequest: self.repair.on_request,
            msg.Join: self.membership.on_join,
            msg.JoinRefused: self.membership.on_join_refused,
            msg.Leave: self.membership.on_leave,
            msg.ReadRequest: self.read_service.on_request,
            msg.ReadReply: self.reads.on_reply,
            msg.LeaderCheck: self.read_service.on_check,
            msg.LongLeaderCheck: self.read_service.on_check,
            msg.LeaderCheckReply: self.read_service.on_check_reply,
            msg.HealthReport: self.health.on_report,
        }

    def _begin(self) -> None:
        """Where a start leads: a durable node goes on, one with a marker asks, the others wait (R8)."""
        marker, saved = self.config.marker, self.config.saved
        if marker is not None:
            self.cluster, self.lineage = marker.cluster, marker.lineage
            self.adopted = marker.configuration
        if saved is not None and self.persistence.load():
            self.enter(ASKING if saved.has_lost_saves or self.rollback.is_log_outdated() else NORMAL)
        elif marker is not None and marker.founding:
            self.bootstrap.resume(marker)
        elif marker is not None:
            self.recovery.start()
        else:
            self.refresh()
        if self.cluster:
            self.promise.restart()

    # ---- what happens ----

    def tick(self, now_ms: int) -> None:
        """Advance the clock by at most a third of the election timeout, so that a stalled host causes no election."""
        if self._last_tick is not None:
            self.now += max(0, min(now_ms - self._last_tick, self.config.election_ms // 3))
        self._last_tick = self.clock_ms = self.health.progressed_ms = now_ms
        if self.phase in ENDED:
            return
        self.round_trips.tick()
        self.bootstrap.tick()
        self.recovery.tick()
        self.following.tick()
        self.repair.tick()
        self.membership.tick()
        self.promise.tick()
        self.lease.tick()
        self.reads.tick()
        if self._is_leaderless() and not self._missed_a_leader:
            self._missed_a_leader = True  # from now on others count by what they say of themselves
            self.refresh_presence()
        if self.role == LEADER:
            self.leading.tick()
        elif self.phase in IN_CLUSTER and self.now >= self.deadline + self.elections.extra_timeout_ms():
            self.elections.time_out()
        self.health.tick()

    def step(self, sender: int, message: Message) -> None:
        """Handle a message from a verified sender."""
        if self.phase in ENDED or sender == self.id:
            return
        if self.phase == NORMAL and isinstance(message, (Append, AppendReply)):  # nearly all: the same, in short
            if message.cluster == self.cluster != 0 and message.term <= msg.MAX_NUMBER:
                self._handlers[type(message)](sender, message)
            return
        kind = type(message)
        handler = self._handlers.get(kind)
        if handler is None:
            return
        if kind is not msg.Hello and kind is not msg.Found and kind is not msg.FoundReply:
            if message.cluster != self.cluster or self.cluster == 0 or getattr(message, "term", 0) > msg.MAX_NUMBER:
                return
            if self.phase in (WAITING, FOUNDED) and kind not in _FRESH:
                return
            if self.phase == ASKING and kind not in _WHILE_ASKING:
                return  # R6 (a): no vote, no acknowledgement, no answer
        handler(sender, message)

    def connected(self, node_id: int, incarnation: int, is_site: bool = False) -> None:
        """The transport reaches this node now."""
        if node_id == self.id:
            return
        self.present[node_id] = incarnation
        self.sites.note(node_id, is_site)
        self.health.on_connection_change(node_id, is_connected=True)
        self.rollback.on_connection_change(node_id)
        self.bootstrap.greet(node_id)
        self.recovery.ask(node_id)
        self.leading.on_connected(node_id, incarnation)
        self.refresh_presence()

    def disconnected(self, node_id: int) -> None:
        """Handle a lost connection.

        A leader without a quorum steps down; a follower that lost its leader campaigns soon.
        """
        self.present.pop(node_id, None)
        self.sites.note(node_id, False)
        self.health.on_connection_change(node_id, is_connected=False)
        self.rollback.on_connection_change(node_id)
        self.bootstrap.forget(node_id)
        if self.role == LEADER:
            self.leading.on_disconnected(node_id)
        elif node_id == self.leader:
            self.lose_leader()
        self.refresh_presence()

    def lose_leader(self) -> None:
        """Campaign soon, because the leader is known to have failed."""
        self.set_leader(None)
        self.heard_leader_ms = -1
        soon = self.now + self.random.randrange(self.config.heartbeat_ms, self.config.election_ms)
        self.deadline = min(self.deadline, soon)

    def flush(self) -> None:
        """Advance the commit index and send the appends accumulated in this turn."""
        if self.reads.is_busy:
            self.reads.flush()
        if self.role == LEADER:
            self.leading.flush()
        else:
            self.following.flush()

    def read_index(self) -> int:
        """An index that covers all that any node has applied, if this node holds a lease or is a confirmed leader."""
        if self.role == LEADER:
            return max(self.commit, self.leading.exposed)
        if self.config.durable and self.holds_what_it_promised:  # commits wait for a lease holder's save
            return min(self.log.last_index, max(self.commit, self.persistence.highest_saved))
        return self.log.last_index

    def own_list(self) -> set[int]:
        """Ids of the list that this node was started with, itself included."""
        return {m.node_id for m in self.config.members if m.addr or m.node_id == self.id} | {self.id}

    def learn_peer(self, member: Member) -> None:
        """Record a node to connect to."""
        if self.known.get(member.node_id) != member:
            self.known[member.node_id] = member
            self.events.append(MembersChanged(self.configuration.members))

    @property
    def has_marker(self) -> bool:
        """Whether this node has, or had, a marker of a cluster (R8)."""
        return self.last_marker is not None

    # ---- sending ----

    def send(self, to: int, message: Message) -> None:
        self.out.append((to, message))

    def broadcast(self, message: Message) -> None:
        """Send a message to all connected nodes."""
        for node_id in self.present:
            self.out.append((node_id, message))

    # ---- phase, term, role ----

    def enter(self, phase: str) -> None:
        """Go to another phase."""
        if phase == self.phase:
            return
        self.phase = phase
        if phase not in ENDED:
            self.holds_what_it_promised = phase == NORMAL
        self.events.append(PhaseChanged(phase))
        if phase in ENDED:
            self.become_follower(None)
        self.reset_deadline()
        self.refresh()

    def start_over(self) -> None:
        """Forget everything, as in a crash: only for a node without a disk, and without an entry."""
        assert not self.log.last_index and not self.config.durable
        self.become_follower(None)
        self.term, self.voted_for, self.voted_incarnation = 0, NOBODY, 0
        self.adopted, self.configurations = EMPTY, [EMPTY]
        self.recovery.start()

    def halt(self, text: str) -> None:
        """R5: stop, keep the data, and say so."""
        self.events.append(Diverged(text))
        self.enter(HALTED)

    def adopt_term(self, term: int) -> None:
        """A higher term was seen: follow in it, with a vote to give."""
        if term > self.term:
            self.term = term
            self.voted_for = NOBODY
            self.voted_incarnation = 0
            self.hard_changed = True
            self.become_follower(None)
            if self.phase == FOUNDED:
                self.enter(NORMAL)

    def vote_for(self, candidate: int, incarnation: int) -> None:
        self.voted_for, self.voted_incarnation = candidate, incarnation
        self.voted_recovering = self.phase == RECOVERING
        self.hard_changed = True
        self.elections.rounds += 1

    def become_follower(self, leader: int | None) -> None:
        if self.role == LEADER:
            self.leading.stop()
        self.role = FOLLOWER
        self.set_leader(leader)

    def set_leader(self, leader: int | None) -> None:
        if leader != self.leader:
            self.lease.drop()
            self.leader = leader
            self.reads.start_over()
            self.read_service.start_over()
            self.grants.start_over()
            self.health.on_leader_change()
            self.leaderless_since = self.now
            self._missed_a_leader = False
            if leader is not None:
                self.elections.rounds = 0
            self.bootstrap.told.clear()  # A peer recovers under a leader without saying so. A leaderless node asks again.
            self.events.append(LeaderChanged(leader, self.term))
            self.refresh_presence()

    def reset_deadline(self) -> None:
        self.deadline = self.now + self.config.election_ms + self._below(self.config.election_ms)
        if self.id in self.sites.ids:
            self.deadline = self.now + self.sites.leader_timeout_ms()

    def _below(self, bound: int) -> int:
        """What ``random.randrange(bound)`` gives, without its detours: each message of a leader asks for one."""
        bits = bound.bit_length()
        number = self.random.getrandbits(bits)
        while number >= bound:
            number = self.random.getrandbits(bits)
        return number

    def fork(self) -> str:
        """Force recovery: continue as a single-node cluster with a new id (R8)."""
        if self.phase in (LEFT, STOPPED):
            raise ClusterStoppedError(f"this node is {self.phase}: start it again first")
        alone = self.me._replace(rank=max(1, self.me.rank))
        if self.phase not in IN_CLUSTER and self.phase != HALTED and not self.rollback.is_asking:
            self.bootstrap.found_alone(alone)
            return "This node held no state and starts a new, empty cluster; all replicated rows are lost."
        old, held = self.cluster, self.log.last_index
        self.become_follower(None)
        self.cluster, self.lineage = self.bootstrap.new_id(), ()
        self.enter(NORMAL)
        self.adopt_term(self.term + 1)
        self.vote_for(self.id, self.incarnation)
        data = msgpack.packb(configuration_to_wire(Configuration(0, (alone,))))
        self.append(Entry(self.term, CONFIG, self.id, self.incarnation, 0, 0, data))
        self.elections.lead()
        return (
            f"Cluster {old:016x} continues as {self.cluster:016x} with this node alone, from entry {held}: "
            "commits that did not reach this node are lost, and unconfirmed commits may now take effect."
        )

    # ---- log and configuration ----

    def append(self, entry: Entry) -> None:
        """Add an entry; a configuration is in force from here on (R7)."""
        if entry.term != self.log.last_term:
            self.begun[entry.term] = entry.incarnation
        self.log.append(entry)
        if entry.kind == CONFIG:
            index = self.log.last_index
            decoded = configuration_from_wire(msgpack.unpackb(entry.data))
            self.configurations.append(decoded._replace(log_index=index, term=entry.term))
            self.special.append(index)
            self.refresh()
        elif entry.kind == RECOVERY:
            self.special.append(self.log.last_index)
            if entry.node_id == self.id:
                self._own_mark = self.log.last_index
        if self.unsaved_from is None:
            self.unsaved_from = self.log.last_index

    def truncate_from(self, index: int) -> None:
        """Drop uncommitted entries that another leader's history does not have."""
        assert index > self.commit, "R5: a committed entry is never truncated"
        self.log.truncate_from(index)
        self.begun = {t: leader for t, leader in self.begun.items() if t <= self.log.last_term}
        self.unsaved_from = index if self.unsaved_from is None else min(self.unsaved_from, index)
        self.stable = min(self.stable, index - 1)
        while self.special and self.special[-1] >= index:
            self.special.pop()
        if self._own_mark >= index:
            self._own_mark = 0
        if self.configurations[-1].log_index >= index:
            while self.configurations[-1].log_index >= index:
                self.configurations.pop()
            self.refresh()

    def commit_to(self, index: int) -> None:
        """Everything up to `index` is committed; the cluster's own entries take effect."""
        if index <= self.commit:
            return
        self.commit = index
        while self.special and self.special[0] <= index:
            place = self.special.pop(0)
            entry = self.log.entry(place)
            if entry.kind == RECOVERY:
                self.recovery.on_mark(entry)
            else:
                self._committed_configuration(place)

    def _committed_configuration(self, index: int) -> None:
        place = next(i for i, c in enumerate(self.configurations) if c.log_index == index)
        # Only a change that takes this node off ends it, and only the last one of this incarnation: a log that is replayed, or
        # that is older than this node's return, may tell of an earlier one.
        self.membership.on_committed(self.configurations[place])
        if place and self.id in self.configurations[place - 1].ids() and index > self._own_mark:
            self._end_if_off(self.configurations[place])

    def _end_if_off(self, configuration: Configuration) -> None:
        """A committed list is without this node, which was a member: it has left. (Not while it recovers: then this
        may be history of an earlier membership.)"""
        if not configuration.is_joint and self.phase == NORMAL and self.id not in configuration.ids():
            self.leading.flush_farewell()
            self.end_membership()

    def end_membership(self) -> None:
        """This node is off the list for good, in this incarnation."""
        self.remove_marker = True
        self.events.append(Left())
        self.enter(LEFT)

    def restore(self, index: int, term: int, configuration: Configuration, pieces: Spool) -> None:
        """Install a snapshot. May raise what the state machine raises; then nothing changed."""
        self.port.install(pieces, index)
        self.repair.installed(index)
        if self.config.durable:
            self.unsaved_snapshot = SnapshotData(index, term, configuration, pieces)
        if self.log.term_at(index) == term:
            self.skip_to(index)
        else:
            self.replace_log(index, term, configuration)

    def skip_to(self, index: int) -> None:
        """Continue after a snapshot that the log covers. The later entries stay, because they were acknowledged (R5)."""
        self.commit_to(index)
        self.applied = self.stable = index  # nothing is applied to the new state before it is saved
        self.unsaved_from = index + 1
        self.compact_to(index)

    def replace_log(self, index: int, term: int, configuration: Configuration) -> None:
        """Continue after a snapshot whose last entry the log lacks."""
        was_member = self.id in self.configurations[-1].ids()
        self.log.reset(index, term)
        self.begun.clear()
        self.commit = self.applied = self.stable = index
        self.configurations = [configuration]
        self.special.clear()
        self.unsaved_from = None
        self.refresh()
        self.membership.on_committed(configuration)
        if was_member:
            self._end_if_off(configuration)

    @property
    def is_log_within_bounds(self) -> bool:
        """Whether it has no more entries and bytes than the settings say."""
        log, config = self.log, self.config
        return log.last_index - log.base_index <= config.compact_entries and log.size <= config.compact_bytes

    def compact(self) -> None:
        """Compact the log to its bounds. A leader moves the entries that followers need to its backlog."""
        log, config = self.log, self.config
        if self.is_log_within_bounds:
            return
        if self.membership.leaving:
            return  # the state machine stands still: the log is all that this node could give a successor
        entries = config.compact_entries // 2
        drop_to = min(self.applied, log.last_index - min(entries, LATEST))
        target = log.first_within(entries, config.compact_bytes // 2, drop_to) - 1
        if (needed := self.leading.needed_from()) <= target:  # copying takes time, so the steps are smaller
            least = log.first_within(config.compact_entries * 7 // 8, config.compact_bytes * 7 // 8, drop_to) - 1
            target = max(needed - 1, least)
        if target <= log.base_index:
            return
        self.leading.keep_backlog(target)
        self.compact_to(target)

    def compact_to(self, target: int) -> None:
        """Discard the applied entries up to `target`."""
        log = self.log
        log.compact_to(target)
        self.begun = {t: leader for t, leader in self.begun.items() if t >= log.base_term}
        while len(self.configurations) > 1 and self.configurations[1].log_index <= target:
            self.configurations.pop(0)

    def snapshot_place(self) -> tuple[int, int, Configuration]:
        """Index, term and configuration of a snapshot that is made now."""
        term = self.log.term_at(self.applied)
        assert term is not None
        return self.applied, term, [c for c in self.configurations if c.log_index <= self.applied][-1]

    # ---- what the host is told ----

    def refresh(self) -> None:
        """The configuration in force may have changed: tell it, and keep the marker up to date."""
        newest = self.configurations[-1]
        if self.phase in (ASKING, RECOVERING) and self.adopted.place > newest.place or not newest.members:
            newest = self.adopted
        if newest is not self.configuration:
            self.lease.drop()
            self.configuration = newest
            self.sites.refresh()
            self.known.update({m.node_id: m for m in newest.members if m.addr or m.node_id not in self.known})
            self.known[self.id] = self.me
            if newest.members != self._told_members:
                self._told_members = newest.members
                self.events.append(MembersChanged(newest.members))
        self._keep_marker(newest)
        if self.role == LEADER:
            self.leading.sync_members()
        self.refresh_presence()

    def _keep_marker(self, newest: Configuration) -> None:
        """Write down the list in force, before anything is done under it."""
        if not self.cluster or self.phase in (WAITING, ASKING, LEFT):
            return
        place, last = newest.log_index, self.last_marker
        founding = self.phase == FOUNDED
        marker = Marker(self.cluster, newest.members, place, newest.term, newest.outgoing, self.lineage, founding)
        same = last is not None and last.cluster == self.cluster
        if last is not None and same and (self.id not in newest.ids() or self._is_replaying(last, newest)):
            # An older list, or one without this node, replaces nothing; but from here on it takes part.
            marker = last._replace(founding=founding)
        elif self.id not in newest.ids() or self._is_replaying(self.config.left_marker, newest):
            return
        marker = marker._replace(watermarks=self.rollback.watermarks(), backs_long_leases=self.promise.may_be_long)
        if marker != last:
            self.marker = self.last_marker = marker

    def _is_replaying(self, last: Marker | None, newest: Configuration) -> bool:
        """Whether this node has acknowledged a newer list in an earlier incarnation, and is not back there yet."""
        if last is None or last.cluster != self.cluster:
            return False
        return self.phase == RECOVERING and newest.place < last.configuration.place

    def refresh_presence(self) -> None:
        """Tell which members came and went, and whether there is a quorum."""
        ids = self.configuration.ids()
        now = {i: m for i in self.present if i in ids and (m := self.configuration.member(i)) is not None}
        for node_id in [i for i in self._announced if i not in now]:
            self.events.append(PresenceChanged(self._announced.pop(node_id), False))
        for node_id, member in now.items():
            if node_id not in self._announced:
                self.events.append(PresenceChanged(member, True))
            self._announced[node_id] = member
        has = self.has_quorum()
        if has != self._had_quorum:
            self._had_quorum = has
            self.events.append(QuorumChanged(has))

    @property
    def is_changing(self) -> bool:
        """Whether a change of members is under way: the newest list is joint, or not known to be committed."""
        return self.configuration.is_joint or self.configuration.log_index > self.commit

    def has_quorum(self) -> bool:
        """In a cluster, and connected (itself included) to nodes that are a quorum, and could elect a leader if there
        is none for some time.
        """
        if self.phase not in IN_CLUSTER:
            return False
        if self.leader is not None and any(map(self.is_quorum_with, self.present or [self.id])):
            return True  # by ranks, a superset of a quorum is a quorum
        if not self.rule.is_quorum(self.configuration, self.counting()):
            return False
        return not self._is_leaderless() or self.rule.is_half(self.configuration, self.remembering())

    def is_quorum_with(self, node_id: int) -> bool:
        """Whether this node and that one are a quorum by their ranks alone: a callback is not asked for this."""
        if self._pairs[0] is not self.configuration:
            self._pairs = (self.configuration, {})
        known = self._pairs[1]
        answer = known.get(node_id)
        if answer is None:
            by_rank = self.rule.callback is None
            answer = known[node_id] = by_rank and self.rule.is_quorum(self.configuration, {self.id, node_id})
        return answer

    def counting(self) -> set[int]:
        """The present nodes that count towards a quorum, including this one.

        Without a recent leader, nodes that lost their state are excluded until enough others have reported their terms
        (R6 a).
        """
        if not self._is_leaderless():
            return {self.id, *self.present}
        told = self.bootstrap.told
        return {self.id, *(i for i in self.present if i not in told or told[i] in VOTING)}

    def remembering(self) -> set[int]:
        """The given nodes that are not recovering. An election needs half of the total rank from these (R6 b)."""
        phases = self.bootstrap.told | {self.id: self.phase}
        return {i for i in self.counting() if phases.get(i) != RECOVERING}

    def _is_leaderless(self) -> bool:
        """Long enough for an election, and for the others to say what they are."""
        return self.leader is None and self.now >= self.leaderless_since + 2 * self.config.election_ms
