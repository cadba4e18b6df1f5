"""Detects a node whose log entries have had other outcomes than elsewhere or before (R2, deterministic certification).

1. From feature level 3 on, each node keeps a rolling hash of outcomes. It covers the positions of aborted commands and
   the values that sequences have reserved. A commit leaves it unchanged. The reason for an abort is left out, because
   its wording can differ between versions.
2. The hash is part of snapshots, and a durable node saves it with its log. A replay that reaches another hash halts the
   node and saves nothing, so a later start can still succeed.
3. Members report their hashes to each other. A hash is *confirmed* if a quorum of ranks has it. The leader has no
   special weight.
4. A node that differs from a confirmed hash halts. It saves `DIVERGED`, so that it halts again after a restart.
5. Nodes that differ while no hash is confirmed are in *dispute*. They are not ready, but they keep replicating the log,
   so that a returning member can decide.
"""

from bisect import bisect_right
from dataclasses import dataclass, field
from math import inf
from typing import Final
from zlib import crc32

from exdbsql.cluster.core.messages import Outcomes
from exdbsql.cluster.core.phases import HALTED, IN_CLUSTER
from exdbsql.cluster.core.quorum import QuorumRule, committed_index
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import OutcomeMark, OutcomesDiffer
from exdbsql.cluster.state_machine import Reservation

KEPT_CHANGES: Final = 10_000
"""A node can compare a report that is this many aborts old. A node that lags more compares the reports that it gets."""

REPEAT_MS: Final = 2000
"""An unchanged report is sent again after this time, because messages can be lost."""

SITE_REPEAT_MS: Final = 30_000
"""The same between a site and a voter."""

DISPUTE_MS: Final = 1000
"""How long a node that differs from a peer stays ready while it waits for the reports of the others."""

DIVERGED: Final = -1
"""A saved hash that no replay reaches."""

_REJOIN: Final = "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES"
_AFTER_QUORUM: Final = f"{_REJOIN} saves this node's replicated rows to a file and fetches those of the cluster."
_AFTER_REPLAY: Final = (
    f"Restart the node with the software that it had before. If the other nodes are ready, you can run {_REJOIN} "
    "instead. ALTER CLUSTER DETACH gives access to the replayed rows."
)
_IN_DISPUTE: Final = (
    "Start the missing members. If none is missing, choose the node whose rows to give up, and run ALTER CLUSTER "
    f"DETACH and {_REJOIN} there."
)


class OutcomeHash:
    """The rolling hash at recent log positions, starting with `value` at `index`."""

    def __init__(self, index: int = 0, value: int = 0) -> None:
        self.value = value
        self._changes = [(index, value)]

    def add(self, index: int, outcome: object) -> None:
        """Include the outcome of the command at `index`. The encoding is a stored form."""
        if isinstance(outcome, Exception):
            data = b"%d aborts;" % index
        elif isinstance(outcome, Reservation):
            data = b"%d reserves %d to %d;" % (index, outcome.values.start, outcome.values.stop)
        else:
            return
        self.value = crc32(data, self.value)
        self._changes.append((index, self.value))
        if len(self._changes) > 2 * KEPT_CHANGES:
            del self._changes[:KEPT_CHANGES]

    def at(self, index: int) -> int | None:
        """The hash after an applied entry, or None if that entry is too old."""
        place = bisect_right(self._changes, (index, inf))
        return self._changes[place - 1][1] if place else None


@dataclass(slots=True)
class _Peer:
    agreed: int = 0
    """The index of its last compared report if the hashes were equal, else 0."""
    difference: tuple[int, int] | None = None
    """The index of its first differing report, and the time of that comparison in ms."""
    reports: list[Outcomes] = field(default_factory=list)
    """The oldest and the newest report that are ahead of this node."""
    sent: Outcomes | None = None
    sent_ms: int = 0


class OutcomeCheck:
    """Compares one node's hash with the saved one and with those of the connected members.

    Attributes:
        finding: why the node must not serve, or None.
    """

    def __init__(self) -> None:
        self.hash = OutcomeHash()
        self.finding: OutcomesDiffer | None = None
        self._peers: dict[int, _Peer] = {}
        self._cluster = self._report_ms = 0
        self._is_outvoted = False

    def restore(self, index: int, value: int) -> None:
        """Continue from a snapshot, which makes earlier comparisons void."""
        self.hash = OutcomeHash(index, value)
        self._peers.clear()

    def mark(self, core: Core) -> OutcomeMark | None:
        """The hash to save, or None to keep the saved one."""
        if self._is_outvoted:
            return core.applied, DIVERGED
        return None if core.phase == HALTED else (core.applied, self.hash.value)

    def check_replay(self, core: Core, saved: OutcomeMark) -> None:
        """Compare the hash of a replay with the saved one (rule 2)."""
        index, value = saved
        if index > core.applied or self.hash.at(index) in (value, None):
            return
        if value == DIVERGED:
            self._halt(core, f"log entries up to {index} had other outcomes on a quorum", _AFTER_QUORUM)
        else:
            self._halt(core, f"log entries up to {index} had other outcomes before the restart", _AFTER_REPLAY)

    def forget(self, node_id: int) -> None:
        """Discard the reports of a peer whose connection has changed."""
        self._peers.pop(node_id, None)

    def receive(self, core: Core, sender: int, report: Outcomes) -> None:
        """Keep a report for `tick`."""
        if report.cluster == core.cluster and (peer := self._members(core).get(sender)) is not None:
            peer.reports[1:] = [report]

    def tick(self, core: Core) -> None:
        """Compare the reports that this node has caught up with, and send its own (rules 3 to 5)."""
        if core.phase not in IN_CLUSTER or core.now < self._report_ms:
            return
        self._report_ms = core.now + 2 * core.config.heartbeat_ms
        peers = self._members(core)
        outvoted_at = max((self._compare(core, peer) for peer in peers.values()), default=0)
        matches = [(core.id, core.applied), *((node_id, peer.agreed) for node_id, peer in peers.items())]
        confirmed = committed_index(QuorumRule(core.id), core.configuration, matches)
        if outvoted_at > confirmed:
            self._is_outvoted = True
            self._halt(core, f"log entries up to {outvoted_at} had other outcomes on a quorum", _AFTER_QUORUM)
        else:
            self._report(core, confirmed)
            self._find(core, self._dispute(core, confirmed))

    def _members(self, core: Core) -> dict[int, _Peer]:
        known = self._peers if self._cluster == core.cluster else {}
        members, self._cluster = core.configuration.ids(), core.cluster
        self._peers = {node_id: known.get(node_id) or _Peer() for node_id in core.present if node_id in members}
        return self._peers

    def _compare(self, core: Core, peer: _Peer) -> int:
        """Return the index of a confirmed hash that differs from this node's, or 0."""
        outvoted_at = 0
        while peer.reports and peer.reports[0].applied <= core.applied:
            report = peer.reports.pop(0)
            own = self.hash.at(report.applied)
            if own == report.applied_hash:
                peer.agreed, peer.difference = report.applied, None
            elif own is not None:
                peer.agreed, peer.difference = 0, peer.difference or (report.applied, core.now)
                # A node that has started from a later checkpoint waits for a later report.
                if self.hash.at(report.confirmed) not in (report.confirmed_hash, None):
                    outvoted_at = report.confirmed
        return outvoted_at

    def _report(self, core: Core, confirmed: int) -> None:
        value = self.hash.at(confirmed)
        report = Outcomes(core.cluster, core.applied, self.hash.value, 0 if value is None else confirmed, value or 0)
        for node_id, peer in self._peers.items():
            if core.config.confined or (node_id in core.sites.confined and core.now < peer.sent_ms + REPEAT_MS):
                continue
            repeat_ms = SITE_REPEAT_MS if core.config.hub_only or node_id in core.sites.ids else REPEAT_MS
            if report != peer.sent or core.now >= peer.sent_ms + repeat_ms:
                peer.sent, peer.sent_ms = report, core.now
                core.send(node_id, report)

    def _dispute(self, core: Core, confirmed: int) -> OutcomesDiffer | None:
        for node_id, peer in self._peers.items():
            index, since_ms = peer.difference or (0, 0)
            if index > confirmed and core.now >= since_ms + DISPUTE_MS:
                reason = f"log entries up to {index} had other outcomes on node {node_id}, and no quorum agrees"
                return OutcomesDiffer(reason, _IN_DISPUTE)
        return None

    def _find(self, core: Core, finding: OutcomesDiffer | None) -> None:
        if finding is not None and finding != self.finding:
            core.events.append(finding)
        self.finding = finding

    def _halt(self, core: Core, reason: str, remedy: str) -> None:
        self._find(core, OutcomesDiffer(reason, remedy))
        core.enter(HALTED)
