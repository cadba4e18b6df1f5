"""Keys and unique values that prepared commits reserve until their outcome is known.

No other transaction may commit a change to a reserved key or use a reserved value (R1). It gets a ConflictError instead
of waiting, because an outcome that needs a quorum may never arrive.
"""

from collections.abc import Callable, Iterable
from itertools import repeat
from typing import Any

from exdbsql.engine.mvcc.growth import LARGE_KEYS, Staggering
from exdbsql.engine.mvcc.versions import Key


class Reservations:
    """The reservations in one table, with their holders."""

    __slots__ = ("_batches", "_staggering", "keys", "relied", "values")

    def __init__(self) -> None:
        self.keys: dict[Key, object] = {}
        self.values: dict[tuple[str, Any], object] = {}
        self.relied: dict[Key, tuple[object, ...]] = {}
        self._batches: dict[object, list[Any]] = {}  # by holder, the (keys, values, relied keys) of each call
        self._staggering = Staggering()

    def __bool__(self) -> bool:
        return bool(self.keys)

    def key_taken(self, key: Key, holder: object) -> bool:
        """Whether another holder has reserved `key`."""
        found = self.keys.get(key)
        return found is not None and found is not holder

    def value_taken(self, index: str, value: Any, holder: object) -> bool:
        """Whether another holder has reserved `value` in the unique index."""
        found = self.values.get((index, value))
        return found is not None and found is not holder

    def is_relied_on(self, key: Key, holder: object) -> bool:
        """Whether a row of another holder refers to the row of `key`."""
        found = self.relied.get(key)
        return found is not None and any(other is not holder for other in found)

    def has_other_holder(self, holder: object) -> bool:
        """Whether another holder may have reservations."""
        return len(self._batches) > int(holder in self._batches)

    def rely(self, holder: object, key: Key) -> None:
        """Take a shared reservation that prevents changes to the row of `key`."""
        self.rely_on_all(holder, (key,))

    def rely_on_all(self, holder: object, keys: Iterable[Key]) -> None:
        """Like `rely`, for several rows."""
        relied = self.relied
        new = tuple(key for key in keys if holder not in relied.get(key, ()))
        if new:
            self._batches.setdefault(holder, []).append(((), (), new))
            alone: tuple[object, ...] = (holder,)
            for key in new:
                relied[key] = relied[key] + alone if key in relied else alone

    def take(self, holder: object, keys: Iterable[Key], values: Iterable[tuple[str, Any]]) -> None:
        """Reserve keys and (index name, value) pairs."""
        keys, values = tuple(keys), tuple(values)
        self._batches.setdefault(holder, []).append((keys, values, ()))
        self.keys.update(zip(keys, repeat(holder)))
        self.values.update(zip(values, repeat(holder)))
        if len(self.keys) >= LARGE_KEYS:  # an exchange collects as many writes in the same steps
            self._staggering.advance((self.keys,))

    def rekey(self, new_key: Callable[[Key], Key]) -> None:
        """Follow the rows to other keys."""
        self.keys = {new_key(key): holder for key, holder in self.keys.items()}
        self.relied = {new_key(key): holders for key, holders in self.relied.items()}
        for batches in self._batches.values():
            batches[:] = [
                (tuple(map(new_key, keys)), values, tuple(map(new_key, relied))) for keys, values, relied in batches
            ]

    def release(self, holder: object) -> None:
        """Release all reservations of `holder`."""
        while self.release_some(holder):
            pass

    def release_some(self, holder: object) -> int:
        """Release at least what one call has reserved. Return the cost in rows, or 0 if nothing was left."""
        batches = self._batches.get(holder)
        if not batches:
            self._batches.pop(holder, None)
            return 0
        keys, values, relied = batches[-1]
        if len(self._batches) == 1:
            self.keys, self.values, self.relied = {}, {}, {}
        else:
            _remove(self.keys, keys, holder)
            _remove(self.values, values, holder)
            for key in relied:
                self.relied[key] = tuple(other for other in self.relied.get(key, ()) if other is not holder)
                if not self.relied[key]:
                    del self.relied[key]
        batches.pop()
        return max(1, len(keys) + len(values) + len(relied))


def _remove(reserved: dict[Any, object], items: Iterable[Any], holder: object) -> None:
    for item in items:
        if reserved.get(item) is holder:
            del reserved[item]
