"""Decides what passes between a trusted node and a confined site (R21). It performs no I/O.

The gate names what is allowed, and drops everything else. A new kind of message therefore does not pass until it has a
rule here. Dropping is safe, because the protocol tolerates lost messages.

Each node limits each site, here and in the transport and the leader:

- Traffic: `BYTES_PER_S` after `BURST_BYTES`. A received frame adds 16 KiB, and a connection 2 MiB. Beyond the limit, the
  node reads more slowly and refuses new connections.
- A received frame: 16 MiB in an exchange, 4 MiB in the handshake, otherwise 256 KiB; about 200,000 lists or 2 million
  values. Data that the site has not read: 64 MiB on a connection. Beyond these, the connections close.
- Snapshots, FENCE and RECOVERY entries: 16 together, then one in 10 s. The first snapshot in place of an entry is free.
- A snapshot starts again after 5 minutes, plus 1 s for each 4 kB acknowledged. A full backlog drops these sites first.
- The data that it keeps of interrupted transfers: see cluster/transport/resumption.py.
- Recorded verdicts: its last 64 on its own exchanges, and 64 on those of others.

After a failed TLS connection, a site waits a random time, which grows up to 32 times `connectInterval`.
"""

from collections import defaultdict
from dataclasses import replace
from typing import Any, Final

import msgpack

from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.budget import Budget
from exdbsql.cluster.core.configuration import EMPTY, Member
from exdbsql.cluster.core.entries import (
    COMMAND,
    FENCE,
    READ_MARK,
    VERDICT,
    Append,
    AppendReply,
    Entry,
    Proposal,
    Propose,
)
from exdbsql.cluster.core.messages import MAX_NUMBER, Message
from exdbsql.cluster.core.node_ids import MAX_ADDRESS
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.replica.agreements import is_sound
from exdbsql.cluster.replica.lock_epochs import split_epoch
from exdbsql.cluster.transport import frames

BYTES_PER_S: Final = 32 << 20
"""The traffic of one site in both directions. The transport stops reading while the site is in debt."""

BURST_BYTES: Final = 2 * BYTES_PER_S
ENTRY_COST: Final = 256 << 10
ENTRY_BYTE_COST: Final = 256
"""A proposal counts as far more traffic than it is, because all nodes store and apply it."""

ABORT_BURST: Final = 16
ABORT_MS: Final = 10_000
"""The rate at which a site aborts the operations of others. It takes 8 minutes to displace one of those verdicts."""

MAX_UNSETTLED: Final = 1024
MAX_PROPOSAL_BYTES: Final = 64 << 10
MAX_NAME: Final = 64

FRAMES_TO_SITES: Final = frozenset({frames.PROGRESS, frames.ASK_APPLIED, frames.APPLIED})
"""What a site gets apart from consensus messages and exchanges."""

_MESSAGES_TO_SITES: Final = (
    *(Append, msg.Heartbeat, msg.SnapshotChunk, msg.ReadReply),
    *(msg.Hello, msg.Answer, msg.JoinRefused, msg.Outcomes, msg.HealthReport),
)


class Gate:
    """The gate of one node.

    Attributes:
        traffic: the budget of each site in bytes. It outlasts the site's connections.
    """

    def __init__(self, core: Core) -> None:
        self.traffic: defaultdict[int, Budget] = defaultdict(lambda: Budget(BURST_BYTES, BYTES_PER_S / 1000))
        self._aborts: defaultdict[int, Budget] = defaultdict(lambda: Budget(ABORT_BURST - 1, 1 / ABORT_MS))
        self._core = core

    def admit_frame(self, site: int, frame: list[Any]) -> list[Any] | None:
        """The frame as this node may handle it, or None."""
        c = self._core
        match frame if site in c.present else None:
            case [frames.CONSENSUS | frames.EXCHANGE | frames.APPLIED, *_]:
                return frame
            case [frames.ASK_APPLIED, _, int(position)] if position <= c.applied:  # otherwise the site asks again
                return frame
            case [frames.PROGRESS, str(version), _, int(applied), *report] if (
                _is_text(version, MAX_NAME) and applied >= 0
            ):
                return [frames.PROGRESS, version, 0, min(applied, MAX_NUMBER), *report[:1]]
        return None

    def admit(self, site: int, m: Message) -> Message | None:
        """The consensus message as the replica may handle it, or None."""
        c = self._core
        incarnation = c.present.get(site, 0)
        if incarnation <= 0 or getattr(m, "incarnation", 0) != incarnation or c.phase not in IN_CLUSTER:
            return None
        if isinstance(m, msg.Hello):
            return m._replace(member=Member(site, "", 0), members=(), configuration=EMPTY, lineage=())
        if m.cluster != c.cluster or getattr(m, "term", c.term) != c.term:
            return None
        return m if isinstance(m, msg.Ask) else self._for_leader(site, m) if c.role == LEADER else None

    def _for_leader(self, site: int, m: Message) -> Message | None:
        last = self._core.log.last_index
        match m:
            case AppendReply() if 0 <= m.match <= last and 0 <= m.commit <= last:
                return m
            case msg.HeartbeatReply() if m.last_index >= 0:
                return m
            case msg.SnapshotReply() | msg.SnapshotRequest():
                return m
            case msg.ReadRequest():
                return m._replace(lease_from_ms=-1)
            case msg.Join() if self._may_join(site, m.member):
                return m
            case Propose():
                checked = (self._proposal(site, one) for one in m.proposals[:MAX_UNSETTLED])
                return Propose(m.cluster, m.incarnation, tuple(filter(None, checked)))
        return None

    def _may_join(self, site: int, member: Member) -> bool:
        """A site can only ask to become a learner. Each change sends the member list to all sites."""
        c = self._core
        if (member.node_id, member.rank) != (site, 0) or not _is_text(member.addr, MAX_ADDRESS):
            return False
        return site not in c.configuration.ids()

    def _proposal(self, site: int, p: Proposal) -> Proposal | None:
        c, budget = self._core, self.traffic[site]
        if budget.left < -BURST_BYTES or len(p.data) > MAX_PROPOSAL_BYTES:
            return None
        budget.left -= ENTRY_COST + ENTRY_BYTE_COST * len(p.data)
        if p.kind == FENCE:
            return Proposal(FENCE, 0, 0, p.data) if c.sites.may_start(site) else None
        if not 0 <= p.low < p.number <= min(p.low + MAX_UNSETTLED, MAX_NUMBER):
            return None
        data = None
        if p.kind == COMMAND:
            data = c.config.confinement.admit(c.cluster, p.data)
        elif p.kind == READ_MARK:
            data = b""
        elif p.kind == VERDICT and is_sound(VERDICT, p.data):
            name, commits, *_ = msgpack.unpackb(p.data)  # Only those who take part know the name of an operation.
            if _is_text(name, MAX_NAME) and (
                name.startswith(f"{site}-") or (not commits and self._aborts[site].take(c.now))
            ):
                data = msgpack.packb([name, commits, True])
        return None if data is None else replace(p, data=data)

    def outgoing(self, messages: list[tuple[int, Message]]) -> list[tuple[int, Message]]:
        """The messages of a turn, without what the confined sites among their receivers must not get."""
        confined, confinement = self._core.sites.confined, self._core.config.confinement
        passed: list[tuple[int, Message]] = []
        redacted: dict[tuple[int, int, frozenset[int]], tuple[Entry, ...]] = {}  # Many sites get the same batch.
        for to, m in messages:
            if to in confined and isinstance(m, Append) and m.entries:
                # The leader has made this choice too, but the turn may have applied further entries since.
                count, view = self._core.sites.count_visible(to, m.prev_index + 1, m.entries), confinement.view_of(to)
                if (entries := redacted.get((m.prev_index, count, view))) is None:
                    numbered = enumerate(m.entries[:count], m.prev_index + 1)
                    entries = redacted[m.prev_index, count, view] = tuple(
                        self._redacted(view, *one) for one in numbered
                    )
                passed.append((to, replace(m, entries=entries)))
            elif to not in confined or isinstance(m, _MESSAGES_TO_SITES):
                passed.append((to, m))
        return passed

    def _redacted(self, view: frozenset[int], index: int, entry: Entry) -> Entry:
        if entry.kind != COMMAND:
            return entry
        _, command = split_epoch(entry.data)
        shown = self._core.config.confinement.redact(view, index, command)
        return entry if shown is command else replace(entry, data=entry.data.removesuffix(command) + shown)


def _is_text(text: str, longest: int) -> bool:
    return len(text) <= longest and text.isprintable()
