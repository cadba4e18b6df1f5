"""A read-only view of a key space without some of its keys."""

from collections.abc import Callable, Sequence
from itertools import compress
from typing import Any

from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.range_cache import Batch, is_last

Mask = Callable[[Sequence[bytes]], list[bool]]
"""Tells for each key whether it is hidden."""


class MaskedSpace(KeySpace):
    """Reads through the handle `unmasked`, and omits the hidden keys."""

    __slots__ = ("_mask", "unmasked")

    def __init__(self, unmasked: KeySpace, mask: Mask) -> None:
        super().__init__(unmasked.disk, unmasked.number, unmasked._claim)
        self.unmasked, self._mask = unmasked, mask

    def get(self, key: bytes) -> bytes | None:
        return None if self._mask([key])[0] else self.unmasked.get(key)

    def get_many(self, keys: Sequence[bytes]) -> list[Any]:
        shown = self._shown(keys)
        values = iter(self.unmasked.get_many(list(compress(keys, shown))))
        return [next(values) if is_shown else None for is_shown in shown]

    def read(
        self, start: bytes = b"", stop: bytes | None = None, reverse: bool = False, count: int = BATCH_KEYS
    ) -> Batch:
        keys, values = list[bytes](), list[bytes]()
        while is_last((keys, values), count):  # The caller would take a short batch for the end of the range.
            found, datas = batch = self.unmasked.read(start, stop, reverse, count)
            shown = self._shown(found)
            keys += compress(found, shown)
            values += compress(datas, shown)
            if is_last(batch, count):
                break
            start, stop = (start, found[-1]) if reverse else (found[-1] + b"\0", stop)
        return keys[:count], values[:count]

    read_cached = read

    def pinned(self) -> MaskedSpace:
        return MaskedSpace(self.unmasked.pinned(), self._mask)

    def _shown(self, keys: Sequence[bytes]) -> list[bool]:
        return [not is_hidden for is_hidden in self._mask(keys)]
