"""What a voter remembers of its deliveries to confined sites (:mod:`.deliveries`).

It is a cache in memory. Without an entry, the site lists all its keys and the voter reads all rows.
"""

import os
from array import array
from bisect import bisect_left, insort
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Bookmark
from exdbsql.schema.types.key_encoding import encode_key

MAX_KEYS: Final = 200_000
"""The limit for one site and table."""

MAX_BYTES: Final = 64 << 20
MEMORY_SHARE: Final = 16
"""The limit for all of them, and the fraction of a memory limit that they may take. A key takes 8 bytes."""

COUNTED_CHANGES: Final = 1000
"""A running delivery reserves memory for its changes of keys whenever it has gained this many."""

_CHANGE_BYTES: Final = 100
_FEW_CHANGES: Final = 64
_SECRET: Final = os.urandom(16)


def keyed_hash(key: Key) -> int:
    """Return a hash that no site can predict. Its last bit is 0, because `KeySet` stores a flag there."""
    return int.from_bytes(blake2b(encode_key(key), digest_size=8, key=_SECRET).digest()) & ~1


class KeySet:
    """The hashes of the keys that a site may have. The last bit of each tells whether the site may see that row."""

    def __init__(self, entries: array[int] | None = None) -> None:
        self._entries = array("Q") if entries is None else entries

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, hashed: int) -> bool | None:
        """Whether the row of a key is shown, or None if the key is absent."""
        at = bisect_left(self._entries, hashed)
        return bool(self._entries[at] & 1) if at < len(self._entries) and self._entries[at] & ~1 == hashed else None

    def updated(self, changes: Mapping[int, bool | None]) -> KeySet:
        """Return a copy with these changes. None removes a key."""
        added = [hashed | is_shown for hashed, is_shown in changes.items() if is_shown is not None]
        if len(changes) > _FEW_CHANGES:
            return KeySet(array("Q", sorted([one for one in self._entries if one & ~1 not in changes] + added)))
        entries = self._entries[:] if changes else self._entries
        for hashed in changes:
            del entries[bisect_left(entries, hashed) : bisect_left(entries, hashed + 2)]
        for entry in added:
            insort(entries, entry)
        return KeySet(entries)


class Shown(NamedTuple):
    """The state of one site and table after a delivery. The site's bookmark tells whether that delivery has committed.

    Attributes:
        basis: the epoch of the table's dots, and the site's filter.
        right: the ID of the policies that were applied.
        inputs: by table ID, the version of each table that they read, and its `content` if that is known.
        content: equal in two states if the site's role sees the same rows.
        keys: None if the key alone decides, or if the keys are too many.
        examined: the dots that the site need not list again.
    """

    bookmark: Bookmark
    basis: tuple[bytes, str]
    right: bytes
    inputs: Mapping[int, tuple[int, bytes | None]]
    content: bytes
    keys: KeySet | None
    examined: DotSet


class ShownKeys:
    """The states of all sites. The thread that runs the exchanges uses it."""

    def __init__(self, memory_limit: int | None) -> None:
        self._most_keys = min(MAX_BYTES, (memory_limit or MAX_BYTES * MEMORY_SHARE) // MEMORY_SHARE) // 8
        self._states: dict[tuple[int, int], list[Shown]] = {}  # by site and table ID, the least recently used first
        self._keys = 0
        self._most_changes = self._most_keys * 8 // _CHANGE_BYTES
        self._changes: dict[object, int] = {}  # by running delivery

    def reserve(self, delivery: object, changes: int) -> bool:
        """Count the changes of a running delivery. Return whether those of all deliveries fit.

        They may take as much memory again as the remembered keys, and one delivery alone always fits.
        """
        self._changes[delivery] = changes
        return len(self._changes) == 1 or sum(self._changes.values()) <= self._most_changes

    def release(self, delivery: object) -> None:
        """Stop counting the changes of a delivery."""
        self._changes.pop(delivery, None)

    def find(self, site: int, table_id: int, bookmark: Bookmark | None) -> Shown | None:
        """Return the state that a bookmark confirms."""
        return next((one for one in self._states.get((site, table_id), ()) if one.bookmark == bookmark), None)

    def forget(self, site: int, table_id: int) -> None:
        """Drop the states of a site and table."""
        self._keys -= _size(self._states.pop((site, table_id), []))

    def keep(self, site: int, table_id: int, confirmed: Shown | None, new: Shown) -> None:
        """Replace the states of a site and table. The others lose their keys if the limit is exceeded."""
        self.forget(site, table_id)
        states = self._states[site, table_id] = [new] if confirmed is None else [new, confirmed]
        self._keys += _size(states)
        for others in self._states.values() if self._keys > self._most_keys else ():
            self._keys -= _size(others)
            others[:] = [one._replace(keys=None) for one in others]
            if self._keys <= self._most_keys:
                break


def _size(states: list[Shown]) -> int:
    return sum(len(one.keys or ()) for one in states)
