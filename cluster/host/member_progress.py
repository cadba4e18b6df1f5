"""Tracks the version and lag of every member, on every node. Only monitoring uses the results.

A node sends PROGRESS to its peers at each tick at which its log positions have changed, so an idle cluster sends
nothing. A site appends the report on its exchanges when that has changed. Other nodes append the members that they
know to be in another cluster.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from math import inf
from time import time
from typing import Final, NamedTuple

from exdbsql.cluster.features import VERSION
from exdbsql.cluster.host.foreign_members import ForeignMembers
from exdbsql.cluster.host.site_reports import SiteReport
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.transport.frames import PROGRESS
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

RESOLUTION_S: Final = 0.5
"""A connected member's lag is reported from this age on. A shorter one cannot be told from the delay of its report."""

SITE_REPORT_S: Final = 1.0
"""The least interval between the reports to a site."""

SUCCESS_S: Final = 60.0
"""A site does not report only to advance its last success by less than this, because its link may be metered."""

MAX_HISTORY: Final = 1000


class Progress(NamedTuple):
    """A member's version, applied position and lag. Unknown values are None."""

    version: str | None = None
    applied: int | None = None
    lag_entries: int | None = None
    lag_s: float | None = None


@dataclass(slots=True)
class _Member:
    version: str | None = None
    applied: int | None = None
    commit: int = 0
    sent: tuple[int, int] | None = None
    reported: SiteReport | None = None
    foreign: dict[int, int] = field(default_factory=dict)
    foreign_sent: dict[int, int] = field(default_factory=dict)


class MemberProgress:
    """One node's view of the members. Its methods run in the node's strand.

    Attributes:
        known: the progress by node id. The dict is replaced and never modified, so any thread may read it.
        reports: likewise, the last report of each site. It outlasts the connection.
        own_reports: the reports of this node, by receiver. Any thread may replace the dict.
        foreign: the members that hold the data of another cluster.
    """

    def __init__(self, node_id: int, send: Callable[[int, Frame], bool]) -> None:
        self.known = {node_id: Progress(VERSION)}
        self.reports: dict[int, SiteReport] = {}
        self.own_reports: dict[int, SiteReport] = {}
        self.foreign = ForeignMembers()
        self._node_id = node_id
        self._send = send
        self._sites_at = 0.0
        self._members = {node_id: _Member(VERSION)}
        self._history: list[tuple[int, float]] = []
        """Increasing committed positions, each with the time at which this node learned of it."""

    def peer_up(self, node_id: int) -> None:
        """Forget a node's reports. It may have restarted with another version or without its data."""
        self._members[node_id] = _Member()

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a report."""
        if [type(value) for value in frame[1:4]] != [str, int, int]:
            raise ProtocolError("malformed progress frame")
        member = self._members.setdefault(node_id, _Member())
        member.version, member.commit, member.applied = frame[1:4]
        if frame[4:] and (report := SiteReport.from_wire(frame[4], time())):
            self.reports = self.reports | {node_id: report}
        if frame[5:]:
            member.foreign = _read_foreign(frame[5])

    def follow_foreign(self, status: ReplicaStatus, connected: Collection[int]) -> None:
        """Review the members in other clusters, and report a change to the peers. Sites take no part in that."""
        peers = {one: self._members[one] for one in connected if one in self._members}
        joined = {one for one, member in peers.items() if member.applied}
        trusted = {one: peers[one] for one in joined & status.present - status.sites - status.confined}
        reported = [finding for member in trusted.values() for finding in member.foreign.items()]
        if reported or self.foreign.has_findings:
            others = {one.node_id: one for one in status.members if one.node_id != self._node_id}
            self.foreign.review(status.cluster, others, connected, joined, reported)
        found = self.foreign.clusters
        for node_id, member in trusted.items():
            if member.foreign_sent != found:
                frame = [PROGRESS, VERSION, status.commit, status.applied, None, [*map(list, found.items())]]
                if self._send(node_id, frame):
                    member.foreign_sent = found

    def tick(
        self,
        now: float,
        commit: int,
        applied: int,
        members: Collection[int],
        connected: Collection[int],
        sites: Collection[int] = (),
    ) -> None:
        """Report this node's positions and recompute `known`."""
        own, present = self._members[self._node_id], {self._node_id, *connected}
        own.commit, own.applied = commit, applied
        self._members = {one: self._members.get(one) or _Member() for one in present.union(members)}
        head = max(member.commit for member in self._members.values())
        self._record(head, now)
        if now >= self._sites_at:
            self._sites_at, sites = now + SITE_REPORT_S, ()
        for node_id in set(connected).difference(sites):
            member = self._members[node_id]
            report = self.own_reports.get(node_id)
            news = [report.to_wire(time())] if report and report != member.reported else []
            is_due = (news and _is_urgent(report, member.reported)) or member.sent != (commit, applied)
            if is_due and self._send(node_id, [PROGRESS, VERSION, commit, applied, *news]):
                member.sent, member.reported = (commit, applied), report
        self.known = {one: self._progress(one, head, now, one in present) for one in self._members}

    def _record(self, head: int, now: float) -> None:
        history = self._history
        while history and history[-1][0] > head:  # a forced recovery has shortened the log
            history.pop()
        if not history or history[-1][0] < head:
            history.append((head, now))
        if len(history) > MAX_HISTORY:
            needed = {self._first_after(member.applied or 0) for member in self._members.values()}
            self._history = [one for at, one in enumerate(history) if at % 2 == 0 or at in needed]

    def _first_after(self, position: int) -> int:
        return bisect_right(self._history, (position, inf))

    def _progress(self, node_id: int, head: int, now: float, is_present: bool) -> Progress:
        member = self._members[node_id]
        version = member.version
        if member.applied is None:
            return Progress(version)
        if member.applied < head:
            age = now - self._history[self._first_after(member.applied)][1]
            if age >= RESOLUTION_S or not is_present:
                return Progress(version, member.applied, head - member.applied, round(age, 1))
        return Progress(version, member.applied, 0, 0.0)


def _is_urgent(report: SiteReport | None, sent: SiteReport | None) -> bool:
    if report is None or sent is None or report._replace(last_success=sent.last_success) != sent:
        return True
    return not 0 <= (report.last_success or 0) - (sent.last_success or 0) < SUCCESS_S


def _read_foreign(wire: object) -> dict[int, int]:
    if type(wire) is not list or any(type(one) is not list or [*map(type, one)] != [int, int] for one in wire):
        raise ProtocolError("malformed progress frame")
    return dict(wire)
