"""Keeps the senders of a large quarantine from shipping its changes in every exchange.

A shipment repeats the quarantined changes, which clears the entries that now fit. If a table has many entries of one
sender, the node's requests name their dots as *parked*, and senders omit those. A later change of such a row still
arrives, and replaces its entry. The node asks for a *repeat* of all entries:

1. after a restart, after DDL has changed the table, or when the entry of one of their main causes is gone;
2. after a delay, which doubles with each repeat that clears no entry;
3. if the rights have changed, or any other entry of that sender is gone. After a repeat that has cleared nothing, this
   waits for a part of the delay.

All functions need the commit lock.
"""

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import NO_DOTS, DotSet
from exdbsql.schema.distribution.knowledge import MAX_RANGES, Knowledge
from exdbsql.schema.model.objects.table import Table

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

FIRST_DELAY_US: Final = 600_000_000
LONGEST_DELAY_US: Final = 86_400_000_000
_PART_OF_DELAY: Final = 10
_CAUSES: Final = 20


class _Repeat(NamedTuple):
    """The last exchange that has judged all entries of one table and sender."""

    time_us: int
    delay_us: int
    table: Table
    circumstances: object
    causes: list[str]


class Parking:
    """Decides which entries are parked."""

    def __init__(self, database: EngineState) -> None:
        self._database = database
        self._repeats: dict[tuple[int, int], _Repeat] = {}  # by table id and sender
        self._clearings = Counter[int]()  # by sender, the exchanges that have cleared an entry

    def parked(self, store: StoredTable, dots: Dots) -> DotSet:
        """Return the dots that a request for a table's changes omits."""
        found = NO_DOTS
        for sender, usage in dots.conflicts.quarantine.usage.items():
            if usage.is_large and not self._is_due(store, sender):
                known, entries = dots.knowledge, DotSet.up_to(usage.last)
                own = entries.of_origins({origin for origin in usage.last if node_of(origin) == sender})
                found |= (entries & known.judged) | (own - DotSet.up_to(known.bound))  # also future times
        return found

    def _is_due(self, store: StoredTable, sender: int) -> bool:
        last = self._repeats.get((store.definition.id, sender))
        if last is None or last.table != store.definition:
            return True
        delay = last.delay_us
        if last.circumstances != self._circumstances(sender):
            delay = 0 if delay == FIRST_DELAY_US else delay // _PART_OF_DELAY
        return abs(self._database.clock_us() - last.time_us) >= delay

    def _circumstances(self, sender: int) -> object:
        return self._clearings[sender], self._database.dictionary.access

    def note(self, pending: PreparedExchange) -> None:
        """Record which entries an exchange has cleared or judged again. Call this just before its commit."""
        cleared_senders = {sender for one in pending.live() for sender in one.aside.cleared_senders}
        self._clearings.update(cleared_senders)
        if cleared := {row for one in pending.live() for row in one.aside.cleared}:
            self._repeats = {at: one for at, one in self._repeats.items() if cleared.isdisjoint(one.causes)}
        for one in () if pending.rejections.is_retry else pending.live():
            for sender in one.senders if one.aside.withheld else ():
                self._note_repeat(one, sender, has_cleared=sender in cleared_senders)

    def _note_repeat(self, incoming: Incoming, sender: int, *, has_cleared: bool) -> None:
        table, dots = incoming.store.definition, incoming.store.distributed
        usage = dots and dots.conflicts.quarantine.usage.get(sender)
        if usage and incoming.aside.parked.of_origins(usage.last):
            return
        delay = FIRST_DELAY_US
        if (last := self._repeats.get((table.id, sender))) and usage and usage.is_large and not has_cleared:
            delay = min(2 * last.delay_us, LONGEST_DELAY_US)
        now, causes = self._database.clock_us(), [row for row, _ in incoming.aside.causes.most_common(_CAUSES)]
        self._repeats[table.id, sender] = _Repeat(now, delay, table, self._circumstances(sender), causes)


def with_parked(known: Knowledge, parked: DotSet) -> Knowledge:
    """Return the knowledge for a request. Parked gaps at the range limit are merged, which shortens it."""
    inexact = {origin for origin, edges in known.gaps.edges.items() if len(edges) >= 2 * (MAX_RANGES - 1)}
    return replace(known, gaps=known.gaps | (known.gaps.of_origins(inexact).widened(1) & parked), parked=parked)


def without_parked(target: Knowledge) -> Knowledge:
    """Return the knowledge of a request as if its node had received the parked changes."""
    if not (target.parked or target.limits):
        return target
    bound = target.parked.bound
    return replace(target, parked=NO_DOTS, limits={}) | Knowledge(bound, DotSet.up_to(bound) - target.parked)
