"""Bounds the caches whose keys are users' text, and empties the caches of a process that is short of memory."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import lru_cache, wraps
from typing import Any, Final, cast
from weakref import WeakValueDictionary

SHORT_KEY: Final = 256
"""The number of entries is a sufficient bound for keys of up to so many characters."""

LONG_KEYS: Final = 2**19
"""The total length of the longer keys in one cache."""

_ITEM_LENGTH: Final = 8


class Evictable(ABC):
    """A cache that `evict_caches` reaches for as long as it exists."""

    def __init__(self) -> None:
        _caches[id(self)] = self

    @abstractmethod
    def evict(self) -> None:
        """Discard the entries, unless they take little memory. Any thread may call this method."""


_caches: Final[WeakValueDictionary[int, Evictable]] = WeakValueDictionary()


def evict_caches() -> None:
    """Empty the large caches of all databases. Plans are reference cycles, which only the collector frees."""
    for reference in _caches.valuerefs():
        if (cache := reference()) is not None:
            cache.evict()


def key_length(*key: object) -> int:
    """The characters in a key, including those in nested tuples."""
    length = 0
    for part in key:
        if isinstance(part, (str, bytes)):
            length += len(part)
        elif isinstance(part, tuple):
            length += key_length(*part) + _ITEM_LENGTH * len(part)
    return length


class _TextCache(Evictable):
    def __init__(self, function: Callable[..., Any], entries: int, length: Callable[..., int]) -> None:
        @wraps(function)
        def on_miss(*key: Any, **named: Any) -> Any:
            if (size := length(*key, *named.values())) > SHORT_KEY:
                if self._length > LONG_KEYS:
                    self._clear()
                self._length += size
            return function(*key, **named)

        self._length = 0
        self.call = lru_cache(entries)(on_miss)
        super().__init__()

    def evict(self) -> None:
        if self._length > LONG_KEYS // 16:
            self._clear()

    def _clear(self) -> None:
        self._length = 0
        self.call.cache_clear()
        re.purge()  # `re` keeps the patterns that the function has compiled


def text_cache[F: Callable[..., Any]](entries: int, length: Callable[..., int] = key_length) -> Callable[[F], F]:
    """Like `lru_cache`, but the cache starts anew when its long keys exceed `LONG_KEYS`. A hit costs the same.

    The newest entry stays whatever its length is, so a query compiles a long pattern once and not for each row.
    """

    def decorate(function: F) -> F:
        return cast(F, _TextCache(function, entries, length).call)

    return decorate
