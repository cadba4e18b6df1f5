"""Keys and unique values that prepared commits reserve until their outcome is known.

No other transaction may commit a change to a reserved key or use a reserved value (R1). It gets a ConflictError instead
of waiting, because an outcome that needs a quorum may never arrive.

A holder of more rows than fit in memory *spills*: its keys are those of its writes on disk, and its values and
referenced rows are in maps on disk.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import batched, chain, repeat
from typing import Any

from exdbsql.engine.disk.key_space import BATCH_KEYS, Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.versions import Key


class SpilledReservations:
    """One holder's reservations in key spaces. `relied` maps each key to itself."""

    def __init__(self, spaces: Spaces) -> None:
        self.spaces = spaces
        self.keys: Collection[Key] | None = None
        self.values = SpilledMap(spaces)
        self.relied = SpilledMap(spaces)


class Reservations:
    """The reservations in one table, with their holders. `keys`, `values` and `relied` omit what is `spilled`."""

    __slots__ = ("_batches", "keys", "relied", "spilled", "values")

    def __init__(self) -> None:
        self.keys: dict[Key, object] = {}
        self.values: dict[tuple[str, Any], object] = {}
        self.relied: dict[Key, tuple[object, ...]] = {}
        self.spilled: dict[object, SpilledReservations] = {}
        self._batches: dict[object, list[Any]] = {}  # by holder, the (keys, values, relied keys) of each call

    def __bool__(self) -> bool:
        return bool(self.keys or (self.spilled and any(one.keys for one in self.spilled.values())))

    def key_holders(self) -> list[Any]:
        """Return the holders that have reserved keys."""
        spilled = (holder for holder, one in self.spilled.items() if one.keys)
        return list(dict.fromkeys(chain(self.keys.values(), spilled)))

    def holders(self) -> Iterable[object]:
        """Return all holders, perhaps twice. The cost does not depend on their reservations."""
        return chain(self._batches, self.spilled)

    def keys_of_others(self, holder: object) -> Iterator[Key]:
        """Yield the keys that other holders have reserved."""
        yield from (key for key, other in self.keys.items() if other is not holder)
        for one in self._spilled_by_others(holder):
            yield from one.keys or ()

    def _spilled_by_others(self, holder: object) -> list[SpilledReservations]:
        return [one for other, one in self.spilled.items() if other is not holder]

    def key_taken(self, key: Key, holder: object) -> bool:
        """Whether another holder has reserved `key`."""
        if self.spilled and any(key in (one.keys or ()) for one in self._spilled_by_others(holder)):
            return True
        return self.keys.get(key, holder) is not holder

    def value_taken(self, index: str, value: Any, holder: object) -> bool:
        """Whether another holder has reserved `value` in the unique index."""
        if self.spilled and any((index, value) in one.values for one in self._spilled_by_others(holder)):
            return True
        return self.values.get((index, value), holder) is not holder

    def value_holders(self, values: Sequence[tuple[str, Any]]) -> list[object]:
        """Return the holder of each (index name, value), or None."""
        found = list(map(self.values.get, values))
        for holder, one in self.spilled.items():
            found = [holder if value in one.values else other for value, other in zip(values, found, strict=True)]
        return found

    def is_relied_on(self, key: Key, holder: object) -> bool:
        """Whether a row of another holder refers to the row of `key`."""
        if self.spilled and any(key in one.relied for one in self._spilled_by_others(holder)):
            return True
        found = self.relied.get(key)
        return found is not None and any(other is not holder for other in found)

    def has_other_holder(self, holder: object) -> bool:
        """Whether another holder may have reservations."""
        return any(other is not holder for other in self.holders())

    def spill(self, holder: object, keys: Collection[Key] | None, spaces: Spaces) -> None:
        """Keep a holder's further values and referenced rows in key spaces. If given, `keys` has all its keys."""
        if holder not in self.spilled:
            self.spilled[holder] = SpilledReservations(spaces)
        if keys is not None:
            self.spilled[holder].keys = keys

    def follow(self, holder: object, keys: Collection[Key]) -> None:
        """Replace the spilled keys of a holder, if it has any, after DDL has converted its writes."""
        if holder in self.spilled and self.spilled[holder].keys is not None:
            self.spilled[holder].keys = keys

    def rely(self, holder: object, key: Key) -> None:
        """Take a shared reservation that prevents changes to the row of `key`."""
        self.rely_on_all(holder, (key,))

    def rely_on_all(self, holder: object, keys: Iterable[Key]) -> None:
        """Like `rely`, for several rows."""
        if holder in self.spilled:
            self.spilled[holder].relied.update((key, key) for key in keys)
            return
        relied = self.relied
        new = tuple(key for key in keys if holder not in relied.get(key, ()))
        if new:
            self._batches.setdefault(holder, []).append(((), (), new))
            alone: tuple[object, ...] = (holder,)
            for key in new:
                relied[key] = relied[key] + alone if key in relied else alone

    def take(self, holder: object, keys: Iterable[Key], values: Iterable[tuple[str, Any]]) -> None:
        """Reserve keys and (index name, value) pairs."""
        if holder in self.spilled:
            self.spilled[holder].values.update(zip(values, repeat(None)))
            if self.spilled[holder].keys is not None:
                return
            values = ()
        keys, values = tuple(keys), tuple(values)
        self._batches.setdefault(holder, []).append((keys, values, ()))
        self.keys.update(zip(keys, repeat(holder)))
        self.values.update(zip(values, repeat(holder)))

    def rekey(self, new_key: Callable[[Key], Key]) -> None:
        """Follow the rows to other keys. Spilled keys need `follow`."""
        for holder, one in self.spilled.items():
            moved, one.relied = map(new_key, one.relied.values()), SpilledMap(one.spaces)
            for batch in batched(moved, BATCH_KEYS, strict=False):
                self.rely_on_all(holder, batch)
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
            self.spilled.pop(holder, None)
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
