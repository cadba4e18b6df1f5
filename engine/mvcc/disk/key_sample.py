"""A uniform sample of a table's keys, for estimates. A key belongs to it if its hash is below a threshold."""

from collections.abc import Iterable
from typing import Final
from zlib import crc32

_MOST_KEYS: Final = 1024
_LONGEST_KEY: Final = 1024


class KeySample:
    """The sampled keys, in stored form. The threshold halves whenever they become too many."""

    __slots__ = ("keys", "threshold")

    def __init__(self, threshold: int = 1 << 32, keys: Iterable[bytes] = ()) -> None:
        self.threshold, self.keys = threshold, set(keys)

    def add(self, stored_keys: Iterable[bytes]) -> None:
        """Offer the keys of new rows."""
        threshold = self.threshold
        self.keys.update([key for key in stored_keys if crc32(key) < threshold and len(key) <= _LONGEST_KEY])
        while len(self.keys) > _MOST_KEYS:
            self.threshold //= 2
            self.keys = {key for key in self.keys if crc32(key) < self.threshold}
