"""The batch form of the distances (:mod:`exdbsql.engine.query.runtime.batch_forms`).

The cache maps rows to places in blocks of vectors. It knows a row by its identity, and keeps it alive. A row never
changes, so the cache serves every snapshot and every transaction's own writes, and a commit need not update it. Each
search appends the rows that are new. The cache starts again when a fifth of its rows are dead.

The contents are immutable and are replaced as a whole, so concurrent searches need no lock.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.runtime.batch_forms import BatchForm, Request
from exdbsql.extensions.vector.acceleration import numpy
from exdbsql.extensions.vector.matrices import Block, Metric, shape_of
from exdbsql.schema.threads.preemption import give_way

_BLOCK_BYTES: Final = 8 << 20
"""A search can pause or be cancelled after each block."""
_MOST_BLOCK_ROWS: Final = 8192
_SMALL_BLOCK: Final = 256
"""A last block of fewer rows is made again together with the next rows."""
_ROW_BYTES: Final = 40
_NO_VECTOR: Final = -1
_MISSING: Final = -2


class _Part(NamedTuple):
    """Rows, and the block of those that have a vector. Their places range from `start` to `end`."""

    rows: Sequence[Row]
    block: Block | None
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class _Contents:
    """`ids` has the ascending identities of the parts' rows, and `places` has the place of each. 0 is a sentinel."""

    parts: tuple[_Part, ...]
    ids: Any
    places: Any

    @classmethod
    def empty(cls) -> _Contents:
        return cls((), numpy().zeros(1, "u8"), numpy().full(1, _MISSING))

    def find(self, ids: Any) -> Any:
        at = self.ids.searchsorted(ids, "right") - 1
        return numpy().where(self.ids[at] == ids, self.places[at], _MISSING)

    def extended(self, rows: list[Row], request: Request) -> _Contents:
        """The contents with some new rows, whose identities ascend."""
        np, parts, shape = numpy(), self.parts, shape_of(request.operand)
        start, earlier = parts[-1].end if parts else 0, list[Row]()
        if parts and len(parts[-1].rows) < _SMALL_BLOCK:
            start, earlier, parts = parts[-1].start, list(parts[-1].rows), parts[:-1]
        values = list(map(request.value_of, earlier + rows))
        fits = np.array([value is not None and shape_of(value) == shape for value in values])
        kept = [values[at] for at in np.flatnonzero(fits).tolist()]
        part = _Part(earlier + rows, shape[0](kept) if kept else None, start, start + len(kept))
        places = np.where(fits, start + fits.cumsum() - 1, _NO_VECTOR)[len(earlier) :]
        ids = _identities(rows)
        at = self.ids.searchsorted(ids)
        return _Contents((*parts, part), np.insert(self.ids, at, ids), np.insert(self.places, at, places))

    def measure(self, places: Any, metric: Metric, query: Block) -> Any:
        """The sums and the squared norms at some places. Both are NaN for a row without a vector."""
        np, count = numpy(), self.parts[-1].end
        sums, squares = np.full((2, count + 1), float("nan"))
        few = np.sort(places) if 4 * len(places) < count else None
        for _, block, start, end in self.parts:
            rows = slice(None) if few is None else few[few.searchsorted(start) : few.searchsorted(end)] - start
            if block is not None and (few is None or np.size(rows)):
                give_way()
                sums[start:end][rows] = getattr(block, metric.sums)(query, rows)
                squares[start:end][rows] = block.squares[rows]
        return sums[places], squares[places]


def _identities(rows: Sequence[Row]) -> Any:
    return numpy().fromiter(map(id, rows), "u8", len(rows))


def _block_rows(query: Block) -> int:
    return min(_MOST_BLOCK_ROWS, _BLOCK_BYTES // query.size() + 1)


class VectorCache:
    """The vectors of one column or expression of a table."""

    def __init__(self) -> None:
        self._contents = _Contents.empty()
        self._last: tuple[Sequence[Row], _Contents, Any] | None = None

    def size(self) -> int:
        """The estimated bytes."""
        return sum(
            len(rows) * _ROW_BYTES + (block.size() if block else 0) for rows, block, _, _ in self._contents.parts
        )

    def located(self, request: Request, query: Block, room: int | None) -> tuple[_Contents, Any] | None:
        """Contents that have all rows of a request, and the place of each row. None if that needs more than `room`."""
        np, rows, last = numpy(), request.rows, self._last
        if last is not None and last[0] is rows:
            return last[1:]
        contents, self._last = self._contents, None
        if len(contents.ids) > 1.25 * max(request.table_rows, len(rows)) + _SMALL_BLOCK:
            contents = self._contents = _Contents.empty()
        ids, step = _identities(rows), _block_rows(query)
        while (missing := np.flatnonzero((places := contents.find(ids)) == _MISSING)).size:
            if room is not None and len(missing) * (query.size() + _ROW_BYTES) > room:
                return None
            missing = missing[np.unique(ids[missing], return_index=True)[1]]
            for start in range(0, len(missing), step):
                give_way()
                contents = max(contents, self._contents, key=lambda one: len(one.ids))  # Another search may be ahead.
                new = missing[start : start + step]
                if new_rows := [rows[at] for at in new[contents.find(ids[new]) == _MISSING].tolist()]:
                    contents = self._contents = contents.extended(new_rows, request)
        self._last = rows, contents, places
        return contents, places


@dataclass(frozen=True, slots=True)
class NearestNeighbors(BatchForm):
    """Finds the candidates from the bounds that a metric gives."""

    metric: Metric

    def nearest(self, request: Request, count: int, descending: bool) -> list[int] | None:
        """The rows that do not certainly follow `count` others, or None without NumPy."""
        if (np := numpy()) is None:
            return None
        with np.errstate(all="ignore"):
            first, second = map(request.criterion, self._bounds(request))
            best, worst = np.minimum(first, second), np.maximum(first, second)
            if descending:
                best, worst = -worst, -best
            worst.partition(last := min(count, len(worst)) - 1)  # NaN comes last.
            positions: list[int] = np.flatnonzero(~(best > worst[last])).tolist()
            return positions

    def passing(self, request: Request) -> tuple[list[int], list[int]] | None:
        """The rows that pass at both bounds, and those that pass at one or have none. None without NumPy."""
        if (np := numpy()) is None:
            return None
        with np.errstate(all="ignore"):
            low, high = self._bounds(request)
            at_low, at_high = request.criterion(low), request.criterion(high)
            is_open = (at_low != at_high) | np.isnan(low)
            return np.flatnonzero(at_low & at_high).tolist(), np.flatnonzero(is_open).tolist()

    def _bounds(self, request: Request) -> tuple[Any, Any]:
        kind, dimensions = shape_of(request.operand)
        query = kind([request.operand])
        found = request.cache(dimensions, VectorCache).located(request, query, request.room)
        sums, squares = found[0].measure(found[1], self.metric, query) if found else self._uncached(request, query)
        return self.metric.bounds(sums, squares, query)

    def _uncached(self, request: Request, query: Block) -> Any:
        """Measure one block at a time, and keep none."""
        pieces, step = [], _block_rows(query)
        for start in range(0, len(request.rows), step):
            found = VectorCache().located(request._replace(rows=request.rows[start : start + step]), query, None)
            assert found is not None
            pieces.append(found[0].measure(found[1], self.metric, query))
        return numpy().concatenate(pieces, axis=1)
