"""The follower role: handles a leader's entries, heartbeats and snapshots.

If an entry contradicts a committed one, the node halts, keeps its data and reports it (committed-log preservation, R5).

A follower that forms a quorum with its leader knows that a command is committed as soon as it holds it, and reports
this in its acknowledgement. A commit at such a follower takes one round trip, as it does at the leader. The
leader forbids this with a GuardedAppend while other nodes hold read leases (R12).

This early commit is safe because commitment depends on which nodes accepted the entry in its term, not on who counts
them. While either node keeps the entry, the others hold less than half and cannot elect a leader without it. R5 lists
the conditions. A later leader may lack an entry of an older term, only the leader evaluates a quorum callback, and a
durable node has not saved the entry yet. A newer configuration on the leader shares a list with the follower's, or the
entry is already committed (I1, I2). The other conditions only simplify the logic.

`IncomingSnapshot` puts the pieces of an arriving snapshot in order, and passes them to a spool. Pieces may be lost,
repeated or late. A leader may also start again at the same index, with the rows in another order. A repeated piece
that differs from its first copy reveals that. A piece with the number -1 only asks for an answer.

The receiver decodes and stores each piece before it acknowledges it, and installs the result in one step.
"""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING
from zlib import crc32

import msgpack

from exdbsql.cluster.core.entries import COMMAND, READ_MARK, Append, AppendReply, GuardedAppend
from exdbsql.cluster.core.message_codec import configuration_from_wire
from exdbsql.cluster.core.messages import MAX_NUMBER, Heartbeat, HeartbeatReply, SnapshotChunk, SnapshotReply
from exdbsql.cluster.core.phases import FOLLOWER, NORMAL, RECOVERING
from exdbsql.cluster.core.progress import SMALL_IN_FLIGHT
from exdbsql.cluster.core.ready import Refused
from exdbsql.cluster.core.spool import Spool
from exdbsql.schema.errors import Error

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

TAKEN, REFUSED = -1, -2


class Follower:
    """Handles the messages of a leader."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.incoming: IncomingSnapshot | None = None
        self._unanswered: tuple[int, SnapshotChunk] | None = None
        self._postponed: Append | None = None
        """A message with only a commit index. The next reply to an Append or a heartbeat acknowledges it."""

    def _follow(self, sender: int, term: int) -> bool:
        """Whether the sender leads in a term that is not over; then follow it."""
        c = self.core
        if term < c.term:
            return False
        if term > c.term:
            c.adopt_term(term)
        if c.role != FOLLOWER or c.leader != sender:
            c.become_follower(sender)
        c.heard_leader_ms = c.now
        c.reset_deadline()
        if self.incoming is not None and self.incoming.leader != (sender, term):
            self.incoming = None  # this leader may have no need to send one
        return True

    # ---- entries ----

    def on_append(self, sender: int, m: Append) -> None:
        if not self._follow(sender, m.term):
            self._reply(sender, False, 0)
            return
        hint = self._disagreement(m)
        if hint is not None:
            if hint >= 0:
                self._reply(sender, False, hint)
            return
        if m.entries and (self.core.repair.refuses_entries(m.commit) or not self._take(m)):
            return
        match = m.prev_index + len(m.entries)
        self.core.commit_to(min(m.commit, match))
        if m.entries and self._is_committed_by(sender, m):
            self.core.commit_to(match)
        if m.entries or not isinstance(m, GuardedAppend):
            self._reply(sender, True, match)
        else:
            self._postponed = m

    def _is_committed_by(self, leader: int, m: Append) -> bool:
        """Whether this node and the leader are a quorum for what has just come: then it is committed, one message
        before the leader can say so.

        That is the leader's own rule (an entry of its term, held by a quorum), counted here.

        For what clients wait for alone; the cluster's own entries take effect when the leader says so. A durable node
        has not saved them yet.
        """
        c = self.core
        return (
            c.phase == NORMAL
            and not isinstance(m, GuardedAppend)
            and not c.config.durable
            and leader in c.present
            and m.entries[-1].term == m.term
            and m.prev_index <= c.commit
            and m.prev_index + len(m.entries) == c.log.last_index  # so it is counted by the list in force at that place
            and c.is_quorum_with(leader)
            and all(entry.kind in (COMMAND, READ_MARK) for entry in m.entries)
        )

    def _disagreement(self, m: Append) -> int | None:
        """None when the logs agree up to prev_index; else where to try next, or -1 when this node had to halt."""
        log, commit = self.core.log, self.core.commit
        if m.prev_index > log.last_index:
            return log.last_index
        term = log.term_at(m.prev_index)
        if term is None or (term == m.prev_term and self._same_leader(term, m.prev_leader)):
            return None
        if m.prev_index <= commit:
            self._halt(m.prev_index, term, m.prev_term)
            return -1
        place = m.prev_index
        while place > commit and log.term_at(place) == term:
            place -= 1
        return place

    def _same_leader(self, term: int, leader: int) -> bool:
        """Whether the entries of a term come from one leader here and there, as far as that is known."""
        mine = self.core.begun.get(term, 0)
        return mine == leader or not mine or not leader

    def _take(self, m: Append) -> bool:
        """Add what is new; drop what contradicts it. False when this node had to halt."""
        c = self.core
        before, index = m.prev_term, m.prev_index
        for entry in m.entries:
            index += 1
            begins, before = entry.term != before, entry.term
            if index <= c.log.base_index:
                continue
            term = None if index > c.log.last_index else c.log.term_at(index)
            if term == entry.term and (not begins or self._same_leader(term, entry.incarnation)):
                continue
            if term is not None:
                if index <= c.commit:
                    self._halt(index, term, entry.term)
                    return False
                c.truncate_from(index)
            c.append(entry)
        return True

    def _halt(self, index: int, own_term: int | None, other_term: int) -> None:
        self.core.halt(
            f"entry {index} is committed here with term {own_term}, but the leader has term {other_term}: the "
            "logs have diverged; this node has stopped and keeps its data"
        )

    def _reply(self, sender: int, success: bool, match: int) -> None:
        c = self.core
        recovering, self._postponed = c.phase == RECOVERING, None
        c.send(sender, AppendReply(c.cluster, c.term, c.incarnation, recovering, success, match, c.commit))

    def on_heartbeat(self, sender: int, m: Heartbeat) -> None:
        c = self.core
        postponed = self._postponed
        if (
            self._follow(sender, m.term)
            and postponed is not None
            and (postponed.cluster, postponed.term) == (m.cluster, m.term)
        ):
            self._reply(sender, True, postponed.prev_index)
        recovering = c.phase == RECOVERING
        c.send(sender, HeartbeatReply(c.cluster, c.term, c.incarnation, recovering, c.log.last_index))

    # ---- snapshots ----

    def on_snapshot_chunk(self, sender: int, m: SnapshotChunk) -> None:
        c = self.core
        if m.log_index > MAX_NUMBER:
            return
        if not self._follow(sender, m.term):
            self._snapshot_reply(sender, m, 0)
            return
        own_term = c.log.term_at(m.log_index)
        if m.log_index <= c.commit and own_term not in (None, m.index_term):
            self._halt(m.log_index, own_term, m.index_term)
            return
        is_repair = c.repair.takes(m.log_index)
        if not is_repair and (m.log_index <= c.commit or own_term == m.index_term):
            c.commit_to(m.log_index)
            self._snapshot_reply(sender, m, TAKEN)
            return
        if m.log_index < c.repair.needed:
            self._snapshot_reply(sender, m, REFUSED)
            return
        self._unanswered = None
        try:
            self._take_piece(sender, m)
        except (Error, ValueError) as error:
            text = f"could not install the snapshot at index {m.log_index}: {error}"
            if is_repair and self.incoming is not None:  # the state is untouched
                c.repair.postpone(text)
            else:
                c.events.append(Refused("snapshot", text))
            self.incoming = None
            self._snapshot_reply(sender, m, REFUSED)

    def _take_piece(self, sender: int, m: SnapshotChunk) -> None:
        c, incoming = self.core, self.incoming
        if incoming is None or not incoming.includes(m):
            incoming = self.incoming = IncomingSnapshot(sender, m, c.port.new_spool())
        incoming.heard_ms = c.now
        incoming.add(m)
        if not incoming.is_complete:
            self._unanswered = sender, m
            return
        self.incoming = None
        configuration = configuration_from_wire(msgpack.unpackb(incoming.configuration))
        c.restore(m.log_index, m.index_term, configuration, incoming.spool)
        self._snapshot_reply(sender, m, TAKEN)

    def tick(self) -> None:
        """Release a snapshot that its sender has abandoned, or that the applied log has overtaken."""
        c, incoming = self.core, self.incoming
        if incoming is not None and (c.now > incoming.heard_ms + c.config.resume_ms or incoming.log_index < c.applied):
            self.incoming = None

    def flush(self) -> None:
        """At the end of a turn: acknowledge what has come of a snapshot."""
        if self._unanswered is not None:
            (sender, m), self._unanswered = self._unanswered, None
            self._snapshot_reply(sender, m, 0 if self.incoming is None else self.incoming.wanted)

    def _snapshot_reply(self, sender: int, m: SnapshotChunk, wanted: int) -> None:
        c = self.core
        c.send(sender, SnapshotReply(c.cluster, c.term, c.incarnation, m.log_index, wanted))


class IncomingSnapshot:
    """The part of one snapshot that has arrived.

    Attributes:
        leader: the sender and its term.
        configuration: the first piece.
        spool: the later pieces before `wanted`.
        size: their bytes.
        heard_ms: when the last piece arrived.
    """

    def __init__(self, sender: int, first: SnapshotChunk, spool: Spool) -> None:
        self.leader = sender, first.term
        self.configuration = b""
        self.spool = spool
        self.size = self.heard_ms = 0
        self.log_index = first.log_index
        self._place = first.log_index, first.index_term
        self._total = MAX_NUMBER
        self._checksums = array("I")
        self._early: dict[int, bytes] = {}

    @property
    def wanted(self) -> int:
        """The number of the first missing piece."""
        return len(self._checksums)

    @property
    def is_complete(self) -> bool:
        """Whether all pieces have arrived."""
        return self.wanted >= self._total

    def includes(self, m: SnapshotChunk) -> bool:
        """Whether a piece from the same leader belongs to this snapshot."""
        if (m.log_index, m.index_term) != self._place:
            return False
        return not 0 <= m.number < self.wanted or self._checksums[m.number] == crc32(m.data)

    def add(self, m: SnapshotChunk) -> None:
        """Take a piece. Raises the errors of the spool."""
        if m.last:
            self._total = m.number + 1
        if self.wanted <= m.number < self.wanted + SMALL_IN_FLIGHT:
            self._early[m.number] = m.data
        while not self.is_complete and (piece := self._early.pop(self.wanted, None)) is not None:
            if self.wanted:
                self.spool.append(piece)
                self.size += len(piece)
            else:
                self.configuration = piece
            self._checksums.append(crc32(piece))
