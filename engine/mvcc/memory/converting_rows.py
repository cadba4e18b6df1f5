"""The rows of a table that has taken over those of an earlier layout.

The earlier dict never changes again, so readers of the earlier definition stay exact. A read converts the row that it
finds there, and commits are recorded beside it. Short steps copy the converted rows into a new dict, which then replaces
this object. Both have the order that a dict would have after the same commits, on which the scan cache relies.

Commits and steps hold the commit lock. A concurrent reader can misread only keys that a commit changes, and those have
version chains (:mod:`exdbsql.engine.mvcc.memory.rows`).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from itertools import chain, filterfalse, islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.errors import InternalError
from exdbsql.schema.memory.gc_untracking import untrack_each
from exdbsql.schema.memory.lazy_free import LazyFree

STEP_ROWS: Final = 256
"""A step converts this many rows, and two more for each row that was written since the last one."""
LONG_STEP_ROWS: Final = 8192
"""Steps have this length after a scan of all rows, which has cost about as much as the whole conversion."""


class Copy:
    """The converted rows so far, their estimated bytes, and an iterator over the earlier rows that follow."""

    def __init__(self, rest: Iterator[tuple[Key, Row]], expected: int) -> None:
        self.rows: dict[Key, Row] = {}
        self.size = 0
        self.rest = rest
        self.lazy_free = LazyFree(self.rows, expected)


class ConvertingRows(MutableMapping[Key, Row]):
    """Stands for the dict of a table. `values` and `items` return iterators.

    Args:
        rows: those of the earlier definition. If they are still being converted, the projections are combined.
        projection: converts them.
        size_of: estimates the bytes of converted rows.
    """

    _earlier: Mapping[Key, Row]
    _projection: Projection

    def __init__(
        self, rows: Mapping[Key, Row], projection: Projection, size_of: Callable[[Iterable[Row]], int]
    ) -> None:
        self._updated: dict[Key, Row] = {}
        self._deleted: dict[Key, None] = {}  # It never shrinks. A key that returns is in `_added` too.
        self._added: dict[Key, Row] = {}
        if isinstance(rows, ConvertingRows):
            self._updated, self._added = _converted(rows._updated, projection), _converted(rows._added, projection)
            self._deleted = copy_of(rows._deleted)
            projection, rows = rows._projection.then(projection), rows._earlier
        self._earlier, self._projection, self._convert = rows, projection, projection.convert
        self._size_of = size_of
        self._copy: Copy | None = None
        self._step_rows, self._written = STEP_ROWS, 0

    # Reads

    def get(self, key: Key, default: Any = None) -> Any:
        row = self._earlier.get(key)
        if row is None or key in self._deleted:
            return self._added.get(key, default)
        return self._updated.get(key) or self._convert(row)

    def __getitem__(self, key: Key) -> Row:
        row: Row | None = self.get(key)
        if row is None:
            raise KeyError(key)
        return row

    def __contains__(self, key: Key) -> bool:
        return key in self._added or (key in self._earlier and key not in self._deleted)

    def __len__(self) -> int:
        return len(self._earlier) - len(self._deleted) + len(self._added)

    def __iter__(self) -> Iterator[Key]:
        return chain(filterfalse(self._deleted.__contains__, self._earlier), list(self._added))

    def items(self) -> Any:
        return chain(_remaining(self), copy_of(self._added).items(), self._note_scan())

    def values(self) -> Any:
        if self._updated or self._deleted:
            return map(itemgetter(1), self.items())
        return chain(map(self._convert, self._earlier.values()), list(self._added.values()), self._note_scan())

    def earlier_keys(self) -> Iterable[Key]:
        """Return the inherited keys, for a sample."""
        return self._earlier.keys()

    def _note_scan(self) -> Iterator[Any]:
        self._step_rows = LONG_STEP_ROWS
        yield from ()

    # Commits

    def __setitem__(self, key: Key, row: Row) -> None:
        self._written += 1
        if key not in self._earlier or key in self._deleted:
            self._added[key] = row
            return
        self._updated[key] = row
        if (copy := self._copy) is not None and key in copy.rows:
            copy.size += self._size_of((row,)) - self._size_of((copy.rows[key],))
            copy.rows[key] = row

    def __delitem__(self, key: Key) -> None:
        self._written += 1
        if key not in self._earlier or key in self._deleted:
            del self._added[key]
            return
        self._deleted[key] = None
        self._updated.pop(key, None)
        if (copy := self._copy) is not None and key in copy.rows:
            copy.size -= self._size_of((copy.rows.pop(key),))

    # Steps

    def step(self, least: int) -> Copy | None:
        """Convert some rows, and no fewer than `least`. Return the copy once it has all rows."""
        copy, self._copy = self._copy or Copy(_remaining(self), len(self)), None  # An interrupted step starts over.
        count, self._written = max(least, self._step_rows) + 2 * self._written, 0
        batch = dict(islice(copy.rest, count))
        is_last = len(batch) < count
        if is_last:
            batch.update(self._added)
        untrack_each(batch.values())
        copy.rows.update(batch)
        copy.size += self._size_of(batch.values())
        if not is_last:
            self._copy = copy
            return None
        if len(copy.rows) != len(self):
            raise InternalError(f"the conversion of a table has made {len(copy.rows)} rows of {len(self)}")
        return copy

    def start_over(self) -> None:
        """Discard the work of the steps."""
        self._copy = None


def as_dict(rows: Mapping[Key, Row]) -> dict[Key, Row]:
    """Copy rows that are converted on reading. The garbage collector would otherwise visit them again and again."""
    copy, rest = dict[Key, Row](), iter(rows.items())
    while batch := dict(islice(rest, STEP_ROWS)):
        untrack_each(batch.values())
        copy.update(batch)
    return copy


def _remaining(rows: ConvertingRows) -> Iterator[tuple[Key, Row]]:
    """Iterate over the earlier keys that were never deleted, each with its row at that moment."""
    updated, deleted, convert = rows._updated, rows._deleted, rows._convert
    return ((key, updated.get(key) or convert(row)) for key, row in rows._earlier.items() if key not in deleted)


def _converted(rows: dict[Key, Row], projection: Projection) -> dict[Key, Row]:
    """Return the converted rows of a dict that another thread may modify."""
    convert = projection.convert
    return {key: convert(row) for key, row in copy_of(rows).items()}
