"""Removes the tombstones of a DISTRIBUTED table. Every function and step needs the commit lock.

A tombstone that all members have cleared is *forgotten*, which raises the table's floor. A node without
links to some members cannot ask them. It *evicts* the tombstones that it has handed to its neighbours, which pass them on.

`Clearances` decides which tombstones of one table the other members do not need (R10 in docs/internals/consensus.md).
A member *clears* a tombstone in one of three ways:

1. It has received it, through every row filter by which it takes the changes of the deleting node.
2. It has heard of no change that the deleting node had heard of, so it never had the row.
3. It takes no changes from the deleting node, and has evicted everything that this node had heard of at some time after
   the delete.

An abandoned filter, or one old row that stays, would hold tombstones for ever. After a *grace period*, one filter is
therefore enough for rule 1, and any eviction for rule 3. A node that has evicted rows itself grants this to nobody,
because it cannot make complete shipments.

The member may have changed the row before it cleared the tombstone. Rule 3 therefore counts only once this node has
received all that the member had then, so that the conflict is noticed. The same holds for all rules if a tombstone can
win a conflict and keep its dot. The losing change would otherwise revive the row on this node only. Changes that no
member stores any more are not awaited. A table with counters waits too, so that it can list the dropped amounts.

Clearances are kept in memory, so the members need not be online together. A member that gets the row after all learns
of the delete from a complete shipment (shipments.py).
"""

from collections.abc import Collection, Container, Iterable, Mapping
from dataclasses import field
from functools import reduce
from operator import and_, or_
from typing import TYPE_CHECKING, Final

from exdbsql.engine.distributed.eviction import altered_during, evict_keys
from exdbsql.engine.distributed.pieces import pieces
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers, covers_all
from exdbsql.engine.mvcc.tables.commit_outlines import forget_swept_notes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge, merged
from exdbsql.schema.distribution.shipment import Inventory
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_COST_ON_DISK: Final = 4
"""Looking up or removing a tombstone on disk costs as much as so many narrow rows of an exchange."""

GRACE_ANSWERS: Final = 8640
"""The grace period is between one and two times this many answers of a member. They take a day while it is connected."""


@lazy_dataclass()
class _Grace:
    """Delays a growing set of dots by the grace period."""

    answers: int = 0
    waiting: DotSet = field(default_factory=DotSet)
    expired: DotSet = field(default_factory=DotSet)

    def expired_among(self, dots: DotSet) -> DotSet:
        """Count an answer, and return those of its dots that were present a grace period ago."""
        if self.answers % GRACE_ANSWERS == 0:
            self.expired, self.waiting = self.waiting, dots
        self.answers += 1
        return self.expired & dots


@lazy_dataclass()
class _Member:
    """What is known of one member.

    Attributes:
        knowledge: as of its last answer.
        received, unrelated: the dots that rules 1 and 2 cleared then.
        overdue: the dots that rule 1 cleared after the grace period.
        lacking: this node's gaps in which the member stored nothing then.
        watched: this node's dots at an earlier sweep, for rule 3. Present ones would always include a recent row.
        deferred: cleared dots that become `confirmed` when this node has received `awaited`.
        is_confined: its answers clear nothing for trusted members.
    """

    knowledge: Knowledge = field(default_factory=Knowledge)
    received: DotSet = field(default_factory=DotSet)
    unrelated: DotSet = field(default_factory=DotSet)
    overdue: DotSet = field(default_factory=DotSet)
    lacking: DotSet = field(default_factory=DotSet)
    watched: DotSet = field(default_factory=DotSet)
    deferred: DotSet = field(default_factory=DotSet)
    awaited: DotSet = field(default_factory=DotSet)
    confirmed: DotSet = field(default_factory=DotSet)
    filter_grace: _Grace = field(default_factory=_Grace)
    eviction_grace: _Grace = field(default_factory=_Grace)
    is_confined: bool = False

    def outlived(self, inventory: Inventory, own: DotSet, expired: DotSet) -> DotSet:
        """Return the dots that rule 3 clears. The grace period of `expired` is over."""
        if not inventory.absent:
            return DotSet()
        stored = DotSet.up_to(self.knowledge.bound) - DotSet.up_to(inventory.absent)
        found = expired
        if not stored & self.watched:
            found, self.watched = self.watched if stored & own else own, own
        return found - _of_nodes(found, _nodes(self.knowledge.bound))

    def confirm(self, received_here: DotSet) -> None:
        """Let the deferred dots count if this node has caught up."""
        if self.deferred and self.awaited <= received_here:
            self.confirmed, self.deferred = self.confirmed | self.deferred, DotSet()


class Clearances:
    """The tombstones of one table that each other member has cleared."""

    def __init__(self) -> None:
        self._members: dict[int, _Member] = {}
        self._defers_all = False
        self._own = DotSet()  # the dots that the last answers concern
        self._own_filter_grace = _Grace()

    def learn(
        self,
        answers: Mapping[int, Inventory | None],
        asked_at: Mapping[int, int],
        own: Knowledge,
        *,
        defers_all: bool,
        confined: Container[int] = (),
    ) -> Steps[None]:
        """Apply the rules to the answers of all other members. They concern only the dots that `asked_at` covers."""
        self._members = {node: self._members.get(node) or _Member() for node in answers}
        self._defers_all, self._own = defers_all, DotSet.up_to(asked_at)
        for node, inventory in answers.items():
            if inventory is not None:
                member, theirs = self._members[node], inventory.knowledge
                member.knowledge, member.is_confined = theirs, node in confined
                member.lacking = own.gaps - (theirs.offered - DotSet.up_to(inventory.absent))
        lost = reduce(and_, (member.lacking for member in self._members.values()), own.gaps)
        received_here = _received(own) | self._own_filter_grace.expired_among(own.offered) | lost
        for node, member in self._members.items():
            member.confirm(received_here)
            if (inventory := answers[node]) is not None:
                self._judge(member, inventory, asked_at, has_grace=not own.evicted)
                member.confirm(received_here)
                yield len(asked_at)

    def _judge(self, member: _Member, inventory: Inventory, asked_at: Mapping[int, int], *, has_grace: bool) -> None:
        own, knowledge = self._own, inventory.knowledge
        member.received = _received(knowledge) & own
        member.unrelated = self._unrelated_to(member, asked_at) & own
        expiring = own if has_grace else DotSet()
        member.overdue = member.filter_grace.expired_among(knowledge.offered & expiring)
        expired = member.eviction_grace.expired_among(expiring)
        if member.deferred:
            member.awaited &= knowledge.offered  # it may have lost its rows
        else:
            member.deferred, member.awaited = member.outlived(inventory, own, expired), knowledge.offered
            if self._defers_all:
                member.deferred |= member.received | member.unrelated | member.overdue

    def _unrelated_to(self, member: _Member, asked_at: Mapping[int, int]) -> DotSet:
        """Apply rule 2. Any node's bound that covers a delete also covers all that the deleting node had heard of."""
        found: dict[int, int] = {}
        others = (other for other in self._members.values() if member.is_confined or not other.is_confined)
        for bound in (asked_at, *(other.knowledge.bound for other in others)):
            if bound.keys().isdisjoint(member.knowledge.bound.keys()):
                for origin, counter in bound.items():  # `merged` would copy the result for each member.
                    if counter > found.get(origin, 0):
                        found[origin] = counter
        return DotSet.up_to(found)

    def cleared_by(self, node: int, epoch: bytes) -> DotSet:
        """Return the dots whose tombstones this node can forget as far as one member is concerned, in this epoch."""
        member = self._members[node]
        if self._defers_all:
            return member.confirmed
        bookmarked = member.knowledge.gaps - member.knowledge.with_bookmark(epoch).gaps
        return member.confirmed | member.received | member.unrelated | member.overdue | bookmarked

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


def inventory_of(database: EngineState, store: StoredTable, dots: Dots) -> Inventory:
    """Return what this node has of a table."""
    knowledge = dots.knowledge
    absent = {}
    if knowledge.evicted:
        absent = dots.vector | {origin: counter - 1 for origin, counter in dots.storage.oldest().items()}
    return Inventory(knowledge, form_of(store, database.dictionary), absent)


def check_unaltered(store: StoredTable, dots: Dots) -> None:
    """Raise ConflictError if DDL has replaced a table."""
    if store.is_obsolete or store.distributed is not dots:
        raise altered_during("a sweep", store)


def sweep(
    database: EngineState,
    store: StoredTable,
    clearances: Clearances,
    asked_at: Mapping[int, int],
    members: Mapping[int, Inventory | None],
    neighbours: Collection[int],
) -> Steps[None]:
    """Remove the tombstones that the members' answers, and their earlier ones, permit."""
    dots, forms = store.distributed, (None, form_of(store, database.dictionary))
    assert dots is not None
    answers = {node: one if one is not None and one.form in forms else None for node, one in members.items()}
    yield from clearances.learn(
        answers,
        asked_at,
        dots.knowledge,
        defers_all=store.definition.on_conflict.uses_clock or store.definition.has_row_states,
        confined=database.dictionary.access.admissions,
    )
    cleared = DotSet.up_to(dots.vector)
    for node in members:
        cleared &= clearances.cleared_by(node, dots.epoch)
    yield from forget(database, store, [(yield from _cleared_prefix(store, dots, cleared))])
    linked = [node for node in members if node in neighbours]
    if len(linked) < len(members):
        handed = yield from _cleared_prefix(store, dots, clearances.handed_to(linked))
        yield from _evict(database, store, dots, handed)
    forget_swept_notes(dots)


def _cleared_prefix(store: StoredTable, dots: Dots, cleared: DotSet) -> Steps[dict[int, int]]:
    """Return a vector that covers only cleared tombstones. It crosses the gaps of `cleared` that have no tombstone."""
    epoch, cleared = dots.epoch, cleared | DotSet.up_to(dots.swept)
    prefix = cleared.bound
    for origin, gaps in (DotSet.up_to(prefix) - cleared).edges.items():
        for _, block in dots.storage.blocks_between({origin: gaps[0]}, {origin: gaps[-1]}):
            needed = [at for at, key in block.items() if (origin, at) not in cleared and store.newest(key) is None]
            yield len(block)
            if needed:
                prefix[origin] = min(prefix[origin], min(needed) - 1)
                break
    return prefix if dots.epoch == epoch else {}


def forget(database: EngineState, store: StoredTable, vectors: Iterable[Mapping[int, int]]) -> Steps[int]:
    """Forget the tombstones that all vectors cover, and return their number."""
    dots, total = store.distributed, 0
    assert dots is not None
    known = dict(dots.vector)
    for vector in vectors:
        known = {origin: min(counter, vector.get(origin, 0)) for origin, counter in known.items()}
    if covers_all(dots.swept, known):
        return 0

    def log(vector: Mapping[int, int]) -> None:
        if database.redo is not None:
            database.redo.tombstones(store, vector)

    for cost, count in dots.forget_tombstones(store, known, log):
        total += count
        yield (cost + count) * _COST_ON_DISK if store.is_on_disk else cost
    return total


def _evict(database: EngineState, store: StoredTable, dots: Dots, handed: Mapping[int, int]) -> Steps[None]:
    if covers_all(dots.swept, handed):
        return
    epoch = dots.epoch
    for keys in pieces(key for _, block in dots.storage.blocks_between(dots.swept, handed) for key in block.values()):
        found = zip(keys, dots.get_many(keys), strict=True)
        gone = {key: dot for key, dot in found if dot and covers(handed, dot) and store.newest(key) is None}
        evict_keys(database, store, gone, ())
        yield len(keys)
        if dots.epoch != epoch:
            return
    dots.swept = merged(dots.swept, handed)
