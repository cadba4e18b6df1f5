"""A uniform sample of a table's keys, for estimates. A key belongs to it if its hash is below a threshold."""

from collections.abc import Iterable
from typing import Final
from zlib import crc32

from exdbsql.engine.mvcc.base.advisory_work import advisory

_MOST_KEYS: Final = 1024
_LONGEST_KEY: Final = 1024
_MIX: Final = 0x9E3779B1
"""A CRC is linear, so by itself it would choose clusters of consecutive keys."""
_MASK: Final = (1 << 32) - 1


class KeySample:
    """The sampled keys, in stored form. The threshold halves whenever they become too many."""

    __slots__ = ("keys", "threshold")

    def __init__(self, threshold: int = 1 << 32, keys: Iterable[bytes] = ()) -> None:
        self.threshold, self.keys = threshold, set(keys)

    def merge(self, added: KeySample, deleted: Iterable[bytes]) -> None:
        """Follow a large change."""
        keys = self.keys.difference(deleted) | added.keys
        self.threshold, self.keys = min(self.threshold, added.threshold), set()
        self.add(keys)

    @advisory("sample the keys of a table")
    def add(self, stored_keys: Iterable[bytes]) -> None:
        """Offer the keys of new rows."""
        threshold = self.threshold
        self.keys.update(
            [key for key in stored_keys if crc32(key) * _MIX & _MASK < threshold and len(key) <= _LONGEST_KEY]
        )
        while len(self.keys) > _MOST_KEYS:
            self.threshold //= 2
            self.keys = {key for key in self.keys if crc32(key) * _MIX & _MASK < self.threshold}
