"""One node's ranges of one sequence, and how they follow the replicated ledger."""

import logging
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from exdbsql.engine.txn.sequence_ledger import Holding, Interval, Ledger, range_to_wire
from exdbsql.engine.txn.sequences import AHEAD
from exdbsql.replication.ranges.grants import NO_HOLDING
from exdbsql.replication.ranges.intervals import fitted, interval_of, starting_at
from exdbsql.schema.model.objects.table import Sequence

log = logging.getLogger("exdbsql.cluster")


class OwnRange(NamedTuple):
    """A range as it was granted, and its values that are neither used nor in the batch."""

    interval: Interval
    unused: range


@dataclass(slots=True)
class Stock:
    """The values that a node may give out. The attributes up to `ranges` are durable.

    Attributes:
        name: of the sequence, whose ID may mean another one in another cluster.
        cluster, serial, resets, foreign: as in a `RangeRequest`.
        ranges: in the order of their use.
        batch: the next values. They come from the first range, and the disk counts them as used.
        is_asking: whether this process awaits the outcome of request `serial`.
        is_reported: whether the cluster has heard from this node since it took the batch.
        followed: the ledger and the definition that `follow` saw last.
    """

    name: str
    cluster: int
    serial: int = 0
    resets: int = 0
    foreign: tuple[Interval, ...] = ()
    ranges: list[OwnRange] = field(default_factory=list)
    batch: range = range(0)
    batch_size: int = AHEAD
    is_asking: bool = False
    is_reported: bool = True
    followed: tuple[Ledger | None, Sequence | None] = (None, None)

    @property
    def left(self) -> int:
        """The number of unused values."""
        return len(self.batch) + sum(len(one.unused) for one in self.ranges)

    @property
    def intervals(self) -> tuple[Interval, ...]:
        """The ranges as they were granted."""
        return tuple(one.interval for one in self.ranges)

    def take(self, number: int) -> range:
        """Remove at most `number` values from the first range that has any. The batch must be empty."""
        self.ranges = [one for one in self.ranges if one.unused]
        if not self.ranges:
            return range(0)
        interval, unused = self.ranges[0]
        self.ranges[0] = OwnRange(interval, unused[number:])
        return unused[:number]

    def put_back(self) -> None:
        """Return the rest of the batch to its range."""
        batch, self.batch = self.batch, range(0)
        if batch:
            interval, unused = self.ranges[0]
            self.ranges[0] = OwnRange(interval, range(batch.start, unused.stop, batch.step))

    def clear(self) -> None:
        """Give up all ranges."""
        self.batch, self.ranges = range(0), []

    def skip_half(self) -> None:
        """Give up the first half of the unused values."""
        wanted = self.left // 2
        while self.left > wanted:
            self.take(self.left - wanted)

    def follow(self, node_id: int, ledger: Ledger, sequence: Sequence) -> None:
        """Adopt a grant, a reset and a changed definition. After a crash, `ledger` may be older than the stock."""
        self._follow_holding(ledger.holdings.get(node_id, NO_HOLDING), sequence)
        if sequence != self.followed[1]:
            self.put_back()
            self.ranges = [OwnRange(interval, fitted(unused, sequence)) for interval, unused in self.ranges]
        if ledger.resets > self.resets:
            self._follow_reset(node_id, ledger)
        self.name, self.followed = sequence.name, (ledger, sequence)

    def _follow_holding(self, holding: Holding, sequence: Sequence) -> None:
        if holding.serial > self.serial:
            if self.ranges:
                log.warning('the ranges of sequence "%s" come from an older copy and are discarded', self.name)
            self.clear()
            self.serial, self.is_asking = holding.serial, False
        elif holding.serial == self.serial and self.is_asking:
            self.is_asking, self.foreign = False, ()
            if holding.granted:
                self.ranges.append(OwnRange(interval_of(holding.granted), fitted(holding.granted, sequence)))

    def _follow_reset(self, node_id: int, ledger: Ledger) -> None:
        """Only the node that made a reset goes back. The others may have rows that it has not seen."""
        self.put_back()
        later = [OwnRange(interval, starting_at(unused, ledger.reset_to)) for interval, unused in self.ranges]
        self.ranges = [] if ledger.reset_by == node_id else [one for one in later if one.unused]
        self.resets = ledger.resets

    def to_wire(self) -> list[Any]:
        """The durable attributes."""
        ranges = [[*interval, *range_to_wire(unused)] for interval, unused in self.ranges]
        return [self.name, self.cluster, self.serial, self.resets, self.foreign, ranges]


def stock_from_wire(wire: list[Any]) -> Stock:
    """The inverse of `Stock.to_wire`."""
    name, cluster, serial, resets, foreign, ranges = wire
    own = [OwnRange((low, high), range(*unused)) for low, high, *unused in ranges]
    return Stock(name, cluster, serial, resets, tuple((low, high) for low, high in foreign), own)
