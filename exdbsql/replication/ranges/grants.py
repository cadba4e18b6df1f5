"""Applies the log entries that grant ranges. All nodes compute the same ledgers (R2).

1. A range is taken at the sequence's position, like a block.
2. A reset never leaves the position before a range that a node holds, because that node may be offline.
3. The node that made a reset gets a range that starts at the new value. If another node holds that value, no node goes
   back. The exception is a restart of a sequence that fills only LOCAL tables, whose rows never meet.
4. The first request after a restore or a forced recovery skips a margin, because grants may have been lost. So does a
   request whose foreign ranges this cluster has not skipped, as for a sequence that was lost and created again.
5. A confined site moves a sequence by at most its quota between two resets, and can keep only what it holds.
"""

from contextlib import suppress
from operator import index
from typing import Any, Final, NamedTuple

from exdbsql.engine.txn.sequence_ledger import Holding, Interval, Ledger
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.replication.ranges.intervals import ends, fitted, interval_of, step_past, through
from exdbsql.replication.ranges.sizes import fills_only_local_tables
from exdbsql.schema.errors import DataError, ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Sequence

RANGES: Final = "ranges"
NEW_LEDGER: Final = Ledger()
NO_HOLDING: Final = Holding()
_NO_NODE: Final = -1


class RangeRequest(NamedTuple):
    """A node's report of its ranges of one sequence.

    Attributes:
        cluster: the ID of the node's cluster.
        serial: higher than that of the node's earlier requests.
        resets: the resets that the node has followed. The request is void if there are more.
        size: the number of further values that the node wants, or 0.
        margin: the number of values that rule 4 skips.
        kept: the ranges that the node still uses. It releases all others.
        foreign: the ranges that it got from another cluster. Its rows may have these keys.
        quota: the limit of rule 5, which the gate adds, or None.
    """

    sequence_id: int
    cluster: int
    serial: int
    resets: int
    size: int
    margin: int
    kept: tuple[Interval, ...]
    foreign: tuple[Interval, ...]
    quota: int | None = None

    def to_wire(self) -> list[Any]:
        """The form in a log entry."""
        return [*self[:-1]] if self.quota is None else [*self]


def read_request(wire: Any) -> RangeRequest:
    """Decode a request. Raises ProtocolError if it is malformed."""
    try:
        numbers, (kept, foreign, *quota) = wire[:6], wire[6:]
        intervals = (tuple((index(low), index(high)) for low, high in some) for some in (kept, foreign))
        return RangeRequest._make([*map(index, numbers), *intervals, index(*quota) if quota else None])
    except (TypeError, ValueError, KeyError) as problem:
        raise ProtocolError(f"malformed request for a sequence range: {problem}") from problem


def upcoming_of(values: SequenceValues, sequence: Sequence) -> int:
    """The value at which the next range starts."""
    position = values.position(sequence.id)
    return sequence.start if position is None else position[0]


def grant(values: SequenceValues, sequence: Sequence, node_id: int, request: RangeRequest) -> None:
    """Record a node's request and its outcome in the ledger."""
    ledger = values.ledgers.get(sequence.id, NEW_LEDGER)
    former, used = ledger.holdings.get(node_id, NO_HOLDING), 0
    if request.resets != ledger.resets or request.serial <= former.serial:
        return
    has_lost_grants = ledger.cluster not in (0, request.cluster)
    has_lost_grants |= request.quota is None and _reuses(values, sequence, node_id, request.foreign)
    if has_lost_grants:
        _take(values, sequence, request.margin)
    if request.quota is not None:
        request, used = _within_quota(values, sequence, request, former, request.quota)
    if has_lost_grants or request.foreign:
        _move_past(values, sequence, request.foreign)
        ledger = ledger._replace(free=range(0), is_owed=False)
    granted = range(0)
    if request.size > 0:
        ledger, granted = _next_range(values, sequence, ledger, node_id, request.size)
    holding = Holding(request.serial, (*request.kept, interval_of(granted)) if granted else request.kept, granted, used)
    values.ledgers[sequence.id] = ledger._replace(
        cluster=request.cluster, holdings={**ledger.holdings, node_id: holding}
    )


def _within_quota(
    values: SequenceValues, sequence: Sequence, request: RangeRequest, former: Holding, quota: int
) -> tuple[RangeRequest, int]:
    """Apply rule 5. Return the request, and what the site has used with it."""
    step, upcoming, left = sequence.increment, upcoming_of(values, sequence), max(0, quota - former.used)
    skips = {one: max(0, (_past(upcoming, one, step) - upcoming) // step) for one in request.foreign}
    foreign = tuple(one for one, skip in skips.items() if skip <= left)
    skipped = max((skips[one] for one in foreign), default=0)
    kept, size = tuple(one for one in former.intervals if one in request.kept), min(request.size, left - skipped)
    return request._replace(size=size, kept=kept, foreign=foreign), former.used + skipped + size


def _reuses(values: SequenceValues, sequence: Sequence, node_id: int, foreign: tuple[Interval, ...]) -> bool:
    """Whether some of these values are yet to be granted, or are held by another node."""
    step, upcoming = sequence.increment, upcoming_of(values, sequence)
    holdings = values.ledgers.get(sequence.id, NEW_LEDGER).holdings
    held = [one for holder, holding in holdings.items() if holder != node_id for one in holding.intervals]
    return any(
        through(upcoming, ends((low, high), step)[1], step)
        or any(low <= last and first <= high for first, last in held)
        for low, high in foreign
    )


def _next_range(
    values: SequenceValues, sequence: Sequence, ledger: Ledger, node_id: int, size: int
) -> tuple[Ledger, range]:
    free = fitted(ledger.free, sequence)
    if ledger.is_owed:
        free = free or _take(values, sequence, size)
        if node_id == ledger.reset_by:
            return ledger._replace(free=free[size:], is_owed=False), free[:size]
    if (taken := _take(values, sequence, size)) or ledger.is_owed:
        return ledger._replace(free=free), taken
    return ledger._replace(free=free[size:]), free[:size]  # A RESTART has freed values of an exhausted sequence.


def _take(values: SequenceValues, sequence: Sequence, number: int) -> range:
    if number > 0:
        with suppress(DataError):
            return values.take(sequence, number)
    return range(0)


def _move_past(values: SequenceValues, sequence: Sequence, intervals: tuple[Interval, ...]) -> None:
    step = sequence.increment
    upcoming = former = upcoming_of(values, sequence)
    for interval in intervals:
        upcoming = _past(upcoming, interval, step)
    if upcoming != former:
        values.set(sequence.id, upcoming, step)


def _past(upcoming: int, interval: Interval, step: int) -> int:
    """Keep a whole step, because a new increment counts from one step before the position."""
    return step_past(upcoming, ends(interval, step)[1] + step - step // abs(step), step)


def note_reset(values: SequenceValues, dictionary: Dictionary, sequence: Sequence, node_id: int) -> None:
    """Apply rules 2 and 3 after a node has created, set or restarted a sequence."""
    ledger, first, step = values.ledgers.get(sequence.id, NEW_LEDGER), upcoming_of(values, sequence), sequence.increment
    held = [(one, holder) for holder, holding in ledger.holdings.items() for one in holding.intervals]
    _move_past(values, sequence, tuple(one for one, _ in held))
    free = _free_from(held, node_id, first, step)
    if free is None and first == sequence.start and fills_only_local_tables(dictionary, sequence):
        free = range(first, upcoming_of(values, sequence), step)
    values.ledgers[sequence.id] = ledger._replace(
        resets=ledger.resets + 1,
        reset_by=_NO_NODE if free is None else node_id,
        reset_to=first,
        is_owed=free is not None,
        free=free or range(0),
        holdings={holder: one._replace(used=0) for holder, one in ledger.holdings.items()},
    )


def _free_from(held: list[tuple[Interval, int]], node_id: int, first: int, step: int) -> range | None:
    """The values from `first` on that a node may use: empty after all holdings, and None within another node's."""
    own = [(one, holder) for one, holder in held if holder == node_id and one[0] <= first <= one[1]]
    for interval, holder in own or sorted(held, reverse=step < 0):
        start, last = ends(interval, step)
        if rest := through(first, last, step):
            return rest if holder == node_id else range(first, start, step) or None
    return range(0)
