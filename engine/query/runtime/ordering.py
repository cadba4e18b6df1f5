"""Sorting and top-N selection by several keys, each with a direction and a NULL position.

Python's sort is stable, so each key takes one pass, starting with the last. Comparing single values is about four times
faster than comparing tuples. NULLs are detected by the error that their comparison raises. NaN must sort above all
numbers but raises no error, so it is detected by summing the floats.

Top-N selection uses the best value of each chunk to skip chunks that cannot contribute.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from decimal import InvalidOperation
from functools import partial
from itertools import chain, islice, pairwise
from math import isnan, isqrt
from operator import is_, itemgetter
from types import FunctionType
from typing import Any, Final

from exdbsql.schema.threads.preemption import give_way, is_scheduled, preempted, yielding

Key = tuple[int, bool, bool]
"""(position in the row, descending, NULLs first)."""

_PIECE: Final = 256
_FEW: Final = 1000
_RUN: Final = 50_000
"""Rows that one call into C sorts in a large sort. That call blocks all other threads, and any cancellation."""


def sorted_rows(rows: Sequence[Any], keys: Sequence[Key]) -> list[Any]:
    """The rows in order, in a list of its own; there is at least one key."""
    if len(rows) < 2:
        return list(rows)
    out = rows
    for at, descending, nulls_first in reversed(keys):
        if preempted:
            give_way()
        out = _sorted_by(out, at, descending, nulls_first)
    return out  # type: ignore[return-value]  # the list of the last pass


def _sorted_by(rows: Sequence[Any], at: int, descending: bool, nulls_first: bool) -> list[Any]:
    read = itemgetter(at)
    try:
        if type(read(rows[0])) is not float or not isnan(sum(map(read, rows))):
            return sorted_in_runs(rows, read, descending)
    except TypeError, InvalidOperation:
        pass
    nulls: list[Any] = []
    nans: list[Any] = []
    others: list[Any] = []
    for row in yielding(rows):
        value = row[at]
        (nulls if value is None else nans if value != value else others).append(row)  # noqa: PLR0124  NaN alone
    others = sorted_in_runs(others, read, descending)
    ordered = nans + others if descending else others + nans
    return nulls + ordered if nulls_first else ordered + nulls


def _compares_in_python(value: Any) -> bool:
    if type(value) is tuple:
        return any(map(_compares_in_python, value))
    return isinstance(type(value).__lt__, FunctionType)


def sorted_in_runs(items: Collection[Any], key: Callable[[Any], Any] | None = None, reverse: bool = False) -> list[Any]:
    """`sorted` with yield points. It sorts runs, and then merges them one key range at a time.

    That is slower than one call, so it is used only for slow comparisons, or beside the other clients of a server.
    """
    if len(items) <= _RUN // 10:
        return sorted(items, key=key, reverse=reverse)
    read = key or (lambda item: item)
    if _compares_in_python(read(next(iter(items)))):
        size = max(_FEW, 4 * isqrt(len(items)))
    elif len(items) > 4 * _RUN and is_scheduled():
        size = _RUN
    else:
        return sorted(items, key=key, reverse=reverse)
    rows = list(items)
    if reverse:
        rows.reverse()
    runs = [sorted(rows[at : at + size], key=key) for at in range(0, len(rows), size) if give_way()]
    for ordered in (runs, runs[::-1]):  # input in either order needs no merge
        if all(read(low[-1]) < read(high[0]) for low, high in pairwise(ordered)):
            return list(chain.from_iterable(ordered))[:: -1 if reverse else 1]
    samples = sorted(read(row) for run in runs for row in run[:: max(1, size // len(runs))])
    starts = [0] * len(runs)
    out: list[Any] = []
    for bound in [*samples[len(runs) :: len(runs)], max(read(run[-1]) for run in runs)]:
        give_way()
        merged: list[Any] = []
        for number, run in enumerate(runs):
            start = starts[number]
            end = starts[number] = bisect_right(run, bound, start, key=read)
            merged += run[start:end]
        merged.sort(key=key)
        out += merged
    if reverse:
        out.reverse()
    return out


class _NoCutoff:
    """Compares neither below nor above any value."""

    __lt__ = __gt__ = staticmethod(partial(is_, None))


class TopRows:
    """Top-N selection from a generator that skips the rows whose first key is beyond `cutoff`."""

    __slots__ = ("cutoff",)

    def __init__(self) -> None:
        self.cutoff: Any = _NoCutoff()

    def select(self, rows: Iterator[Any], count: int | None, keys: Sequence[Key]) -> list[Any]:
        """Return the first `count` rows in order, or all for None."""
        if not count:
            return first_rows(list(rows), count, keys)
        best: list[Any] = []
        size = max(count, _PIECE)
        while True:
            batch = list(islice(rows, size))
            best = first_rows(best + batch, count, keys)
            if len(batch) < size:
                return best
            last = best[-1][keys[0][0]]
            if last is not None:
                self.cutoff = last
            size = min(size + size // 2, max(count, _FEW) * 4)


def first_of_presorted(rows: Iterator[Any], count: int | None, keys: Sequence[Key], presorted: int) -> list[Any]:
    """Like `first_rows`, for rows that are ordered by the first `presorted` keys. It reads only as far as ties go."""
    found = list(islice(rows, count))
    if found:
        leading = itemgetter(*[key[0] for key in keys[:presorted]])
        last = leading(found[-1])
        for row in yielding(rows):
            if leading(row) != last:
                break
            found.append(row)
    return first_rows(found, count, keys)


def first_rows(rows: Sequence[Any], count: int | None, keys: Sequence[Key]) -> list[Any]:
    """Return the first `count` rows in order, or all for None."""
    if count is None or len(rows) < _FEW or count * 20 > len(rows):
        return sorted_rows(rows, keys)[:count]
    return sorted_rows(_candidates(rows, count, keys[0]), keys)[:count] if count else []


def _candidates(rows: Sequence[Any], count: int, key: Key) -> Sequence[Any]:
    """Rows among which the first `count` are, found at C speed.

    The values are cut into pieces, and of each the best one is taken. The `count`-th best of these is a bound: so many values
    at least are as good. Only pieces whose best one is are looked through.
    """
    at, descending, _ = key
    column = list(map(itemgetter(at), rows))
    size = max(16, min(_PIECE, len(rows) // (8 * count)))
    starts = range(0, len(column), size)
    best = max if descending else min
    try:
        tops = [best(column[start : start + size]) for start in starts]
        bound = sorted(tops, reverse=descending)[count - 1]
        if type(bound) is float and isnan(sum(column)):
            return rows
        pieces = [
            start for start, top in zip(starts, tops, strict=True) if (top >= bound if descending else top <= bound)
        ]
    except TypeError, InvalidOperation:  # NULL, or a numeric NaN
        return rows
    found = [i for start in pieces for i in range(start, min(start + size, len(column)))]
    if descending:
        return [rows[i] for i in found if column[i] >= bound]
    return [rows[i] for i in found if column[i] <= bound]
