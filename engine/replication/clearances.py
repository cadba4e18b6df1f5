"""Decides which tombstones of one table the other members do not need (R10 in docs/consensus.md).

A member *clears* a tombstone in one of three ways:

1. It has received it, through every row filter by which it takes the changes of the deleting node.
2. It has heard of no change that the deleting node had heard of, so it never had the row.
3. It takes no changes from the deleting node, and has evicted everything that this node had heard of at some time after
   the delete.

The member may have changed the row before it cleared the tombstone. Rule 3 therefore counts only once this node has
received all that the member had then, so that the conflict is noticed. The same holds for all rules if a tombstone can
win a conflict and keep its dot. The losing change would otherwise revive the row on this node only.

Clearances are kept in memory, so the members need not be online together. A member that gets the row after all learns
of the delete from a complete shipment (shipments.py).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import reduce
from operator import and_, or_

from exdbsql.engine.mvcc.version_vectors import node_of
from exdbsql.schema.base.dot_set import DotSet
from exdbsql.schema.base.knowledge import Knowledge, merged
from exdbsql.schema.base.shipment import Inventory
from exdbsql.schema.base.steps import Steps


@dataclass(slots=True)
class _Member:
    """What is known of one member.

    Attributes:
        bound: covers all that it had heard of at its last answer.
        received, unrelated: the dots that rules 1 and 2 cleared then.
        watched: this node's dots at an earlier sweep, for rule 3. Present ones would always include a recent row.
        deferred: cleared dots that become `confirmed` when this node has received `awaited`.
    """

    bound: Mapping[int, int] = field(default_factory=dict)
    received: DotSet = field(default_factory=DotSet)
    unrelated: DotSet = field(default_factory=DotSet)
    watched: DotSet = field(default_factory=DotSet)
    deferred: DotSet = field(default_factory=DotSet)
    awaited: DotSet = field(default_factory=DotSet)
    confirmed: DotSet = field(default_factory=DotSet)

    def outlived(self, inventory: Inventory, own: DotSet) -> DotSet:
        """Return the dots that rule 3 clears."""
        stored = DotSet.up_to(self.bound) - DotSet.up_to(inventory.absent)
        if not inventory.absent or stored & self.watched:
            return DotSet()
        found, self.watched = self.watched if stored & own else own, own
        return found - _of_nodes(found, _nodes(self.bound))

    def confirm(self, received_here: DotSet) -> None:
        """Let the deferred dots count if this node has caught up."""
        if self.deferred and self.awaited <= received_here:
            self.confirmed, self.deferred = self.confirmed | self.deferred, DotSet()


class Clearances:
    """The tombstones of one table that each other member has cleared."""

    def __init__(self) -> None:
        self._members: dict[int, _Member] = {}
        self._defers_all = False

    def learn(
        self, answers: Mapping[int, Inventory | None], asked_at: Mapping[int, int], own: Knowledge, *, deletes_win: bool
    ) -> Steps[None]:
        """Apply the rules to the answers of all other members. They concern only the dots that `asked_at` covers."""
        self._members = {node: self._members.get(node) or _Member() for node in answers}
        self._defers_all = deletes_win
        for node, inventory in answers.items():
            if inventory is not None:
                self._members[node].bound = inventory.knowledge.bound
        received_here = _received(own)
        for node, member in self._members.items():
            member.confirm(received_here)
            if (inventory := answers[node]) is not None:
                self._judge(member, inventory, asked_at)
                member.confirm(received_here)
                yield len(asked_at)

    def _judge(self, member: _Member, inventory: Inventory, asked_at: Mapping[int, int]) -> None:
        own, knowledge = DotSet.up_to(asked_at), inventory.knowledge
        member.received = _received(knowledge) & own
        member.unrelated = self._unrelated_to(member, asked_at) & own
        had = reduce(or_, knowledge.filtered.values(), knowledge.received)
        if member.deferred:
            member.awaited &= had  # it may have lost its rows
        else:
            member.deferred, member.awaited = member.outlived(inventory, own), had
            if self._defers_all:
                member.deferred |= member.received | member.unrelated

    def _unrelated_to(self, member: _Member, asked_at: Mapping[int, int]) -> DotSet:
        """Apply rule 2. Any node's bound that covers a delete also covers all that the deleting node had heard of."""
        found: dict[int, int] = {}
        for bound in (asked_at, *(other.bound for other in self._members.values())):
            if bound.keys().isdisjoint(member.bound.keys()):
                found = merged(found, bound)
        return DotSet.up_to(found)

    def cleared_by(self, node: int) -> DotSet:
        """Return the dots whose tombstones this node can forget as far as one member is concerned."""
        member = self._members[node]
        return member.confirmed if self._defers_all else member.confirmed | member.received | member.unrelated

    def handed_to(self, nodes: Iterable[int]) -> DotSet:
        """Return the dots that one of these members has received, and that none of them needs."""
        members = [self._members[node] for node in nodes]
        received = reduce(or_, (member.received for member in members), DotSet())
        return reduce(and_, (member.confirmed | member.received | member.unrelated for member in members), received)


def _received(knowledge: Knowledge) -> DotSet:
    """Apply rule 1. For a node whose changes also arrive unfiltered, a filtered shipment is not enough."""
    found = reduce(or_, knowledge.filtered.values(), DotSet())
    for dots in (knowledge.received, *knowledge.filtered.values()) if found else ():
        found -= _of_nodes(found, _nodes(dots.edges)) - dots
    return knowledge.received | found


def _nodes(origins: Iterable[int]) -> set[int]:
    return set(map(node_of, origins))


def _of_nodes(dots: DotSet, nodes: set[int]) -> DotSet:
    return DotSet({origin: edges for origin, edges in dots.edges.items() if node_of(origin) in nodes})
