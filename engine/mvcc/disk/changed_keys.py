"""Remembers on disk which keys have changed, after their old rows have left memory. Conflicts are found with it."""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.types.codec import pack, unpack_tuples


class ChangedKeys:
    """The version of each key's last change.

    Attributes:
        begin: that of the generation which was the oldest when the record was made.
        latest: the highest recorded version.
        size: the number of keys.
    """

    def __init__(self, space: KeySpace, encode: Callable[[Key], bytes], begin: int) -> None:
        self._space, self._encode, self.begin = space, encode, begin
        self.latest = self.size = 0

    def add(self, versions: Mapping[Key, int]) -> None:
        """Record changes. An earlier one does not replace a later one."""
        stored_keys = list(map(self._encode, versions))
        known = self._space.get_many(stored_keys)
        self.latest, self.size = max(self.latest, *versions.values()), self.size + known.count(None)
        self._space.write(
            (stored_key, pack(change))
            for stored_key, change, data in zip(stored_keys, versions.items(), known, strict=True)
            if data is None or unpack_tuples(data)[1] < change[1]
        )

    def has_changed(self, key: Key, snapshot: int) -> bool:
        """Whether a key has changed after a snapshot."""
        data = self._space.get(self._encode(key))
        return data is not None and unpack_tuples(data)[1] > snapshot

    def keys_since(self, snapshot: int) -> Iterator[Key]:
        """Yield the keys that have changed after a snapshot."""
        for _, datas in self._space.batches():
            yield from (key for key, version in map(unpack_tuples, datas) if version > snapshot)


class BulkKeys(NamedTuple):
    """The keys that one large commit has written. It reads like `ChangedKeys`."""

    latest: int
    keys: Collection[Key]

    @property
    def size(self) -> int:
        return len(self.keys)

    def has_changed(self, key: Key, snapshot: int) -> bool:
        return self.latest > snapshot and key in self.keys

    def keys_since(self, snapshot: int) -> Iterator[Key]:
        return iter(self.keys if self.latest > snapshot else ())
