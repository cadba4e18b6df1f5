"""Incremental aggregates over window frames that all start at the same row.

Each value is processed once. Building a text, array or JSON result still takes time proportional to its frame.
:mod:`exdbsql.engine.query.codegen.windows` passes these to a window along with the ordinary aggregate function.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate, pairwise, repeat
from operator import add, and_, or_, xor
from typing import Any, Final

from exdbsql.engine.query.library import json_values as json
from exdbsql.engine.query.library.array_values import array_agg
from exdbsql.engine.query.library.number_values import RegressionSums
from exdbsql.engine.query.runtime.window_ranges import SKIPPED
from exdbsql.schema.memory.size_limits import check_size, checked_join
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.value_size import checked_array
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.json_text import ordered
from exdbsql.schema.values.jsonb import Jsonb

Frames = Sequence[tuple[int, int]]
Growth = Callable[[list[Any], list[int]], Iterable[Any]]
"""The aggregate of the first so many values, for each of some numbers, which grow and are none of them 0."""


@lazy_dataclass(frozen=True)
class Growing:
    """An aggregate that is computed incrementally over growing frames."""

    growth: Growth

    def over(
        self, mine: Sequence[Any], frames: Frames, function: Callable[[Sequence[Any]], Any], keeps_nulls: bool
    ) -> list[Any] | None:
        """The aggregate of each frame, or None unless the frames share a start and their ends only advance.

        Args:
            mine: the values of a partition.
            frames: the start and exclusive end of each frame.
            function: computes the aggregate of a list.
            keeps_nulls: whether NULLs are included.
        """
        start = frames[0][0]
        if any(a != start for a, _ in frames) or any(before[1] > after[1] for before, after in pairwise(frames)):
            return None
        counts = [*repeat(0, start), *_counts(mine[start:], keeps_nulls)]
        numbers = [counts[end] if end > start else 0 for _, end in yielding(frames)]
        values = [v for v in mine[start:] if v is not SKIPPED and (keeps_nulls or v is not None)]
        wanted = sorted(set(numbers) - {0})
        results = dict(zip(wanted, self.growth(values, wanted), strict=True))
        results[0] = function([])
        return [results[n] for n in numbers]


def _counts(mine: Sequence[Any], keeps_nulls: bool) -> Iterator[int]:
    """How many of the first 0, 1, 2, ... values count."""
    return accumulate((v is not SKIPPED and (keeps_nulls or v is not None) for v in mine), initial=0)


def _pieces(values: Sequence[Any], counts: Sequence[int]) -> Iterator[Sequence[Any]]:
    """What each number adds to the one before it."""
    return (values[a:b] for a, b in pairwise(yielding((0, *counts))))


def _texts(pairs: list[Any], counts: list[int]) -> Iterator[str | bytes]:
    text = empty = pairs[0][0][:0] if pairs else ""
    pairs = pairs[: max(counts, default=0)]
    check_size(sum(len(value) + len(separator or "") for value, separator in pairs))
    parts = [pairs[0][0], *[(separator or empty) + value for value, separator in pairs[1:]]] if pairs else []
    for piece in _pieces(parts, counts):
        text += empty.join(piece)
        yield text


def _documents(first: str, last: str, part: Callable[[Any], str], head: Callable[[str], str] = str) -> Growth:
    """Texts of documents: `part` gives that of a value, `head` what it is where it is the first."""

    def grow(values: list[Any], counts: list[int]) -> Iterator[str]:
        text = first
        for n, piece in enumerate(_pieces(values, counts)):
            parts = [part(v) for v in piece]
            text += checked_join(", ", parts if n else [head(parts[0]), *parts[1:]])
            yield text + last
            text += ", "

    return grow


def _arrays(values: list[Any], counts: list[int]) -> Iterator[Array | None]:
    if any(isinstance(v, Array) for v in values):
        return (array_agg(values[:n]) for n in counts)  # each is an array of more dimensions
    checked_array(tuple(values[: max(counts, default=0)]))
    return (Array.of_scalars(tuple(values[:n])) for n in yielding(counts))


def _nodes(values: list[Any], counts: list[int]) -> Iterator[Jsonb]:
    nodes: list[Any] = []
    for piece in _pieces(values, counts):
        nodes += json.jsonb_build_array(*piece).root
        yield Jsonb.of_root(list(nodes))


def _members(values: list[Any], counts: list[int]) -> Iterator[Jsonb]:
    members: dict[str, Any] = {}
    for piece in _pieces(values, counts):
        members.update(map(json.member_node, piece))
        yield Jsonb.of_root(ordered(members.items()))


def _regressions(kind: str) -> Growth:
    def grow(pairs: list[Any], counts: list[int]) -> Iterator[float | None]:
        sums = RegressionSums()
        for piece in _pieces(pairs, counts):
            sums.add(piece)
            yield sums.result(kind)

    return grow


def _accumulated(combine: Callable[[Any, Any], Any]) -> Growth:
    def grow(values: list[Any], counts: list[int]) -> Iterator[Any]:
        sums = list(accumulate(values, combine))
        return (sums[n - 1] for n in counts)

    return grow


def _mean_intervals(values: list[Interval], counts: list[int]) -> Iterator[Interval]:
    sums = list(accumulate(values, add, initial=Interval()))
    return (sums[n] / n for n in yielding(counts))


REGRESSIONS: Final = (
    *("corr", "covar_pop", "covar_samp", "regr_avgx", "regr_avgy", "regr_intercept", "regr_r2", "regr_slope"),
    *("regr_sxx", "regr_sxy", "regr_syy"),
)
GROWING: Final[dict[str, Growing]] = {
    name: Growing(growth)
    for name, growth in {
        "string_agg": _texts,
        "array_agg": _arrays,
        "json_agg": _documents("[", "]", json.json_element, lambda text: text.removeprefix("\n ")),
        "jsonb_agg": _nodes,
        "json_object_agg": _documents("{ ", " }", json.json_member),
        "jsonb_object_agg": _members,
        "any_value": lambda values, counts: repeat(values[0], len(counts)) if counts else (),
        "regr_count": lambda values, counts: counts,
        "bit_and": _accumulated(and_),
        "bit_or": _accumulated(or_),
        "bit_xor": _accumulated(xor),
        "sum_interval": _accumulated(add),
        "avg_interval": _mean_intervals,
        **{name: _regressions(name) for name in REGRESSIONS},
    }.items()
}
"""By the aggregate's name, or by the function that computes it where one name has several."""
