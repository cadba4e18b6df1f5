"""A stable external merge sort: each full work area becomes a sorted *run* in a file, and the runs are merged."""

from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, groupby, islice, takewhile
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.query.runtime.ordered_rows import merged
from exdbsql.engine.query.runtime.ordering import Key, TopRows, first_rows, sorted_rows
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.engine.query.runtime.spilling.work_area import WorkArea
from exdbsql.schema.threads.preemption import yielding

BY_NUMBER: Final[Sequence[Key]] = ((0, False, False),)
"""The order of rows that begin with an integer."""

_LEAST_MERGED_RUNS: Final = 4
_SPARE_ROWS: Final = 256


class Sorter:
    """Collects rows and returns them in order."""

    def __init__(self, area: WorkArea, keys: Sequence[Key]) -> None:
        self._area, self._keys = area, keys
        self._held: list[Any] = []
        self._held_bytes, self._block_bytes = 0, 1
        self._file: RowFile | None = None
        self._runs: list[range] = []

    def add(self, rows: list[Any], size_bytes: int) -> None:
        """Add a chunk."""
        self._held += rows
        self._held_bytes += size_bytes
        if self._held_bytes > self._area.size_bytes:
            self._spill()

    def rows(self) -> Iterable[Any]:
        """All rows so far, for one pass. A merge holds one block of each run, so many runs take several rounds."""
        if self._file is None:
            return sorted_rows(self._held, self._keys)
        self._spill()
        while len(self._runs) > (width := max(_LEAST_MERGED_RUNS, self._area.size_bytes // self._block_bytes)):
            file, runs, self._file, self._runs = self._file, self._runs, RowFile(self._area), []
            for at in range(0, len(runs), width):
                self._write_run(_merged(file, runs[at : at + width], self._keys))
        return _merged(self._file, self._runs, self._keys)

    def _spill(self) -> None:
        if self._held:
            self._write_run(sorted_rows(self._held, self._keys))
            self._held, self._held_bytes = [], 0

    def _write_run(self, rows: Iterable[Any]) -> None:
        if self._file is None:
            self._file = RowFile(self._area)
        first = self._file.block_count
        for chunk, size in self._area.chunks(rows):
            self._file.append(chunk)
            self._block_bytes = max(self._block_bytes, size)
        self._runs.append(range(first, self._file.block_count))


def _merged(file: RowFile, runs: list[range], keys: Sequence[Key]) -> Iterable[Any]:
    sources, descending = map(file.rows, runs), keys[0][1]
    if keys is BY_NUMBER:
        return merge(*sources, key=itemgetter(0))
    if any(key[1] != descending for key in keys):
        return merged(keys, sources)
    parts = [(at, nulls_first == descending) for at, _, nulls_first in keys]
    return merge(
        *sources, key=lambda row: [((row[at] is None) is high, row[at]) for at, high in parts], reverse=descending
    )


def sort(area: WorkArea, rows: Iterable[Any], keys: Sequence[Key]) -> Iterable[Any]:
    """Read all rows now, and return them in order for one pass."""
    sorter = Sorter(area, keys)
    for chunk, size in area.chunks(rows):
        sorter.add(chunk, size)
    return sorter.rows()


def sort_ties(area: WorkArea, rows: Iterable[Any], keys: Sequence[Key], presorted: int) -> Iterator[Any]:
    """Like `sorted_incrementally`."""
    ties = groupby(yielding(rows), itemgetter(*[key[0] for key in keys[:presorted]]))
    return chain.from_iterable(sort(area, tied, keys[presorted:]) for _, tied in ties)


def through_ties(rows: Iterable[Any], count: int | None, keys: Sequence[Key]) -> Iterator[Any]:
    """The first `count` rows, and the following ones that equal the last in `keys`."""
    rest, last, leading = iter(rows), None, itemgetter(*[key[0] for key in keys])
    for last in islice(rest, count):
        yield last
    if last is not None:
        yield from takewhile(lambda row: leading(row) == leading(last), rest)


class SpillingTopRows(TopRows):
    """Top-N selection that becomes a sort if the first rows do not fit."""

    __slots__ = ()

    def first(self, area: WorkArea, rows: Iterable[Any], count: int | None, keys: Sequence[Key]) -> Iterable[Any]:
        """Like `select`, for one pass."""
        if count is None:
            return sort(area, rows, keys)
        best, added, rest = list[Any](), 0, iter(rows)
        for chunk, size in area.chunks(rest):
            best += chunk
            added += size
            if len(best) > 2 * count + _SPARE_ROWS or added > area.size_bytes:
                best, added = first_rows(best, count, keys), 0
                if 0 < count == len(best) and (last := best[-1][keys[0][0]]) is not None:
                    self.cutoff = last
                if not isinstance(kept := area.fill(best), list):
                    del best
                    return islice(sort(area, chain(kept, rest), keys), count)
        return first_rows(best, count, keys)
