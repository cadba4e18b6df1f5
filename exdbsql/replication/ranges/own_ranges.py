"""Gives out one node's values, and decides what the node asks of the cluster. It sends nothing itself.

1. The disk counts a value as used before the node gives it out. One write covers a batch of values.
2. The disk has a request's serial number before the request is sent, and each batch causes a request. A higher number
   in the ledger therefore proves that the disk is an older copy.
3. A node asks for another range when less than half of one is left.
4. A node gives up the ranges of another cluster.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.sequence_ledger import Holding, Interval, Ledger, range_to_wire
from exdbsql.engine.txn.sequences import AHEAD
from exdbsql.replication.ranges.grants import NEW_LEDGER, NO_HOLDING, RANGES, RangeRequest, upcoming_of
from exdbsql.replication.ranges.intervals import fitted, interval_of, starting_at
from exdbsql.replication.ranges.sizes import RangedSequence, RangedSequences
from exdbsql.schema.model.objects.table import Sequence
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.types import codec

_LARGEST_BATCH: Final = 16_384
_BATCH_SHARE: Final = 16
"""A crash loses at most this fraction of the unused values."""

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


class RangeDisk(Protocol):
    """Durable storage for the ranges of a node."""

    def read(self) -> tuple[list[Any], bool]:
        """The content, and whether it was copied since it was written."""

    def write(self, content: list[Any]) -> None:
        """Replace the content atomically and durably."""


class OwnRanges:
    """The ranges of one node. Thread-safe. A method that writes to the disk may raise OperationalError.

    Args:
        disk: None on an in-memory node.
        cluster: returns the ID of the node's cluster, or 0 if it is unknown.
        on_batch: called when a request may have become due.
        is_site: whether the node is ``hub_only``.
    """

    def __init__(
        self,
        engine: Engine,
        disk: RangeDisk | None,
        cluster: Callable[[], int],
        on_batch: Callable[[], None],
        *,
        is_site: bool = False,
    ) -> None:
        self._engine, self._disk, self._cluster, self._on_batch = engine, disk, cluster, on_batch
        self._is_site = is_site
        self._lock = new_lock()
        self._ranged = RangedSequences()
        self._saved, is_copy = ([], False) if disk is None else disk.read()
        self._stocks = {sequence_id: stock_from_wire(wire) for sequence_id, wire in self._saved}
        if is_copy:  # The original may have given out more values, and the cluster may be out of reach.
            for stock in self._stocks.values():
                stock.skip_half()

    @property
    def ranged(self) -> dict[int, RangedSequence]:
        """The committed sequences that have ranges, by ID."""
        return self._ranged.of(self._engine.dictionary, self._engine.features.has_level_6())

    def next(self, sequence: Sequence) -> int | None:
        """The next value, or None if this node has none."""
        with self._lock:
            stock = self._stock(sequence)
            batch = stock.batch or self._next_batch(stock)
            stock.batch = batch[1:]
            return batch.start if batch else None

    def _next_batch(self, stock: Stock) -> range:
        if batch := stock.take(min(stock.batch_size, stock.left // _BATCH_SHARE + 1)):
            stock.batch = batch
            self._save_batch(stock)
            stock.batch_size, stock.is_reported = min(2 * stock.batch_size, _LARGEST_BATCH), self._disk is None
            self._on_batch()
        return batch

    def _save_batch(self, stock: Stock) -> None:
        try:
            self._save()
        except BaseException:
            stock.put_back()
            raise

    def at_hand(self, sequence_id: int) -> int:
        """About how many values need neither the disk nor the cluster. This method never waits."""
        stock, ledger = self._stocks.get(sequence_id), self._engine.sequences.ledgers.get(sequence_id, NEW_LEDGER)
        return 0 if stock is None or stock.resets != ledger.resets else len(stock.batch)

    def is_exhausted(self, ranged: RangedSequence) -> bool:
        """Whether this node has no value, and can get none."""
        with self._lock:
            stock = self._stock(ranged.sequence)
            return not (stock.left or stock.is_asking or self._wanted(ranged, stock))

    def has_used_quota(self, ranged: RangedSequence) -> bool:
        """Whether this node is a confined site that gets no further range."""
        ledger = self._engine.sequences.ledgers.get(ranged.sequence.id, NEW_LEDGER)
        return ledger.holdings.get(self._engine.node_id, NO_HOLDING).used >= ranged.site_quota

    def _stock(self, sequence: Sequence) -> Stock:
        stock, cluster = self._stocks.get(sequence.id), self._cluster()
        if stock is None or cluster not in (0, stock.cluster):
            foreign = (*stock.foreign, *stock.intervals) if stock and stock.name == sequence.name else ()
            stock = self._stocks[sequence.id] = Stock(sequence.name, cluster, foreign=foreign)
        ledger = self._engine.sequences.ledgers.get(sequence.id, NEW_LEDGER)
        if stock.followed[0] is not ledger or stock.followed[1] is not sequence:
            stock.follow(self._engine.node_id, ledger, sequence)
        return stock

    def save(self) -> None:
        """Adopt and save the ranges that the log has granted."""
        with self._lock:
            for ranged in self.ranged.values():
                self._stock(ranged.sequence)
            self._save()

    def command(self) -> bytes | None:
        """The log entry with the requests that are due, if any. The node must have caught up since its start."""
        with self._lock:
            requests, ranged = [], self.ranged
            for sequence_id in sorted({*self._stocks, *ranged}):
                if (sequence := self._engine.dictionary.sequence_by_id(sequence_id)) is None:
                    self._stocks.pop(sequence_id, None)
                elif (request := self._request(sequence, ranged.get(sequence_id))) is not None:
                    requests.append(request.to_wire())
            self._save()
            return codec.pack([RANGES, *requests]) if requests else None

    def _request(self, sequence: Sequence, ranged: RangedSequence | None) -> RangeRequest | None:
        stock, size, margin = self._stock(sequence), 0, 0
        ledger = self._engine.sequences.ledgers.get(sequence.id, NEW_LEDGER)
        stock.resets = min(stock.resets, ledger.resets)  # A joining node has followed its former cluster's ledger.
        if ranged is not None:
            size, margin = self._wanted(ranged, stock), ranged.margin(upcoming_of(self._engine.sequences, sequence))
        if stock.ranges and (ranged is None or not stock.left):
            stock.clear()
        elif not size and stock.is_reported and not stock.is_asking:
            return None
        stock.serial, stock.is_asking, stock.is_reported = stock.serial + 1, True, True
        return RangeRequest(
            sequence.id, stock.cluster, stock.serial, stock.resets, size, margin, stock.intervals, stock.foreign
        )

    def _wanted(self, ranged: RangedSequence, stock: Stock) -> int:
        """The size of the range to ask for. It is 0 if the stock suffices or the sequence is exhausted."""
        values, sequence = self._engine.sequences, ranged.sequence
        ledger, upcoming = values.ledgers.get(sequence.id, NEW_LEDGER), upcoming_of(values, sequence)
        if self.has_used_quota(ranged):
            return 0
        has_more = sequence.cycle or sequence.minimum <= upcoming <= sequence.maximum
        uses_free = ledger.reset_by == self._engine.node_id if ledger.is_owed else not has_more
        if uses_free and (free := fitted(ledger.free, sequence)):
            upcoming = free.start
        elif not has_more:
            return 0
        return ranged.wanted(upcoming, stock.left, is_durable=self._disk is not None, is_site=self._is_site)

    def _save(self) -> None:
        if self._disk is not None:
            content = [[sequence_id, stock.to_wire()] for sequence_id, stock in self._stocks.items()]
            if content != self._saved:
                self._saved = []  # A write that fails may still have replaced the content.
                self._disk.write(content)
                self._saved = content

    def close(self) -> None:
        """Save the exact positions, so that a restart skips no values. No value is given out afterwards."""
        with self._lock:
            try:
                for stock in self._stocks.values():
                    stock.put_back()
                self._save()
            finally:
                self._disk, self._stocks = None, {}
