"""Keys and unique values that prepared commits reserve until their outcome is known.

No other transaction may commit a change to a reserved key or use a reserved value (R1). It gets a ConflictError instead
of waiting, because an outcome that needs a quorum may never arrive.
"""

from collections.abc import Iterable
from typing import Any

from exdbsql.engine.mvcc.versions import Key


class Reservations:
    """The reservations in one table, with their holders."""

    __slots__ = ("keys", "relied", "values")

    def __init__(self) -> None:
        self.keys: dict[Key, object] = {}
        self.values: dict[tuple[str, Any], object] = {}
        self.relied: dict[Key, dict[object, None]] = {}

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

    def rely(self, holder: object, key: Key) -> None:
        """Take a shared reservation that prevents changes to the row of `key`."""
        self.relied.setdefault(key, {})[holder] = None

    def take(self, holder: object, keys: Iterable[Key], values: Iterable[tuple[str, Any]]) -> None:
        """Reserve keys and (index name, value) pairs."""
        self.keys.update(dict.fromkeys(keys, holder))
        self.values.update(dict.fromkeys(values, holder))

    def release(self, holder: object) -> None:
        """Release all reservations of `holder`."""
        self.keys = {key: other for key, other in self.keys.items() if other is not holder}
        for key, holders in list(self.relied.items()):
            holders.pop(holder, None)
            if not holders:
                del self.relied[key]
        self.values = {value: other for value, other in self.values.items() if other is not holder}
