"""Changes members and ranks by joint consensus (joint membership change, R7).

A change starts with an entry that holds the old and the new list. A node requires quorums of both as soon as the entry
is in its log. Once it is committed, the leader appends the new list alone; committing that completes the change. One
change runs at a time, and only after the leader has committed an entry of its term. Pending requests are combined.

A joining node is listed only after it has caught up, so its rank does not count while it cannot acknowledge entries. A
leaving node takes part until the change is committed, because a two-node cluster needs both nodes to commit it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgpack

from exdbsql.cluster.core import messages
from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import CONFIG
from exdbsql.cluster.core.message_codec import configuration_to_wire
from exdbsql.cluster.core.messages import Join, JoinRefused, Leave
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER, LEFT, NORMAL, RECOVERING
from exdbsql.cluster.core.progress import REPLICATE
from exdbsql.cluster.core.ready import Refused

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

SITE_JOIN_MS: Final = 20
"""Joining confined sites wait this long, times the members, after a change. Each change sends the list to all."""


class Membership:
    """Pending membership requests: this node's own and, on the leader, those of all nodes."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.leaving = False
        self.joiners: dict[int, tuple[Member, int]] = {}
        """At the leader: id -> (member as it wishes to be listed, incarnation); also changes of rank or address."""
        self.goers: set[int] = set()
        """At the leader: who is to be taken off."""
        self.farewells: set[int] = set()
        """At the leader: who was taken off, and does not know it yet."""
        self._wishes: list[Join | Leave] = []
        """At any node: an operator's wishes, told to the leader until they show."""
        self._retry_at = self._changed_at = 0

    # ---- this node's wishes ----

    def tick(self) -> None:
        c = self.core
        if c.phase in IN_CLUSTER and c.now >= self._retry_at:
            self._retry_at = c.now + c.config.retry_ms
            self.ask_to_join()
            self._tell_wishes()

    def ask_to_join(self) -> None:
        """Broadcast a join request if this node is unlisted or listed with another address.

        A recovering node that hears no leader asks too: the change that listed it may have come to nothing. One that
        sees itself taken off, by a change that it does not know to be committed, waits: it will end by it, or be listed
        again.
        """
        c = self.core
        if c.phase == NORMAL and c.configuration.log_index > c.commit and c.id not in c.configuration.ids():
            return
        listed = c.configuration.member(c.id)
        forgotten = c.phase == RECOVERING and c.leader is None
        is_settled = listed is not None and (c.me.addr in (listed.addr, "") or c.config.confined)
        if self.leaving or (is_settled and not forgotten):
            return
        member = c.me if listed is None else c.me._replace(rank=listed.rank)
        self._to_leader(Join(c.cluster, c.incarnation, member))

    def wish(self, wish: Join | Leave) -> None:
        """Record an operator's request.

        It replaces earlier ones for the node, except this node's own request to leave.
        """
        if self.leaving and isinstance(wish, Join) and _subject(wish) == self.core.id:
            return
        self._wishes = [w for w in self._wishes if _subject(w) != _subject(wish)]
        self._wishes.append(wish)
        self._tell_wishes()

    def withdraw(self, node_id: int) -> None:
        """Withdraw an operator's request, unless the change has already started."""
        c = self.core
        self._wishes = [w for w in self._wishes if _subject(w) != node_id]
        listed = c.configuration.member(node_id)
        if listed is not None:
            self._to_leader(Join(c.cluster, c.incarnation, listed))

    def leave(self) -> None:
        """Take this node off; a leader hands over first."""
        c = self.core
        c.leading.begin_snapshots()
        self.leaving = True
        c.leading.hand_over(None)
        self.wish(Leave(c.cluster, c.id))

    def stay(self) -> None:
        """Withdraw this node's request to leave."""
        self.leaving = False
        self.goers.discard(self.core.id)
        self._wishes = [w for w in self._wishes if _subject(w) != self.core.id]

    def on_committed(self, configuration: Configuration) -> None:
        """Drop the requests that this committed list fulfils, so that they cannot undo a later join or rank change."""
        lists = (configuration, self.core.configurations[-1])

        def is_open(wish: Join | Leave) -> bool:
            if isinstance(wish, Join):
                return any(one.is_joint or one.member(wish.member.node_id) != wish.member for one in lists)
            return wish.node_id == self.core.id or any(wish.node_id in one.ids() for one in lists)

        self._wishes = list(filter(is_open, self._wishes))

    def _tell_wishes(self) -> None:
        now = self.core.configuration
        members = {m.node_id: m for m in now.members}
        open_wishes: list[Join | Leave] = []
        for wish in self._wishes:
            done = (
                members.get(wish.member.node_id) in (wish.member, None)
                if isinstance(wish, Join)
                else wish.node_id not in members
            )
            own = isinstance(wish, Leave) and wish.node_id == self.core.id
            if not done or own or now.is_joint or now.log_index > self.core.commit:
                open_wishes.append(wish)
                self._to_leader(wish)
        self._wishes = open_wishes

    def _to_leader(self, message: Join | Leave) -> None:
        c = self.core
        if c.role == LEADER:
            self._note(c.id, message)
        else:
            c.broadcast(message)

    # ---- the leader ----

    def on_join(self, sender: int, m: Join) -> None:
        c = self.core
        if c.role != LEADER:
            return
        member = m.member
        listed = c.configuration.member(member.node_id)
        if sender == member.node_id and listed is not None and listed.addr not in ("", member.addr):
            p = c.leading.progress.get(member.node_id)
            if p is not None and p.incarnation not in (0, m.incarnation) and member.node_id in c.present:
                text = f"node id {member.node_id} is taken by the member at {listed.addr}"
                c.send(sender, JoinRefused(c.cluster, m.incarnation, "duplicate", text))
                return
        if listed is None and len(c.configuration.ids().union(self.joiners, (member.node_id,))) > messages.MAX_MEMBERS:
            text = f"the cluster already has the maximum of {messages.MAX_MEMBERS} members"
            c.send(sender, JoinRefused(c.cluster, m.incarnation, "full", text))
            return
        self._note(sender, m)

    def on_leave(self, sender: int, m: Leave) -> None:
        c = self.core
        if c.role != LEADER:
            return
        self._note(sender, m)
        off = m.node_id not in c.configuration.ids() and c.configuration.log_index <= c.commit
        if off and sender == m.node_id:
            text = f"node {m.node_id} is not on the member list"
            c.send(sender, JoinRefused(c.cluster, c.present.get(sender, 0), "removed", text))

    def on_join_refused(self, sender: int, m: JoinRefused) -> None:
        c = self.core
        if m.incarnation != c.incarnation or (m.reason == "removed") != self.leaving:
            return
        if self.leaving:
            c.end_membership()
        else:
            c.events.append(Refused(m.reason, m.text))
            c.enter(LEFT)

    def _note(self, sender: int, m: Join | Leave) -> None:
        c = self.core
        members = {x.node_id: x for x in c.configuration.members}
        if isinstance(m, Leave):
            self.joiners.pop(m.node_id, None)
            if m.node_id in members:
                self.goers.add(m.node_id)
        elif m.member.rank and m.member.node_id in c.sites.confined:
            return
        elif members.get(m.member.node_id) != m.member:
            if sender != m.member.node_id and m.member.node_id not in members:
                return  # an operator changes members; to become one is a node's own wish
            self.goers.discard(m.member.node_id)
            self.joiners[m.member.node_id] = (m.member, m.incarnation)
            c.leading.sync_members()
            if sender == m.member.node_id:
                c.leading.learn_incarnation(sender, m.incarnation)
        else:  # it is to stay as it is; who still wishes otherwise says so again
            self.joiners.pop(m.member.node_id, None)
            self.goers.discard(m.member.node_id)

    def see_off(self, node_id: int) -> None:
        """Replicate to a removed node until it learns of its removal."""
        c = self.core
        if node_id not in c.configuration.ids() and node_id not in self.joiners and c.role == LEADER:
            self.farewells.add(node_id)
            c.leading.sync_members()

    def forget_requests(self) -> None:
        """Drop other nodes' requests on losing leadership. They resend them to the next leader."""
        self.farewells.clear()
        self.joiners.clear()
        self.goers.clear()

    def proceed(self) -> None:
        """Finish the change under way, or begin the next one."""
        c = self.core
        now = c.configuration
        if now.outgoing is None and not self.joiners and not self.goers:
            return
        if c.role != LEADER or now.log_index > c.commit or c.log.term_at(c.commit) != c.term:
            return
        if now.is_joint:
            self._append(Configuration(0, now.members))
            # Who is off now hears it and ends; a wish to join from before that is over too.
            staying = {m.node_id for m in now.members}
            for m in now.outgoing or ():
                if m.node_id not in staying:
                    self.joiners.pop(m.node_id, None)
            return
        is_early = c.now < self._changed_at + SITE_JOIN_MS * len(now.members)
        if is_early and not self.goers and c.sites.confined.issuperset(self.joiners):
            return
        members = {m.node_id: m for m in now.members}
        for node_id, (member, _) in list(self.joiners.items()):
            if node_id not in members and node_id not in c.present:
                del self.joiners[node_id]
            elif self._caught_up(node_id) or (node_id in members and member.rank <= members[node_id].rank):
                members[node_id] = member
        for node_id in self.goers:
            members.pop(node_id, None)
        if members == {m.node_id: m for m in now.members}:
            return
        if not self._is_bearable(members):
            members = self._bearable_part(members)
        changed = tuple(members[i] for i in sorted(members))
        if changed != now.members:
            self._append(Configuration(0, changed, now.members))
            self.joiners = {i: j for i, j in self.joiners.items() if members.get(i) != j[0]}
            self.goers.intersection_update(members)

    def _is_bearable(self, members: dict[int, Member]) -> bool:
        """Whether the nodes that answer, sound and up to date could go on with this list and the present one: else the
        change must wait.
        """
        c = self.core
        others = c.leading.answering() & c.present.keys()
        sound = {c.id} | {i for i in others if self._caught_up(i)}
        return c.rule.is_quorum(Configuration(0, tuple(members.values()), c.configuration.members), sound)

    def _bearable_part(self, wanted: dict[int, Member]) -> dict[int, Member]:
        """Of the changes that lead to this list, those that need not wait: a wish that cannot be granted keeps no node
        from joining.
        """
        now, aim = self.core.configuration, Configuration(0, tuple(wanted.values()))
        members = {m.node_id: m for m in now.members}
        for node_id in sorted(members | wanted, key=lambda i: now.rank(i) - aim.rank(i)):  # weight is taken away last
            changed = {i: m for i, m in members.items() if i != node_id}
            if node_id in wanted:
                changed[node_id] = wanted[node_id]
            if self._is_bearable(changed):
                members = changed
        return members

    def _caught_up(self, node_id: int) -> bool:
        """Whether more weight for this node would not stand in the way: it holds what is committed, and can stand."""
        if node_id == self.core.id:
            return True
        p = self.core.leading.progress.get(node_id)
        return p is not None and p.state == REPLICATE and p.match >= self.core.commit and not p.recovering

    def _append(self, configuration: Configuration) -> None:
        self._changed_at = self.core.now
        self.core.leading.append(CONFIG, msgpack.packb(configuration_to_wire(configuration)))


def _subject(wish: Join | Leave) -> int:
    return wish.member.node_id if isinstance(wish, Join) else wish.node_id
