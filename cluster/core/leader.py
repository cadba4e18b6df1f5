"""The leader role: log replication, the commit rule and leadership transfer.

`flush` builds Appends once per turn of the host, so all proposals of a turn share one message per follower. Those of
several turns can share one too (batching.py).

The commit rule is Raft's: an entry of the leader's term that a quorum holds is committed, with all earlier entries.
Acknowledgements of recovering nodes count (R6 b). For a recovering node, the leader appends a RECOVERY entry that names
its incarnation. Recovery ends when that entry is committed on the node, since it was appended after the node restarted.
The holders of read leases must have an entry too (R12, leases.py), and are sent entries and the commit index at once.

With the `lazy` setting, entries go immediately only to the followers needed for a quorum, chosen by which answered
first last time. The others receive them later, in larger batches (:data:`LAG`). If the chosen followers do not answer,
the next `tell` or tick sends to all followers, and the choice changes.

The commit index is sent with the next entries. It is sent immediately if it covers an internal entry or a proposal of
that follower, because a caller is waiting. Otherwise, with `lazy`, it waits at most until the next `tell` or tick.

Snapshots are produced by the thread that handles commits, so under load only a little is produced per tick. This
throttling ends when the entries after the snapshot overflow into the backlog, or the follower would never catch up. A
snapshot continues after a lost connection, because a large one might otherwise never end.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Final

import msgpack

from exdbsql.cluster.core.backlog import Backlog
from exdbsql.cluster.core.batching import Batching
from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.entries import (
    COMMAND,
    CONFIG,
    NOOP,
    READ_MARK,
    RECOVERY,
    Append,
    AppendReply,
    Entry,
    GuardedAppend,
)
from exdbsql.cluster.core.follower import REFUSED, TAKEN
from exdbsql.cluster.core.message_codec import configuration_to_wire
from exdbsql.cluster.core.messages import Heartbeat, HeartbeatReply, SnapshotChunk, SnapshotReply, TimeoutNow
from exdbsql.cluster.core.phases import LEADER
from exdbsql.cluster.core.progress import LARGE_IN_FLIGHT, PROBE, REPLICATE, RESEND_BYTES, SNAPSHOT, Progress, Transfer
from exdbsql.cluster.core.quorum import committed_index
from exdbsql.cluster.core.sites import QUIET_BEATS
from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import DATA_CORRUPTED

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


LAG: Final = 16
"""Entries of the log that a follower whose answer is not needed may be behind before it is sent them."""

LAG_BYTES: Final = 64 * 1024
"""The same for the size of the newest of them."""

PIECES_AT_ONCE: Final = 16
"""Of a snapshot, in one turn: each takes time to make, and others wait for their commits."""

PIECE_OVERHEAD: Final = 16 * 1024
"""To make and send a piece takes about as long as so many more bytes in it would."""


class Leader:
    """The state and behaviour of a leader. Inactive in other roles."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.progress: dict[int, Progress] = {}
        self.backlog = Backlog(core.config)
        self.batching = Batching(core)
        self.heartbeat_at = 0
        self._site_heartbeat_at = self._quiet_heartbeat_at = self._site_batch_at = 0
        self._is_site_batch = False
        """Whether this turn sends the sites what they lack."""
        self.handing_to: int | None = None
        self.handing_until = 0
        self.term_start = 0
        """The index of this leader's first entry."""
        self.exposed = 0
        """The highest index that another node may have applied, if it exceeds the commit index."""
        self.telling = False
        """Whether this turn tells everybody what is committed."""
        self.awaits_apply = False
        """Whether a confined site waits for entries that this node has yet to apply."""
        self._news: dict[int, int] = {}
        self._news_for_all = 0
        self._quick: frozenset[int] = frozenset()
        """Followers that are sent everything at once, because they and this node are a quorum; empty: all are."""
        self._is_trim = True
        """Whether one of these less would be no quorum."""
        self._asking: set[int] = set()
        """Followers that have proposed entries since the last turn, and wait for them."""
        self._urgent = 0
        """Index of the last entry that everybody is sent at once."""
        self._commit_at_tick = 0
        self._is_paced = False
        """Whether snapshots are, until the next tick."""

    # ---- beginning and end ----

    def start(self) -> None:
        """Start leading. Append an entry of the new term, so that older entries can be committed."""
        c = self.core
        self.progress = {}
        self.handing_to = None
        self.term_start = self.exposed = c.log.last_index + 1
        self._news, self._news_for_all = {}, c.log.last_index
        self._quick, self._urgent = frozenset(), c.log.last_index
        self._asking.clear()
        self.sync_members()
        if c.log.last_index == 0:
            # A founder's first entry tells the list to nodes that replay the log from its beginning.
            self.append(CONFIG, msgpack.packb(configuration_to_wire(c.configuration)))
        else:
            self.append(NOOP, b"")
        self._beat()
        c.health.detector.start()

    def stop(self) -> None:
        self.backlog.clear()
        self.core.repair.transfers.clear()
        self.progress = {}
        self.handing_to = None
        self.core.membership.forget_requests()

    def append(self, kind: int, data: bytes) -> int:
        """Append an entry that originates at the leader."""
        c = self.core
        c.append(Entry(c.term, kind, c.id, c.incarnation, 0, 0, data))
        self._urgent = c.log.last_index
        return c.log.last_index

    def accepts(self) -> bool:
        """Whether proposals are taken: leading, and not about to hand over."""
        return self.core.role == LEADER and self.handing_to is None

    def expect(self, node_id: int) -> None:
        """A follower waits for entries that it has proposed."""
        self._asking.add(node_id)

    def hasten(self, node_id: int, index: int) -> None:
        """A follower's readers wait until it knows that `index` is committed."""
        self._news[node_id] = max(index, self._news.get(node_id, 0))

    def sync_members(self) -> None:
        """Replicate to members and joining nodes, and to a removed node until it learns of its removal or disconnects."""
        c = self.core
        wanted = c.configuration.ids().union(c.membership.joiners, c.membership.farewells) - {c.id}
        for node_id in wanted.difference(self.progress):
            p = Progress(next=c.log.last_index + 1, incarnation=c.present.get(node_id, 0))
            p.heard_ms = p.moved_ms = c.now
            self.progress[node_id] = p
        for node_id in list(c.membership.farewells):
            if node_id not in c.present or self.progress[node_id].commit >= c.configuration.log_index:
                c.membership.farewells.discard(node_id)
        for node_id in self.progress.keys() - wanted:
            knows = self.progress[node_id].commit >= c.configuration.log_index
            if not c.configuration.is_joint and (knows or node_id not in c.present):
                del self.progress[node_id]

    # ---- who is there ----

    def on_connected(self, node_id: int, incarnation: int) -> None:
        p = self.progress.get(node_id)
        if p is not None:
            if not (p.transfer and p.transfer.rewind()):
                p.probe()
            p.heard_ms = p.moved_ms = self.core.now
            if incarnation:
                self._learn(p, incarnation)

    def on_disconnected(self, node_id: int) -> None:
        """Step down if the connected nodes are no longer a quorum."""
        c = self.core
        self._quick = frozenset()
        if not c.rule.is_quorum(c.configuration, {c.id, *c.present}):
            c.become_follower(None)
        elif self.handing_to == node_id:
            self.handing_to = None

    def learn_incarnation(self, node_id: int, incarnation: int) -> None:
        """Record that a node has restarted (R6 c)."""
        p = self.progress.get(node_id)
        if p is not None:
            self._learn(p, incarnation)

    def _learn(self, p: Progress, incarnation: int) -> None:
        if p.incarnation != incarnation:
            p.restart(incarnation, self.core.log.last_index + 1)

    def _heard(self, p: Progress, m: AppendReply | HeartbeatReply) -> None:
        p.heard_ms = self.core.now
        if p.incarnation != m.incarnation:
            self._learn(p, m.incarnation)
        p.recovering = m.recovering
        if m.recovering and (p.mark == 0 or min(p.match, p.commit) >= p.mark) and self.accepts():
            c = self.core
            if c.sites.may_start(node_id := self._id_of(p)):
                c.append(Entry(c.term, RECOVERY, node_id, p.incarnation, 0, 0, b""))
                p.mark = self._urgent = c.log.last_index

    def _id_of(self, p: Progress) -> int:
        return next(i for i, q in self.progress.items() if q is p)

    def tick(self) -> None:
        """Heartbeats; and check-quorum: a leader that a quorum no longer answers steps down."""
        c = self.core
        self.telling = True
        self.batching.tick()
        self.sync_members()
        self._pace_snapshots()
        self._release_unneeded()
        c.grants.tick()
        if c.now >= self.heartbeat_at:
            self._beat()
        if c.now >= self._site_batch_at:
            self._is_site_batch, self._site_batch_at = True, c.now + c.sites.batch_ms()
        if not c.rule.is_quorum(
            c.configuration, self.answering(c.config.election_ms + c.elections.leader_timeout_ms())
        ):
            c.become_follower(None)
        elif self.handing_to is not None and c.now >= self.handing_until:
            self.handing_to = None
        elif self.handing_to is None and (c.membership.leaving or c.sites.need_another_leader()):
            self.hand_over(None)

    def answering(self, within_ms: int = 0) -> set[int]:
        """The nodes that answered recently, including this one."""
        recent = self.core.now - (within_ms or 2 * self.core.config.election_ms)
        return {self.core.id} | {i for i, p in self.progress.items() if p.heard_ms >= recent}

    def _beat(self) -> None:
        c = self.core
        self.heartbeat_at = c.now + c.config.heartbeat_ms
        beat = Heartbeat(c.cluster, c.term)
        includes_sites = c.now >= self._site_heartbeat_at
        if includes_quiet := includes_sites and c.now >= self._quiet_heartbeat_at:
            self._quiet_heartbeat_at = c.now + QUIET_BEATS * c.config.site_heartbeat_ms
        if includes_sites:
            self._site_heartbeat_at = c.now + c.config.site_heartbeat_ms
            c.sites.end_slow_snapshots()
        for node_id, p in self.progress.items():
            if node_id not in c.present:
                continue
            is_due = includes_quiet or node_id not in c.sites.ids or p.state == PROBE
            if is_due or (includes_sites and (p.recovering or p.owes_answer() or not c.sites.is_quiet(node_id))):
                c.send(node_id, beat)

    # ---- answers ----

    def _for_me(self, term: int) -> bool:
        """Whether an answer is for the term that this node leads; a higher one ends it."""
        c = self.core
        if term > c.term:
            c.adopt_term(term)
            return False
        return c.role == LEADER and term == c.term

    def on_append_reply(self, sender: int, m: AppendReply) -> None:
        p = self.progress.get(sender)
        if not self._for_me(m.term) or p is None or m.match > self.core.log.last_index:
            return
        self._heard(p, m)
        p.waiting = False
        if m.match > p.match or m.commit > p.commit:
            p.moved_ms = self.core.now
        p.commit = max(p.commit, m.commit)
        if p.sent_commit < m.commit and m.success:
            p.sent_commit = m.commit  # it has found out by itself
        if not m.success:
            if m.match + 1 < p.next:
                p.next = max(m.match + 1, p.match + 1)
                p.probe()
            return
        p.match = max(p.match, m.match)
        p.next = max(p.next, p.match + 1)
        p.inflight = 0 if p.match == p.next - 1 else max(0, p.inflight - 1)
        if p.state == PROBE:
            p.state, p.inflight = REPLICATE, 0
        if sender == self.handing_to:
            self._hand_over_if_ready()

    def on_heartbeat_reply(self, sender: int, m: HeartbeatReply) -> None:
        """Mark the follower as alive, and resend if its acknowledgements have stalled."""
        p = self.progress.get(sender)
        if not self._for_me(m.term) or p is None:
            return
        self._heard(p, m)
        p.windows = self.core.round_trips.windows(sender)
        if not p.owes_answer():
            p.moved_ms, p.resend_heartbeats = self.core.now, 1
        elif self.has_lost(sender, p):
            if p.state == REPLICATE and self._is_large(p.match + 1, p.next - 1):
                self._append_to(sender, p, 0)
            elif not self.resume_snapshot(sender, p):
                p.next = p.match + 1 if p.match else min(p.next, m.last_index + 1)
                p.probe()

    def _is_large(self, first: int, last: int) -> bool:
        """Whether these entries may exceed `RESEND_BYTES`."""
        log = self.core.log
        if first <= log.base_index:
            return self.backlog.size + log.size > RESEND_BYTES
        entries = log.batch(first, last + 1 - first, self.core.config.max_append_bytes)
        return sum([len(entry.data) for entry in entries]) > RESEND_BYTES or first + len(entries) <= last

    def resume_snapshot(self, to: int, p: Progress) -> bool:
        """Handle the timeout of a follower's snapshot. Return False if it has none that can continue."""
        c, transfer = self.core, p.transfer
        if transfer is None:
            return False
        if transfer.kept_bytes <= RESEND_BYTES:
            return transfer.rewind()
        transfer.queries.append(transfer.sent)
        c.send(to, SnapshotChunk(c.cluster, c.term, transfer.log_index, transfer.term, -1, False, b""))
        return True

    def has_lost(self, node_id: int, p: Progress) -> bool:
        """Whether a follower's acknowledgement is overdue."""
        c = self.core
        if node_id in c.sites.ids and p.state != PROBE and c.now < p.moved_ms + c.config.resume_ms:
            return False
        report = c.health.reports.get(node_id)
        timeout_ms = c.config.heartbeat_ms + (0 if report is None else 2 * report.fastest_save_ms)
        return p.has_lost(c.now, timeout_ms, c.round_trips.allowance_ms(node_id))

    def on_snapshot_reply(self, sender: int, m: SnapshotReply) -> None:
        p = self.core.repair.transfers.get(sender) or self.progress.get(sender)
        if not self._for_me(m.term) or p is None or p.transfer is None or m.log_index != p.transfer.log_index:
            return
        p.heard_ms = self.core.now
        self._learn(p, m.incarnation)
        if p.transfer is None:
            return
        if m.wanted == TAKEN:
            place = min(m.log_index, self.core.log.last_index)
            p.match = max(p.match, place)
            p.commit = max(p.commit, place)  # it may say no more: where the cluster's end is in it, it has ended
            p.next, p.moved_ms, p.taken_bytes = p.match + 1, self.core.now, p.transfer.made_bytes
            p.probe()
        elif m.wanted == REFUSED:
            p.probe()
        else:
            if m.wanted > p.transfer.wanted:
                p.moved_ms = self.core.now
            is_lost = p.transfer.shows_loss(m.wanted)
            p.transfer.acknowledge(m.wanted)
            if is_lost and not p.transfer.rewind():
                p.probe()

    # ---- one turn's work ----

    def flush(self) -> None:
        """Commit what a quorum holds, go on with changes of members, and send everybody what it lacks."""
        c = self.core
        if c.log.last_index != c.commit:
            self._commit()
        last = c.log.last_index
        c.membership.proceed()
        if c.log.last_index != last:
            self._commit()
        if c.role != LEADER:
            return
        if c.read_service.waiting:
            c.read_service.flush()
        if self._asking:
            self._prefer_asking()
        if self.batching.released != c.log.last_index:
            self.batching.advance(is_urgent=self._urgent > c.commit or self.handing_to is not None)
        for node_id, p in self.progress.items():
            lacks_nothing = p.next > self.batching.released and p.sent_commit >= c.commit and p.state == REPLICATE
            if lacks_nothing or node_id not in c.present:
                continue
            if node_id in c.sites.ids:
                if self._is_site_batch or self._site_waits(node_id, p):
                    self._feed(node_id, p)
            elif node_id in c.grants.holders or not (self._is_spared(node_id, p) and self._may_wait_for_quick()):
                self._feed(node_id, p)
        if c.repair.transfers:
            c.repair.flush()
        self.telling = self._is_site_batch = False

    def _site_waits(self, node_id: int, p: Progress) -> bool:
        """Whether a site is catching up, or needs an entry before the next batch."""
        awaited = max(self._urgent, self._news.get(node_id, 0))
        return p.state != REPLICATE or p.is_far_behind or p.sent_commit < awaited

    def _prefer_asking(self) -> None:
        """Who waits for entries of its own is sent them first, where that is a quorum: it commits them as soon as it
        has them.
        """
        asking = [i for i in self._asking if self.core.is_quorum_with(i)]
        self._asking.clear()
        if asking and self._quick:
            self._quick = frozenset(asking)
            self._is_trim = len(asking) == 1

    def _may_wait_for_quick(self) -> bool:
        """Whether the quick followers are enough for now."""
        c, progress, quick = self.core, self.progress, self._quick
        if self.telling or not quick or not c.config.lazy or self.handing_to is not None:
            return False
        if c.configuration.outgoing is not None:
            return False
        log = c.log
        if self._urgent > c.commit or (log.last_index > c.commit and len(log.entry(log.last_index).data) > LAG_BYTES):
            return False
        for node_id in quick:
            p = progress.get(node_id)
            if p is None or p.state != REPLICATE or node_id not in c.present:
                return False
        return True

    def _is_spared(self, to: int, p: Progress) -> bool:
        """Whether a follower is sent what it lacks later: it is up to date but for the newest, and does not wait for
        that.
        """
        c = self.core
        return (
            to not in self._quick
            and to not in c.membership.joiners
            and to not in c.membership.farewells
            and p.state == REPLICATE
            and not p.recovering
            and c.log.last_index - p.next < LAG
            and p.sent_commit >= self._news_for_all
            and p.sent_commit >= self._news.get(to, 0)
            and p.next > self._urgent
        )

    def _note_quick(self, index: int) -> None:
        """`index` is committed: who holds it were quick, as many as are needed."""
        c = self.core
        quick = {i for i, p in self.progress.items() if p.match >= index}
        if quick == self._quick and self._is_trim:
            return
        self._is_trim = True
        if len(quick) > 1 or not self._needs_others():
            candidates = sorted(quick - self._quick) + sorted(quick & self._quick)
            for node_id in sorted(candidates, key=c.grants.holders.__contains__):
                if c.rule.is_quorum(c.configuration, (quick - {node_id}) | {c.id}):
                    quick.discard(node_id)
        self._quick = frozenset(quick)

    def _commit(self) -> None:
        c = self.core
        if c.role != LEADER or c.log.last_index == c.commit:
            return
        own = c.stable if c.config.durable else c.log.last_index
        limit = c.grants.limit(c.log.last_index)
        if limit <= c.commit:
            return
        matches, has_news = [(c.id, own)], False
        for node_id, p in self.progress.items():
            matches.append((node_id, p.match))
            has_news |= p.match > c.commit
        if not has_news and self._quick and self._needs_others():
            return
        index = min(limit, self.committed(matches))
        if index > c.commit and c.log.term_at(index) == c.term:
            self._note_news(c.commit + 1, index)
            if c.config.lazy and (len(c.grants.holders) < len(self.progress) or not self._quick):
                self._note_quick(index)
            c.commit_to(index)

    def _needs_others(self) -> bool:
        """Whether what this node alone holds is surely not committed."""
        c = self.core
        return c.rule.callback is None and not c.is_quorum_with(c.id)

    def _note_news(self, first: int, last: int) -> None:
        """Who waits for these, which are committed now."""
        log = self.core.log
        for index in range(first, last + 1):
            entry = log.entry(index)
            if entry.kind != COMMAND and entry.kind != READ_MARK:
                self._news_for_all = index
                if entry.node_id in self.core.sites.ids:
                    self.hasten(entry.node_id, index)
                else:  # a site may wait for the verdict of a SCATTER
                    self._urgent = max(self._urgent, index)
            elif entry.node_id != self.core.id:
                self.hasten(entry.node_id, index)

    def _is_news(self, to: int, p: Progress) -> bool:
        """Whether a follower is to hear at once of what is committed."""
        if self.telling or not self.core.config.lazy or p.recovering or to in self.core.grants.holders:
            return True
        return p.sent_commit < self._news_for_all or p.sent_commit < self._news.get(to, 0)

    def owes_news(self) -> bool:
        """Whether a connected follower, other than a site, has not been sent the last batch or the commit index."""
        c = self.core
        for node_id, p in self.progress.items():
            is_behind = p.sent_commit < c.commit or p.next <= self.batching.released
            if is_behind and node_id in c.present and node_id not in c.sites.ids:
                return True
        return False

    def committed(self, matches: list[tuple[int, int]]) -> int:
        """The highest index that a quorum holds, by what each node acknowledged."""
        return committed_index(self.core.rule, self.core.configuration, matches)

    def _feed(self, to: int, p: Progress) -> None:
        c, log = self.core, self.core.log
        if p.state == SNAPSHOT:
            self.feed_snapshot(to, p)
            return
        if (p.next <= log.base_index and not self._may_use_backlog(p)) or (
            p.next == 1 and log.last_index and to in c.begin_elsewhere
        ):
            if c.membership.leaving or not c.repair.may_send:
                return  # its successor has the state
            if c.sites.may_start(to):
                self.begin_snapshot(to, p)
                self.feed_snapshot(to, p)
        elif p.state == PROBE:
            if not p.waiting:
                p.waiting = True
                is_empty = (p.match == 0 and p.next > 1) or to in c.sites.ids or self._is_large(p.next, log.last_index)
                self._append_to(to, p, 0 if is_empty else c.config.max_append_entries)
        else:
            last, commit = log.last_index, c.commit
            if to in c.sites.confined:  # It gets outcomes, which only applied entries have (R21).
                last = commit = c.applied
                self.awaits_apply |= c.applied < c.commit
            while p.next <= last and p.inflight < (
                LARGE_IN_FLIGHT if p.is_far_behind or to in c.sites.ids else p.windows * c.config.max_inflight
            ):
                self._append_to(to, p, c.config.max_append_entries)
                if p.state != REPLICATE:
                    return
                p.is_far_behind = p.next <= last
            if p.sent_commit < commit and p.next > last and self._is_news(to, p):
                self._tell_commit(to, p)

    def _tell_commit(self, to: int, p: Progress) -> None:
        """A lease holder hears of every commit, so it does not reply unless an entry of the cluster's own is among them."""
        c, last = self.core, self.core.log.last_index
        if to in c.grants.holders and p.sent_commit >= self._news_for_all:
            term = c.log.last_term
            c.send(to, GuardedAppend(c.cluster, c.term, last, term, (), c.commit, c.begun.get(term, 0)))
            p.sent_commit = c.commit
        else:
            self._append_to(to, p, 0)

    def _append_to(self, to: int, p: Progress, max_entries: int) -> None:
        c, log = self.core, self.core.log
        prev = p.next - 1
        if prev >= log.base_index:
            entries = log.batch(p.next, max_entries, c.config.max_append_bytes) if max_entries else ()
            term = log.term_at(prev)
        elif (page := self.backlog.read(p.next)) is not None:
            term, entries = page[0], page[1][:max_entries]
        else:
            p.probe()  # the next turn begins a snapshot
            return
        assert term is not None
        if to in c.sites.confined:
            entries = entries[: max(0, c.applied - prev)]
            if (count := c.sites.count_visible(to, p.next, entries)) < len(entries):
                self._replace_by_snapshot(to, p, p.next + count)
                return
        if entries and self._forbids_early_commit(to, entries[-1]):
            c.send(to, GuardedAppend(c.cluster, c.term, prev, term, entries, c.commit, c.begun.get(term, 0)))
        else:
            c.send(to, Append(c.cluster, c.term, prev, term, entries, c.commit, c.begun.get(term, 0)))
            if entries and (c.is_quorum_with(to) or c.is_changing):
                self.exposed = max(self.exposed, prev + len(entries))
        p.inflight += 1
        p.sent_commit = min(c.commit, prev + len(entries))
        if p.state == REPLICATE:
            p.next += len(entries)

    def _replace_by_snapshot(self, to: int, p: Progress, index: int) -> None:
        """Keep the entry at `index` from a confined site. If no snapshot can begin now, a later probe tries again."""
        c = self.core
        p.probe()
        if c.repair.may_send and not c.membership.leaving and c.sites.may_start(to, index):
            self.begin_snapshot(to, p)
            self.feed_snapshot(to, p)

    def _forbids_early_commit(self, to: int, last: Entry) -> bool:
        """An early commit would bypass the leases of other followers, and makes this node's readers wait."""
        c = self.core
        holders = c.grants.holders
        if len(holders) > (to in holders):
            return True
        has_readers = c.clock_ms < c.lease.until_ms
        return c.config.durable or (has_readers and last.node_id != to and to not in holders)

    # ---- snapshots ----

    def begin_snapshot(self, to: int, p: Progress) -> None:
        """Capture the applied state for a follower."""
        c = self.core
        index, term, configuration = c.snapshot_place()
        pieces = c.port.pieces(site=to) if to in c.sites.confined else c.port.pieces()
        p.transfer = Transfer(index, term, _with_head(configuration, pieces), began_ms=c.now)
        p.state = SNAPSHOT
        if p.mark <= index:
            p.mark = 0  # a durable node holds all entries before its RECOVERY entry in memory, so that must come soon

    def begin_snapshots(self) -> None:
        """Start snapshots for followers that may need one, before the state machine becomes unavailable."""
        c = self.core
        for node_id, p in self.progress.items():
            needs_one = node_id in c.present and p.match < c.log.base_index and p.transfer is None
            if needs_one and c.repair.may_send and c.sites.may_start(node_id):
                p.next = p.match + 1
                self.begin_snapshot(node_id, p)

    def _pace_snapshots(self) -> None:
        c = self.core
        self._is_paced = c.commit > self._commit_at_tick and c.is_log_within_bounds and not self.backlog
        self._commit_at_tick = c.commit
        for p in self.progress.values():
            if p.transfer is not None:
                p.transfer.spent_bytes = 0

    def feed_snapshot(self, to: int, p: Progress) -> None:
        """Send the next chunks, or drop the transfer if they are damaged."""
        c, transfer = self.core, p.transfer
        assert transfer is not None
        for _ in range(PIECES_AT_ONCE):
            if self._is_paced and transfer.spent_bytes >= c.config.snapshot_pace_bytes:
                return
            try:
                piece = transfer.next_piece(c.round_trips.windows(to))
            except Error as error:
                if error.sqlstate != DATA_CORRUPTED:
                    raise
                c.repair.on_unreadable_snapshot()
                p.probe()
                return
            if piece is None:
                return
            number, data, last = piece
            transfer.spent_bytes += len(data) + PIECE_OVERHEAD
            c.send(to, SnapshotChunk(c.cluster, c.term, transfer.log_index, transfer.term, number, last, data))

    # ---- the backlog ----

    def needed_from(self, without: Container[int] = ()) -> int:
        """The lowest log index that a follower still needs."""
        needs = (p.transfer.log_index if p.transfer else p.match for p in self._served(without))
        return min(needs, default=self.core.log.last_index) + 1

    def _served(self, without: Container[int]) -> list[Progress]:
        """The connected followers, and those that have lost their connection during or just after a snapshot."""
        present = self.core.present
        return [p for i, p in self.progress.items() if (i in present or p.snapshot_bytes()) and i not in without]

    def _may_use_backlog(self, p: Progress) -> bool:
        """A durable node that recovers without a snapshot would hold the whole backlog in memory."""
        c = self.core
        is_unfit = c.config.durable and p.recovering and not p.taken_bytes
        return p.next > c.log.base_index - len(self.backlog) and not is_unfit

    def keep_backlog(self, last: int, without: Container[int] = ()) -> None:
        """Keep the needed entries up to `last`, before the log drops them.

        The limit is four times the log's bounds, or else `backlog_bytes` more than the largest snapshot under way.
        At the limit, the confined sites lose their entries first.
        """
        log, config, backlog = self.core.log, self.core.config, self.backlog
        needed = self.needed_from(without)
        backlog.drop_before(needed)
        size = log.size + backlog.size
        is_short = len(log) + len(backlog) <= 4 * config.compact_entries and size <= 4 * config.compact_bytes
        if is_short or size <= config.backlog_bytes + max(
            (p.snapshot_bytes() for p in self._served(without)), default=0
        ):
            backlog.extend(log, max(needed, log.base_index + 1), last)
        elif self.core.sites.confined and not without:
            self.keep_backlog(last, self.core.sites.confined)
        else:
            backlog.clear()

    def _release_unneeded(self) -> None:
        c = self.core
        for node_id, p in self.progress.items():
            if node_id not in c.present and c.now > p.heard_ms + c.config.resume_ms:
                p.taken_bytes = 0
                p.probe()
        if self.backlog:
            self.backlog.drop_before(self.needed_from())

    # ---- handing over ----

    def successors(self) -> list[int]:
        """The connected voters that are not recovering. Fit ones come first, and among them those that hold most."""
        c = self.core
        ranked = [
            (c.health.detector.is_fit(i), p.match, c.configuration.rank(i), i)
            for i, p in self.progress.items()
            if i in c.present and not p.recovering and c.configuration.rank(i) > 0
        ]
        return [one[-1] for one in sorted(ranked, reverse=True)]

    def hand_over(self, to: int | None) -> None:
        """Let another node lead: `to` if it is fit, or without `to` the best successor."""
        c = self.core
        chosen = [i for i in self.successors() if to is None or (i == to and c.health.detector.is_fit(i))]
        if not chosen:
            return
        self.handing_to = chosen[0]
        self.handing_until = c.now + c.config.election_ms + c.round_trips.allowance_ms(chosen[0])
        self._hand_over_if_ready()

    def _hand_over_if_ready(self) -> None:
        c = self.core
        assert self.handing_to is not None
        if self.progress[self.handing_to].match == c.log.last_index:
            c.send(self.handing_to, TimeoutNow(c.cluster, c.term))

    def flush_farewell(self) -> None:
        """Tell the followers that this leader's removal is committed."""
        c = self.core
        if c.role == LEADER:
            for node_id, p in self.progress.items():
                if node_id in c.present and p.state == REPLICATE:
                    self._append_to(node_id, p, c.config.max_append_entries)


def _with_head(configuration: Configuration, pieces: Iterator[bytes]) -> Iterator[bytes]:
    yield msgpack.packb(configuration_to_wire(configuration))
    yield from pieces
