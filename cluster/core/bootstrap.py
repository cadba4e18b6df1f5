"""Decides whether a starting node joins a cluster, founds one or waits (single bootstrap, R8).

A node that is in no cluster (phase `waiting`), or has a membership marker but no log (`asking`), polls all reachable
nodes in numbered rounds. The answers decide:

1. If a node is in a cluster or has its marker, this node enters that cluster in phase `asking` (recovery.py). A
   marker alone does not suffice if this node has left a possible successor of that cluster.
2. If no node has a marker or state, all known nodes have had time to answer, and the nodes with this node's member list
   are a quorum of it, the ranked node with the lowest id among them founds a cluster. It proposes a cluster id. A node
   that agrees writes a marker and votes only in that cluster. With a quorum of agreements, the founder starts an
   ordinary election. Two clusters from one list would require a node that voted in both, or a quorum that has lost its
   markers. With `founds_with_all`, a node proposes and agrees only if every listed node has answered that it is empty.
3. If markers exist but no node has state, and all members of all possibly valid lists are present, no data is left to
   lose. One fixed node founds a successor: the first member of the list before any pending change. All nodes must have
   been stateless at the same moment. Two rounds prove this if the second starts after all answers to the first, and
   each node answers both in the same incarnation and in phase `asking`: a node never loses its state within an
   incarnation. The founder records the successor before announcing it, so a cluster has at most one.
4. A node whose marker names the predecessor of another cluster moves to that cluster (lineage.py).
5. Otherwise the node waits and reports for which nodes. A node that left a cluster takes no part in rule 2 while that
   cluster may exist, or while it holds that cluster's rows (`ReplicaConfig.founds_after` and `founds`).

A node with a provisional ID gives up under rule 1 unless the cluster lists that ID with its address. Its host then asks
the cluster for an ID.

The marker records an agreement to found, so the node resumes after a crash. If a cluster never committed anything and
its other voters have forgotten it, the remaining node forgets it too, and rule 3 applies.

Cluster ids derive from the founder's random incarnation. A node with the marker of an unrelated cluster is refused.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.cluster.core import lineage
from exdbsql.cluster.core.configuration import EMPTY, Configuration, Member, named
from exdbsql.cluster.core.messages import Ask, Found, FoundReply, Hello
from exdbsql.cluster.core.phases import ASKING, FOUNDED, IN_CLUSTER, LEADER, NORMAL, RECOVERING, WAITING
from exdbsql.cluster.core.ready import Founded, Marker, Refused

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

STATELESS: Final = (WAITING, FOUNDED, ASKING)
DISCOVERY_ROUNDS: Final = 3
"""Rounds (retry_ms each) that a node waits for those it has not heard of before it founds without them."""
SPREAD: Final = 0x9E3779B97F4A7C15


class Fact(NamedTuple):
    """A node's reported state, and the round in which it was reported."""

    hello: Hello
    round: int


class Bootstrap:
    """Runs the bootstrap protocol (R8) for one node."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.facts: dict[int, Fact] = {}
        self.told: dict[int, str] = {}
        """What connected nodes last said of themselves: their phase, "waiting" where they are of another cluster."""
        self._begun: set[int] = set()
        """Connected nodes that last told of a list that is in the log of this node's cluster: something has happened there."""
        self.round = 0
        self.agreed: set[int] = set()
        self.founder: int | None = None
        self._proposal: Found | None = None
        self._heard: dict[int, int] = {}
        """Incarnations that this node had heard of when it founded anew: they began before the cluster did."""
        self._founded_ms = 0
        self._retry_at = 0
        self._complete: dict[int, int] | None = None
        """Incarnations of the last complete round in which nobody had state."""
        self._attempts = 0
        self._refusal_told = False

    # ---- asking and telling ----

    def greet(self, node_id: int) -> None:
        """Send this node's state on a new connection, and request the peer's if needed."""
        self._tell(node_id, self.round, False)

    def forget(self, node_id: int) -> None:
        """Discard the reported state of a disconnected node."""
        self.facts.pop(node_id, None)
        self.told.pop(node_id, None)
        self._begun.discard(node_id)

    def tick(self) -> None:
        c = self.core
        lost = c.phase in IN_CLUSTER and c.leader is None
        if not (lost or c.phase in STATELESS) or c.now < self._retry_at:
            return
        self._retry_at = c.now + c.config.retry_ms + c.round_trips.voters_allowance_ms()
        self._forget_if_nothing_happened()
        if c.phase in IN_CLUSTER:
            # No leader feeds this node: perhaps it was taken off the list, and the one who leads will tell it; perhaps too
            # few of those who are there remember anything (has_quorum), which the replies tell.
            for node_id in c.present:
                self._tell(node_id, self.round, False)
            return
        for node_id in self.facts.keys() - c.present.keys():  # A Hello can follow the disconnection of its sender.
            self.forget(node_id)
        if c.phase == FOUNDED:
            self._go_on_founding()
        self.round += 1
        for node_id in c.present:
            self._tell(node_id, self.round, False)
        self.decide()

    def _tell(self, to: int, round_: int, reply: bool) -> None:
        c = self.core
        founds = c.phase != WAITING or self._is_free()  # else it tells no list, and nobody founds with it
        own = tuple(c.known[i] for i in sorted(c.own_list())) if founds else ()
        phase = RECOVERING if c.rollback.is_asking else c.phase  # it holds data, which rules out a successor
        known = self._remembered()
        if c.sites.is_gated(to):  # Without a leader, each site would get the list of all sites several times a second.
            own, known = (), known.voters
        c.send(to, Hello(c.incarnation, c.cluster, phase, c.me, own, known, c.lineage, round_, reply))

    def _is_free(self) -> bool:
        """Whether this node may take part in a first bootstrap."""
        return self.core.config.founds and not self._silent_former_members()

    def _silent_former_members(self) -> set[int]:
        """The nodes that may still run the cluster that this node left. Members that left later name further ones."""
        seen, todo = {self.core.id}, set(self.core.config.founds_after)
        while todo:
            node_id = todo.pop()
            seen.add(node_id)
            fact = self.facts.get(node_id)
            if fact is not None and fact.hello.phase == WAITING:
                todo |= fact.hello.configuration.ids() - seen
        return seen - {self.core.id} - self.facts.keys()

    def _remembered(self) -> Configuration:
        """The newest list of its cluster that this node knows: while it asks, perhaps only its marker does.

        The marker of a node that has left counts too. It names the members that may have continued without it.
        """
        c = self.core
        if c.phase == WAITING and c.config.founds_after:
            return Configuration(0, tuple(c.known.get(i, Member(i, "", 0)) for i in sorted(c.config.founds_after)))
        last = c.last_marker or c.config.left_marker
        if c.phase != ASKING or last is None or last.cluster != c.cluster:
            return c.configuration
        newer = not c.configuration.members or last.configuration.place > c.configuration.place
        return last.configuration if newer else c.configuration

    def on_hello(self, sender: int, m: Hello) -> None:
        c = self.core
        if not m.reply:
            self._tell(sender, m.round, True)
        if sender in c.present:
            before, self.told[sender] = self.told.get(sender), m.phase if m.cluster == c.cluster else WAITING
            if before != self.told[sender] and c.leader is None:
                c.refresh_presence()
            (self._begun.add if m.cluster == c.cluster and m.configuration.log_index else self._begun.discard)(sender)
        if m.cluster == c.cluster and m.lineage and not c.lineage:
            c.lineage = m.lineage
            c.refresh()
        c.sites.learn_voters(m)
        if c.role == LEADER:
            c.leading.learn_incarnation(sender, m.incarnation)
            if m.phase == NORMAL and m.cluster == c.cluster:
                c.membership.see_off(sender)
        if c.phase not in STATELESS:
            return
        self.facts[sender] = Fact(m, m.round if m.reply else 0)
        if not c.configuration.members:
            self._learn_addresses(m)
        self.decide()

    def _learn_addresses(self, m: Hello) -> None:
        """Nodes that this one did not know, or whose address it did not know (D learns of C)."""
        c = self.core
        for member in (m.member, *m.configuration.members, *m.members):
            mine = c.known.get(member.node_id)
            if member.node_id != c.id and member.addr and (mine is None or not mine.addr):
                c.learn_peer(member)

    # ---- deciding ----

    def decide(self) -> None:
        """Apply the bootstrap rules to the answers received so far."""
        c = self.core
        if c.phase == WAITING:
            self._join_or_found()
        elif c.phase == FOUNDED and self._gave_up():
            if lineage.is_first(c.lineage) and not self._is_bound():
                self._join_or_found()
            else:
                self._go_over()
        elif c.phase == ASKING and not c.rollback.is_asking and not self._go_over():
            self._tell_other_cluster()
            self._found_anew_if_nothing_left()

    def _gave_up(self) -> bool:
        """Agreed to found, and nothing came of it for a while."""
        c = self.core
        return c.now >= self._founded_ms + 8 * c.config.election_ms + 2 * c.round_trips.voters_allowance_ms()

    def _is_bound(self) -> bool:
        """Whether somebody may have voted in the cluster that this node has agreed to found: then it is that one, or
        none.
        """
        here = (f.hello for f in self.facts.values() if f.hello.cluster == self.core.cluster)
        return any(hello.phase == ASKING or hello.phase in IN_CLUSTER for hello in here)

    def _join_or_found(self) -> None:
        c = self.core
        others = [f.hello for f in self.facts.values() if f.hello.cluster not in (0, c.cluster)]
        alive = [hello for hello in others if hello.phase in IN_CLUSTER]
        for hello in alive or [hello for hello in others if hello.phase == ASKING and self._may_follow(hello)]:
            if not c.config.has_provisional_id or c.config.left_marker or self._is_listed(hello):
                self._ask_in(hello)
                return
            if hello.configuration.members:
                c.events.append(Refused("duplicate", f"the cluster does not list {c.me.addr} as node {c.id}"))
                return
        if self._may_found() and self._all_had_time():
            members = tuple(c.known[i] for i in sorted(c.own_list()))
            self._found(members, lineage.of_list(members), False)

    def _is_listed(self, hello: Hello) -> bool:
        listed = hello.configuration.member(self.core.id)
        return listed is not None and listed.addr == self.core.me.addr

    def _may_follow(self, hello: Hello) -> bool:
        """Whether this node may follow an asking node: not if the cluster that it left may be a live successor."""
        c, left = self.core, self.core.config.left_marker
        if left is None or c.has_marker:  # This node has left no cluster, or has been listed in one since.
            return True
        return left.cluster in (hello.cluster, *hello.lineage) or not self._silent_former_members()

    def _ask_in(self, hello: Hello) -> None:
        """This node belongs to those who ask in that cluster from now on."""
        c = self.core
        c.cluster, c.lineage = hello.cluster, hello.lineage
        c.adopted, c.configurations = EMPTY, [EMPTY]
        self._proposal = self._complete = None
        c.promise.restart()  # An emptied member may have backed a lease.
        c.recovery.start()
        c.refresh()
        c.broadcast(Ask(c.cluster, c.incarnation))

    def _go_over(self) -> bool:
        """Rule 4 of this module: whether this node asks in another cluster from now on.

        One without a marker was no member of the cluster that it was told of first, and nobody may be there any more:
        that word came late, or its last node was forced to go on. It goes where others are, or remember that they were.
        """
        c = self.core
        others = [f.hello for f in self.facts.values() if f.hello.configuration.members and f.hello.cluster]
        others = [one for one in others if one.phase in IN_CLUSTER or (one.phase == ASKING and self._may_follow(one))]
        alive = [hello for hello in others if hello.phase in IN_CLUSTER]
        for some in (alive, others):
            if any(hello.cluster == c.cluster for hello in some):
                break
            if some and not c.has_marker:
                self._ask_in(min(some, key=lambda hello: hello.cluster))
                return True
        for hello in others:
            if self._comes_after(hello):
                self._ask_in(hello)
                return True
        return False

    def _comes_after(self, hello: Hello) -> bool:
        """Whether that cluster was founded when this node's was lost, or is the one of its siblings that came to be."""
        c = self.core
        if hello.cluster == c.cluster or not lineage.are_siblings(c.lineage, hello.lineage):
            return c.cluster in hello.lineage
        ours = self._remembered().place, c.cluster
        return ours[0] == EMPTY.place and (hello.configuration.place, hello.cluster) > ours

    def _own_ranks(self) -> dict[int, int]:
        return {i: self.core.known[i].rank for i in self.core.own_list()}

    def _alike(self) -> set[int]:
        """This node, and those in no cluster that were started with the same list."""
        mine = self._own_ranks()
        lists = {i: {m.node_id: m.rank for m in hello.members} for i, hello in self._empty().items()}
        return {self.core.id, *(i for i, ranks in lists.items() if ranks == mine)}

    def _empty(self) -> dict[int, Hello]:
        """The answers of the nodes that are in no cluster, and keep no rows of a former one."""
        return {
            i: hello
            for i, (hello, _) in self.facts.items()
            if hello.members
            and (hello.phase == WAITING or (hello.phase == FOUNDED and lineage.is_first(hello.lineage)))
            and not self._has_other_addresses(hello)
        }

    def _has_other_addresses(self, hello: Hello) -> bool:
        """Provisional IDs are positions in a list. A node with another list could answer in place of one with data."""
        config = self.core.config
        return config.has_provisional_id and bool(hello.members) and hello.members != config.members

    def may_hold_data(self) -> list[int]:
        """The listed nodes that have not answered that they are empty."""
        return sorted(self.core.own_list() - self._empty().keys() - {self.core.id})

    def holders(self) -> list[int]:
        """The connected voters that have data, if this node has none."""
        c = self.core
        if c.phase not in STATELESS or c.rollback.is_asking:
            return []
        return sorted(i for i, (hello, _) in self.facts.items() if hello.phase == NORMAL and hello.member.rank)

    def _may_found(self) -> bool:
        """Rule 2 of this module, without the wait for answers."""
        c = self.core
        if not self._is_free() or (c.config.founds_with_all and self.may_hold_data()):
            return False
        own = Configuration(0, tuple(c.known[i] for i in sorted(c.own_list())))
        alike = self._alike()
        first = min((i for i in alike if own.rank(i) > 0 or c.rule.callback is not None), default=None)
        return first == c.id and c.rule.is_quorum(own, alike)

    def _all_had_time(self) -> bool:
        """With `founds_with_all`, the rounds are for members that joined later. They are in no list, but dial."""
        c = self.core
        known = {i for i, member in c.known.items() if member.addr} - {c.id}
        return self.round > DISCOVERY_ROUNDS or (known <= self.facts.keys() and not c.config.founds_with_all)

    def _found_anew_if_nothing_left(self) -> None:
        """Rule 3 of this module."""
        c = self.core
        everyone = self._everyone()
        asking = {
            i: f.hello.incarnation
            for i, f in self.facts.items()
            if i in everyone and f.round == self.round and (f.hello.phase, f.hello.cluster) == (ASKING, c.cluster)
        }
        holds_state = any(f.hello.phase in IN_CLUSTER for f in self.facts.values())
        if holds_state or everyone.difference(asking, (c.id,)) or everyone.isdisjoint(self._lists()):
            return
        if self._complete != asking:
            self._complete = asking
            self._next_round()
            return
        members = self._common_list(everyone)
        if c.id == min((m.node_id for m in members if m.rank > 0 or c.rule.callback is not None), default=-1):
            self._found(members, lineage.after(c.cluster, c.lineage), True)

    def _lists(self) -> dict[int, Configuration]:
        """What this node and others who ask in its cluster remember of its lists."""
        asking = {i: f.hello for i, f in self.facts.items() if f.hello.phase == ASKING}
        lists = {i: hello.configuration for i, hello in asking.items() if hello.cluster == self.core.cluster}
        lists[self.core.id] = self._remembered()
        return {i: one for i, one in lists.items() if one.members}

    def _everyone(self) -> set[int]:
        """All who may hold state by the lists that count: those of this node's list, of their lists, and so on.

        (The list of a stranger, who was taken off long ago, says nothing.)
        """
        lists = self._lists()
        mine = lists.get(self.core.id)
        todo = set(mine.ids()) if mine is not None else {i for one in lists.values() for i in one.ids()}
        everyone: set[int] = set()
        while todo:
            node_id = todo.pop()
            everyone.add(node_id)
            todo |= lists.get(node_id, EMPTY).ids() - everyone
        return everyone

    def _common_list(self, everyone: set[int]) -> tuple[Member, ...]:
        """The list before the change that was under way when all lost their memory, if there was one.

        All come to the same list, and so to the same founder, also those who never heard of that change
        (docs/internals/consensus.md).
        """
        newest = max((one for i, one in self._lists().items() if i in everyone), key=lambda one: one.place)
        return newest.members if newest.outgoing is None else newest.outgoing

    def _next_round(self) -> None:
        self.round += 1
        for node_id in self.core.present:
            self._tell(node_id, self.round, False)

    def _tell_other_cluster(self) -> None:
        """A node that keeps nothing of its cluster is not refused. It moves under `_go_over` when that cluster ends."""
        c = self.core
        others = {
            i: f.hello.cluster
            for i, f in self.facts.items()
            if f.hello.phase in (NORMAL, RECOVERING) and f.hello.cluster not in (0, c.cluster)
        }
        if others and (c.has_marker or c.log.last_index) and not self._refusal_told:
            self._refusal_told = True
            names = ", ".join(str(i) for i in sorted(others))
            text = (
                f"this node belongs to cluster {c.cluster:016x} according to its membership file, but node "
                f"{names} belongs to {min(others.values()):016x}"
            )
            c.events.append(Refused("cluster", text))

    # ---- founding ----

    def new_id(self) -> int:
        """Return a new, unique cluster id."""
        self._attempts += 1
        return (self.core.incarnation + self._attempts * SPREAD) % 2**64 or 1

    def _found(self, members: tuple[Member, ...], origin: lineage.Lineage, anew: bool) -> None:
        c = self.core
        proposal = self._proposal = Found(self.new_id(), c.incarnation, 0, members, anew, origin)
        self._heard = {i: fact.hello.incarnation for i, fact in self.facts.items()}
        self._agree(c.id, proposal)
        self.agreed = {c.id}
        self._propose(proposal)
        self._stand_if_agreed()

    def _propose(self, proposal: Found) -> None:
        """Ask everybody heard of, each in the incarnation that was heard of.

        At a first start nobody but this node could have stood yet. Anew, others may have gone on without it: then who
        comes without a marker may have been a member, and left, but not if he was there before.
        """
        for node_id, fact in self.facts.items():
            incarnation = self._heard.get(node_id, 0) if proposal.anew else fact.hello.incarnation
            self.core.send(node_id, proposal._replace(receiver_incarnation=incarnation))

    def found_alone(self, member: Member) -> None:
        """Found a single-node cluster for forced recovery (R8)."""
        self._found((member,), (), True)

    def resume(self, marker: Marker) -> None:
        """Resume a bootstrap that this node agreed to before a crash."""
        c = self.core
        c.adopted, c.configurations = EMPTY, [marker.configuration]
        c.enter(FOUNDED)

    def _go_on_founding(self) -> None:
        """Ask again; in the founder's place, where he is silent and it can be no other cluster."""
        c = self.core
        if self._proposal is None and self._gave_up() and (self._is_bound() or not lineage.is_first(c.lineage)):
            self.agreed, self._heard = {c.id}, {}
            self._proposal = Found(c.cluster, c.incarnation, 0, c.configuration.members, True, c.lineage)
        if self._proposal is not None:
            self._propose(self._proposal)
            self._stand_if_agreed()

    def _forget_if_nothing_happened(self) -> None:
        """This node holds nothing of its cluster, and those who found it, or were in it, have forgotten too much to
        elect anybody.

        When all are there and nobody holds anything, it forgets that it has nothing to forget, and they found anew. (As
        after a crash: R6 allows that to any node without a disk.)
        """
        c = self.core
        if c.phase not in (FOUNDED, NORMAL) or c.leader is not None or c.log.last_index or c.config.durable:
            return
        others = c.configuration.ids() - {c.id}
        if not self._gave_up() or not others <= self.told.keys():
            return
        asking = {i for i in others if self.told[i] == ASKING}
        like_me = {i for i in others if self.told[i] in (FOUNDED, NORMAL) and i not in self._begun}
        if asking and asking | like_me == others and not c.rule.is_quorum(c.configuration, {c.id, *like_me}):
            c.start_over()

    def _agree(self, founder: int, m: Found) -> None:
        """Be a member of the new cluster from now on, with nothing done in it yet."""
        c = self.core
        c.cluster, c.lineage = m.cluster, m.lineage
        c.adopted = EMPTY
        c.configurations = [Configuration(0, m.members)]
        c.recovery.forget()
        self.founder = founder
        self._founded_ms = c.now
        c.events.append(Founded(m.cluster, m.anew))
        c.enter(FOUNDED)
        c.refresh()

    def on_found(self, sender: int, m: Found) -> None:
        c = self.core
        never_in_it = m.receiver_incarnation == c.incarnation or (m.anew and c.has_marker)
        if not never_in_it or c.rollback.is_asking or c.id not in {x.node_id for x in m.members}:
            return
        if m.cluster == c.cluster:
            if c.phase == FOUNDED:
                c.send(sender, FoundReply(m.cluster, m.incarnation))
            return
        if self._may_agree(m):
            self._proposal = None
            self._agree(sender, m)
            c.send(sender, FoundReply(m.cluster, m.incarnation))

    def _may_agree(self, m: Found) -> bool:
        """Whether this node is free for that cluster: in none, or in one that it comes after, or was to found one that
        came to nothing.
        """
        c = self.core
        if m.anew:
            return c.phase == WAITING or (c.phase in (ASKING, FOUNDED) and c.cluster in m.lineage)
        if c.config.founds_with_all and self.may_hold_data():
            return False
        same_list = {x.node_id: x.rank for x in m.members} == self._own_ranks()
        free = c.phase == FOUNDED and lineage.is_first(c.lineage) and self._gave_up() and not self._is_bound()
        return self._is_free() and same_list and (c.phase == WAITING or free)

    def on_found_reply(self, sender: int, m: FoundReply) -> None:
        c = self.core
        if c.phase == FOUNDED and m.cluster == c.cluster and m.incarnation == c.incarnation:
            self.agreed.add(sender)
            self._stand_if_agreed()

    def _stand_if_agreed(self) -> None:
        """A quorum will vote in this cluster and in no other: stand.

        When founding anew, better when all have agreed: who comes later has to ask what he may have forgotten.
        """
        c = self.core
        if self._proposal is None or not c.rule.is_quorum(c.configuration, self.agreed):
            return
        if not self._proposal.anew or self.agreed >= c.configuration.ids() or self._gave_up():
            self._proposal = None
            c.enter(NORMAL)
            c.elections.stand()

    # ---- for people ----

    def waits_for_all(self) -> bool:
        """Whether this node would found a cluster once every listed node has answered that it is empty."""
        return self.core.config.founds_with_all and self._is_free()

    def waiting_text(self, alive: Collection[int]) -> str:
        """What this node waits for. The host has heard of the nodes in `alive`, although they are not connected."""
        c = self.core
        if c.phase == WAITING:
            asked = (
                c.own_list() | self._silent_former_members()
                if c.config.founds
                else {i for i, member in c.known.items() if member.addr}
            )
            if c.config.hub_only:
                asked &= c.sites.hub().keys()
            unheard = _clause("not heard of", asked.difference([c.id], self.facts, alive))
            if not self._is_free():
                return f"the cluster that it left{unheard}"
            return f"a cluster to join or to found{unheard}{self._differing_lists()}"
        if c.phase == FOUNDED:
            founder = "" if self.founder is None else f" with node {self.founder}"
            return f"an election in the cluster that it founds{founder}"
        everyone = self._everyone() - {c.id}
        unheard = _clause("not heard of", everyone.difference(self.facts, c.sites.unlinked(), alive))
        astray = {i for i in everyone.intersection(self.facts) if self.facts[i].hello.cluster not in (0, c.cluster)}
        or_all = "" if c.rollback.is_asking else ", or for all members"
        holds = "has an older copy of its data directory" if c.rollback.is_asking else "holds nothing"
        return (
            f"members of cluster {c.cluster:016x} that hold its state and have at least half of all ranks{or_all}; this"
            f" node {holds}{unheard}{_clause('members of another cluster', astray)}"
        )

    def _differing_lists(self) -> str:
        """Nodes that were not started with the same list found nothing together, and nobody else would say why."""
        mine = self._own_ranks()
        lists = {i: {m.node_id: m.rank for m in f.hello.members} for i, f in self.facts.items()}
        others = [f"node {i} with {_ranks(ranks)}" for i, ranks in sorted(lists.items()) if ranks not in ({}, mine)]
        if strangers := sorted(i for i, fact in self.facts.items() if self._has_other_addresses(fact.hello)):
            lists_of = (f"node {i} with {','.join(m.addr for m in self.facts[i].hello.members)}" for i in strangers)
            return f"; started with different addresses: {', '.join(lists_of)}"
        if not others:
            return ""
        return f"; started with different lists of nodes and ranks: {', '.join(others)}, this node with {_ranks(mine)}"


def _ranks(ranks: dict[int, int]) -> str:
    return " ".join(f"{node_id}={rank}" for node_id, rank in sorted(ranks.items()))


def _clause(label: str, ids: set[int]) -> str:
    return f"; {label}: {named(ids)}" if ids else ""
