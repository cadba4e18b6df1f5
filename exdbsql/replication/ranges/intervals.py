"""Arithmetic on ranges of sequence values, which ascend or descend."""

from exdbsql.engine.txn.sequence_ledger import Interval
from exdbsql.schema.model.objects.table import Sequence


def interval_of(values: range) -> Interval:
    """The lowest and the highest value of a range that is not empty."""
    return min(values[0], values[-1]), max(values[0], values[-1])


def ends(interval: Interval, step: int) -> tuple[int, int]:
    """The first and the last value of an interval in the direction of `step`."""
    return interval if step > 0 else (interval[1], interval[0])


def through(first: int, last: int, step: int) -> range:
    """Like `range`, but `last` is included."""
    return range(first, last + (1 if step > 0 else -1), step)


def starting_at(values: range, first: int) -> range:
    """The values that do not precede `first`."""
    return values[max(0, -((values.start - first) // values.step)) :]


def step_past(value: int, last: int, step: int) -> int:
    """Advance `value` in whole steps until it follows `last`."""
    return value + max(0, (last - value) // step + 1) * step


def fitted(values: range, sequence: Sequence) -> range:
    """The part of a range that fits the current increment and bounds. It is empty if the direction has changed."""
    step = sequence.increment
    if not values or values.step * step < 0:
        return range(0)
    low, high = interval_of(values)
    first, last = ends((max(low, sequence.minimum), min(high, sequence.maximum)), step)
    return starting_at(through(values.start - values.step + step, last, step), first)
