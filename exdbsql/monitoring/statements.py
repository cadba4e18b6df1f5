"""Statistics per statement shape, for ``pg_stat_statements``, and the histogram of all statements' durations.

Timing is expensive beside a statement of a few microseconds. A fast call therefore earns *credit* for its shape: a
number of calls that are only counted, and assumed to take as long. The general execution path still reads the clock,
and spends credit only on calls that were fast.
"""

from bisect import bisect_left
from itertools import accumulate, pairwise
from math import ceil, inf, log, sqrt
from sys import getsizeof
from time import time
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.schema.threads.locks import new_reentrant_lock

MAX_SHAPES: Final = 5000
MAX_TEXT_BYTES: Final = 8 * 2**20
TIMED_FIRST: Final = 100
"""This many calls of a shape are timed before it earns credit."""
CREDIT: Final = 255
FAST_S: Final = 50e-6
BOUNDS_S: Final = (FAST_S, *(step / 10**digits for digits in range(4, -1, -1) for step in (1, 2.5, 5)), 10.0, 60.0)
"""The upper bounds of the buckets that the HTTP port publishes. A further bucket has no bound."""


def _subdivided(low: float, high: float) -> list[float]:
    """Bounds above `low` and up to `high`, each at most a tenth above the one before."""
    steps = ceil(log(high / low, 1.1))
    return [*(low * (high / low) ** (step / steps) for step in range(1, steps)), high]


FINE_BOUNDS_S: Final = tuple(bound for ends in pairwise((1e-7, *BOUNDS_S, 1e6)) for bound in _subdivided(*ends))
"""The upper bounds of the buckets that statements are counted in. They include `BOUNDS_S`."""
_PUBLISHED: Final = (*map(FINE_BOUNDS_S.index, BOUNDS_S), -1)


def duration_in(bucket: int) -> float:
    """The duration that represents a bucket of `FINE_BOUNDS_S`. It is within 5.5 % of each duration in the bucket."""
    low, high = FINE_BOUNDS_S[max(bucket - 1, 0)], FINE_BOUNDS_S[min(bucket, len(FINE_BOUNDS_S) - 1)]
    return float(f"{sqrt(low * high):.3g}")


class Histogram(NamedTuple):
    """The number of statements up to each of `FINE_BOUNDS_S` and in all, and the sum of their durations."""

    counts: list[int]
    sum_s: float

    def published_counts(self) -> list[int]:
        """The counts for `BOUNDS_S`, followed by that of all statements."""
        return [self.counts[bucket] for bucket in _PUBLISHED]


class ShapeKey(NamedTuple):
    """The identity of an entry. `database` is empty for the default database."""

    role_id: int
    database: str
    query_id: int


class Usage:
    """The totals of one shape. Sessions update them without a lock.

    Attributes:
        credit: how many more calls may go untimed. A session subtracts one for each.
        rows: the rows of all calls, minus one for each untimed call. Most calls thus need not change it.
        is_removed: whether a plan that refers to this object must look up its entry again.
        timed, seconds, squares, shortest, longest: the number and durations of the timed calls.
    """

    __slots__ = (
        *("_granted", "_granted_s", "_sample_s", "_taken", "credit", "is_removed", "longest", "query", "rows"),
        *("seconds", "shortest", "squares", "timed"),
    )

    def __init__(self, query: str, *, is_removed: bool = False) -> None:
        self.query = query
        self.is_removed = is_removed
        self.credit = self.rows = self.timed = self._granted = 0
        self.seconds = self.squares = self.longest = self._granted_s = self._sample_s = 0.0
        self.shortest = inf
        self._taken = 0, 0.0

    def add(self, calls: int, rows: int, seconds: float) -> None:
        """Add calls that took `seconds` together."""
        each = seconds / calls
        self.shortest, self.longest = min(self.shortest, each), max(self.longest, each)
        self.timed += calls
        self.rows += rows
        self.seconds += seconds
        self.squares += seconds * each

    def add_rest(self, rows: int, seconds: float) -> None:
        """Add a further batch of a call's result."""
        self.rows += rows
        self.seconds += seconds

    def set_credit(self, calls: int, seconds: float = 0.0) -> None:
        """Replace the remaining credit by `calls` calls of this duration."""
        self._granted += calls - self.credit
        self._granted_s += calls * seconds - self.credit * self._sample_s
        self.credit, self._sample_s = calls, seconds

    @property
    def calls(self) -> int:
        """The number of successful calls."""
        return self.timed + self._granted - self.credit

    @property
    def total_s(self) -> float:
        """The duration of all calls."""
        return self.seconds + self.untimed()[1]

    def untimed(self) -> tuple[int, float]:
        """The number of untimed calls, and their assumed seconds."""
        return self._granted - self.credit, self._granted_s - self.credit * self._sample_s

    def take_untimed(self) -> tuple[int, float]:
        """The part of `untimed` that no earlier call has returned."""
        (calls, seconds), (earlier, earlier_s) = self.untimed(), self._taken
        if calls <= earlier:
            return 0, 0.0
        self._taken = calls, seconds
        return calls - earlier, max(seconds - earlier_s, 0.0)

    def columns(self) -> dict[str, object]:
        """The figures under PostgreSQL's column names. There must be a timed call."""
        total = self.total_s
        variance = self.squares / self.timed - (self.seconds / self.timed) ** 2
        return {
            "calls": self.calls,
            "rows": self.rows + self._granted - self.credit,
            "total_exec_time": 1000 * total,
            "min_exec_time": 1000 * self.shortest,
            "max_exec_time": 1000 * self.longest,
            "mean_exec_time": 1000 * total / self.calls,
            "stddev_exec_time": 1000 * sqrt(max(variance, 0.0)),
        }


NO_USAGE: Final = Usage("", is_removed=True)
"""The entry of a plan that has not run yet."""


class StatementStatistics:
    """The entries of one node.

    Attributes:
        evictions: how often the least called tenth was removed.
        buckets, seconds: the number of statements in each bucket of `FINE_BOUNDS_S`, and their durations. Sessions add
            to them without a lock, and no reset affects them. Untimed calls are added when `histogram` is called.
    """

    def __init__(self) -> None:
        self.evictions = 0
        self.buckets, self.seconds = [0] * (len(FINE_BOUNDS_S) + 1), 0.0
        self.reset_at = time()
        self._entries: dict[ShapeKey, Usage] = {}
        self._text_bytes = 0
        self._lock = new_reentrant_lock()

    def entries(self) -> dict[ShapeKey, Usage]:
        """A copy of the entries."""
        return copy_of(self._entries)

    def histogram(self) -> Histogram:
        """The durations since the database was opened. No figure ever decreases."""
        with self._lock:
            for usage in self.entries().values():
                self._count_untimed(usage)
            return Histogram(list(accumulate(self.buckets.copy())), round(self.seconds, 6))

    def _count_untimed(self, usage: Usage) -> None:
        calls, assumed_s = usage.take_untimed()
        if calls:
            bucket = bisect_left(FINE_BOUNDS_S, min(assumed_s / calls, FAST_S))
            self.buckets[bucket] += calls
            self.seconds += assumed_s

    def usage_of(self, role_id: int, database: str, query_id: int, query: str) -> Usage:
        """Find or add the entry of a normalized statement."""
        key = ShapeKey(role_id, database, query_id)
        with self._lock:
            entries = self._entries
            if key not in entries:
                if len(entries) >= MAX_SHAPES or self._text_bytes > MAX_TEXT_BYTES:
                    self.evictions += 1
                    self.remove(sorted(entries, key=lambda one: entries[one].calls)[: len(entries) // 10])
                entries[key] = Usage(query)
                self._text_bytes += getsizeof(query)
            return entries[key]

    def remove(self, keys: list[ShapeKey]) -> None:
        """Remove entries."""
        with self._lock:
            for key in keys:
                if (usage := self._entries.pop(key, None)) is not None:
                    self._text_bytes -= getsizeof(usage.query)
                    usage.is_removed = True
                    usage.set_credit(0)
                    self._count_untimed(usage)

    def reset(self) -> None:
        """Remove all entries."""
        self.remove(list(self._entries))
        self.evictions, self.reset_at = 0, time()
