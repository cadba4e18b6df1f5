"""Key spaces in memory. With them, a database without table files stages its large commits, and still writes no file."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from copy import copy
from itertools import accumulate, count
from typing import Any, Final

from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.range_cache import Batch
from exdbsql.engine.disk.rocks import BATCH_BYTES
from exdbsql.engine.mvcc.base.sorted_set import SortedBlocks
from exdbsql.schema.memory.lazy_free import LazyFree


class MemorySpace(KeySpace):
    """It has no `disk`, and must not be read during a write. A copy shares the contents until either changes."""

    def __init__(self, number: int) -> None:
        self.number, self._frozen = number, None
        self._own({}, [])

    def _own(self, values: dict[bytes, bytes], keys: list[bytes]) -> None:
        self._values, self._keys, self._lazy_free, self._is_shared = values, SortedBlocks(keys), LazyFree(values), False

    def get(self, key: bytes) -> bytes | None:
        return self._values.get(key)

    def get_many(self, keys: Sequence[bytes]) -> list[Any]:
        return list(map(self._values.get, keys))

    def read(
        self, start: bytes = b"", stop: bytes | None = None, reverse: bool = False, count: int = BATCH_KEYS
    ) -> Batch:
        bounds = (start, False), None if stop is None else (stop, False)
        keys = self._keys.batch(bounds[reverse], bounds[not reverse], reverse, count)
        values = self.get_many(keys)
        end = bisect_left(list(accumulate(map(len, values))), BATCH_BYTES) + 1
        return keys[:end], values[:end]

    def write(self, pairs: Iterable[tuple[bytes, bytes | None]]) -> None:
        if self._is_shared:
            self._own(self._values.copy(), list(self._keys))
        values, added = self._values, []
        for key, value in dict(pairs).items():
            if value is not None:
                if key not in values:
                    added.append(key)
                values[key] = value
            elif values.pop(key, None) is not None:
                self._keys.remove(key)
        self._keys.add_sorted(sorted(added))
        self._lazy_free.arm()

    def pinned(self) -> KeySpace:
        self._is_shared = True
        return copy(self)


class _Memory:
    _numbers = count(-1, -1)  # A log tells writes apart by these numbers and those of the disk.

    def new_space(self) -> KeySpace:
        return MemorySpace(next(self._numbers))


MEMORY: Final = _Memory()
