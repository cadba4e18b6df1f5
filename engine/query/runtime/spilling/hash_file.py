"""The hash tables of joins and of IN subqueries. One that does not fit is a file in the order of its hash values.

A probe then reads one small block. Unlike a partitioned join, this keeps the order of the probing side, on which plans
rely. Memory holds 36 bytes for each block.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from typing import Any, Final

from exdbsql.engine.query.runtime.relations import ValueSet
from exdbsql.engine.query.runtime.spilling.hashing import DistinctValues, Pair
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.engine.query.runtime.spilling.sorting import BY_NUMBER, sort
from exdbsql.engine.query.runtime.spilling.work_area import WorkArea

_BLOCK_BYTES: Final = 16_384


class HashFile(Collection[Any]):
    """Rows by key. As a collection, it has the key of each row."""

    def __init__(self, area: WorkArea, pairs: Iterable[Pair], is_unique: bool) -> None:
        self._file, self._is_unique = RowFile(area), is_unique
        self._lowest, self._highest = array("q"), array("q")
        for chunk, size in area.chunks(sort(area, ((hash(key), key, row) for key, row in pairs), BY_NUMBER)):
            step = 1 + len(chunk) // (1 + size // _BLOCK_BYTES)
            for block in (chunk[at : at + step] for at in range(0, len(chunk), step)):
                self._file.append(block)
                self._lowest.append(block[0][0])
                self._highest.append(block[-1][0])

    def _matches(self, key: Any) -> Iterator[Any]:
        code = hash(key)
        for number in range(bisect_left(self._highest, code), bisect_right(self._lowest, code)):
            block = self._file.block(number)
            for _, other, row in block[bisect_left(block, (code,)) : bisect_left(block, (code + 1,))]:
                if other == key:
                    yield row

    def get(self, key: Any, default: Any = None) -> Any:
        """The row of a unique key, or else an iterator over its rows. `default` if there is none."""
        for first in (matches := self._matches(key)):
            return first if self._is_unique else chain((first,), matches)
        return default

    def __contains__(self, key: object) -> bool:
        return any(True for _ in self._matches(key))

    def __iter__(self) -> Iterator[Any]:
        return (key for _, key, _ in self._file)

    def __len__(self) -> int:
        return len(self._file)


def hash_table(area: WorkArea, pairs: Iterable[Pair], width: int, is_unique: bool) -> dict[Any, Any] | HashFile:
    """A table of rows, or of lists unless `is_unique`. It omits keys with a NULL among their `width` columns."""
    kept = area.fill(pair for pair in pairs if (pair[0] is not None if width == 1 else None not in pair[0]))
    if not isinstance(kept, list):
        return HashFile(area, kept, is_unique)
    if is_unique:
        return dict(kept)
    table = defaultdict(list)
    for key, row in kept:
        table[key].append(row)
    return table


def key_set(area: WorkArea, keys: Iterable[Any]) -> set[Any] | HashFile:
    """The distinct keys other than NULL."""
    found = DistinctValues(area)
    for key in keys:
        if key is not None:
            found.add(key)
    kept = area.fill(found)
    return set(kept) if isinstance(kept, list) else HashFile(area, ((key, None) for key in kept), True)


class SpillingValueSet(ValueSet):
    """A `ValueSet` of any size."""

    __slots__ = ()

    def __init__(self, area: WorkArea, rows: Iterable[tuple[Any, ...]]) -> None:
        self.has_null = False
        self.values = key_set(area, map(self._value_of, rows))
        self.is_empty = not (self.values or self.has_null)

    def _value_of(self, row: tuple[Any, ...]) -> Any:
        self.has_null |= row[0] is None
        return row[0]
