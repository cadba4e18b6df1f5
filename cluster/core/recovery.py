"""Restores a safe term on a node that starts without its log (diskless recovery, R6 a).

The node asks all others. Those that are not recovering answer with their term, their member list and the asker's
incarnation. Answers are counted against the newest of these lists by term and index (docs/internals/consensus.md). The marker's
list only says which nodes to ask, because it may never have been committed. When the answers reach half of the total
rank, the node adopts the highest term and counts as having voted in it. It is then `recovering` until the entry that a
leader appends for this incarnation is committed locally.

A joining node does the same, because it may have been a member before and lost its state.

A quorum callback always counts the node that calls it, so the asker cannot tell whether other nodes are a quorum
without it. The leader therefore names such a quorum. Its answers suffice too, because it intersects every other quorum.

Recovery is also safe during a change of members, by the invariants I1 to I8 of R7.

Claim: Let c lead term t with confirmed votes V, counted in configuration E. Let a node ask later and get answers A
that are a half of every list of D, the newest configuration named in A. Then A intersects V, or an answer has a term of
at least t.

Let P precede E in c's log. By I1, P was committed before V was confirmed. The cases are:

1. D precedes P. The successor of D was committed by a quorum of a list of D, so a node in A acknowledged it. By I6 that
   node would have named a configuration newer than D. This is a contradiction.
2. D is P, E or another successor of P. Then D and E share a list, in which the half A intersects the quorum V.
3. D is newer than E, and its predecessor is newer than P. If that predecessor is E, the two share a list as in case 2.
   If E was never committed, another successor of P was committed in a term above t, since c lacks it. D was appended
   later, so the answer that names D has a term above t.
4. D is newer than E, and its predecessor is older than P. Then D competes with a committed configuration, up to P, that
   D's leader lacked. D's term is below the term of that commit, so D is older than E. This is a contradiction.

The claim replaces the lemma of R6. Raft's usual argument for joint configurations then gives I8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.messages import Answer, Ask, KnownQuorum
from exdbsql.cluster.core.phases import ASKING, LEADER, NORMAL, RECOVERING, UNKNOWN

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


class Recovery:
    """Sends and answers recovery requests."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.answers: dict[int, int] = {}
        self.newest: Configuration | None = None
        """The newest list that an answer named."""
        self._quorum: KnownQuorum | None = None
        self._ask_at = 0

    def start(self) -> None:
        """Begin to ask; the cluster's id is known, the member list perhaps."""
        self.forget()
        self._ask_at = 0
        self.core.enter(ASKING)

    def forget(self) -> None:
        """Discard all answers."""
        self.answers.clear()
        self.newest = self._quorum = None

    def tick(self) -> None:
        c = self.core
        if c.phase == ASKING and c.now >= self._ask_at:
            self._ask_at = c.now + c.config.retry_ms
            c.broadcast(Ask(c.cluster, c.incarnation))

    def ask(self, node_id: int) -> None:
        """A connection opened: ask at once."""
        c = self.core
        if c.phase == ASKING:
            c.send(node_id, Ask(c.cluster, c.incarnation))

    def on_ask(self, sender: int, m: Ask) -> None:
        c = self.core
        if c.role == LEADER:
            c.leading.learn_incarnation(sender, m.incarnation)
        if c.phase == NORMAL:
            c.send(sender, Answer(c.cluster, m.incarnation, c.term, c.configuration))
        if c.role == LEADER and c.rule.callback is not None:
            self._name_quorum(sender, m.incarnation)

    def _name_quorum(self, asker: int, incarnation: int) -> None:
        """Tell the asker which members can answer it, if they are a quorum."""
        c = self.core
        ids = c.leading.answering() - {asker} - {i for i, p in c.leading.progress.items() if p.recovering}
        if c.rule.is_quorum(c.configuration, ids):
            members = tuple(member for i in sorted(ids) if (member := c.configuration.member(i)) is not None)
            c.send(asker, KnownQuorum(c.cluster, incarnation, c.configuration, members))

    def on_known_quorum(self, sender: int, m: KnownQuorum) -> None:
        c = self.core
        if c.phase == ASKING and m.asker_incarnation == c.incarnation and sender in {x.node_id for x in m.members}:
            self._quorum = m
            if self.suffices():
                self.complete()

    def on_answer(self, sender: int, m: Answer) -> None:
        c = self.core
        if c.phase != ASKING or not self.is_for_me(m):
            return
        self.answers[sender] = max(m.term, self.answers.get(sender, 0))
        if m.configuration.members and (self.newest is None or m.configuration.place > self.newest.place):
            c.adopted = self.newest = m.configuration
            c.refresh()
        if self.suffices():
            self.complete()

    def is_for_me(self, m: Answer) -> bool:
        """Only answers to this incarnation count."""
        return m.asker_incarnation == self.core.incarnation

    def suffices(self) -> bool:
        """Whether the answers intersect every quorum."""
        c, newest, quorum = self.core, self.newest, self._quorum
        if newest is None:
            return False
        answered = self.answers.keys() - {c.id}
        if c.rule.is_half(newest, answered):
            return True
        if quorum is None or quorum.configuration != newest:
            return False
        return all(member.node_id in answered for member in quorum.members)

    def complete(self) -> None:
        """Adopt the highest reported term and count as having voted in it."""
        c = self.core
        c.term = max(c.term, *self.answers.values())
        c.vote_for(UNKNOWN, 0)
        c.enter(RECOVERING)
        c.membership.ask_to_join()

    def on_mark(self, entry: Entry) -> None:
        """A RECOVERY entry is committed here."""
        c = self.core
        if c.phase == RECOVERING and entry.node_id == c.id and entry.incarnation == c.incarnation:
            c.adopted = c.configurations[-1]
            c.enter(NORMAL)
