"""The earlier states of a table on disk. RocksDB keeps their rows, so an old snapshot costs little memory.

A *generation* serves the snapshots of a range of versions. It ends at a large commit, or when one of its snapshots has
grown old. Its key spaces are then frozen, and its row versions in memory stop growing.

A generation that no snapshot reads is dropped, and the newest one is pruned for its own snapshots alone. The keys of the
removed versions are first added to `Contents.changes`. A reader takes these steps in reverse order.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.snapshots import Readers
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.pinned_rows import PinnedRows
from exdbsql.engine.mvcc.tables.storage import LISTED_KEYS, NEWEST
from exdbsql.schema.types.codec import is_identical, pack, unpack_tuples

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.disk.contents import Contents


class ChangedKeys:
    """The version of each key's last change.

    The record is on disk, so conflicts are still found after the old rows have left memory.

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


class Generation(NamedTuple):
    """The contents for the snapshots before `end`. If it `is_replaced`, nothing lists the keys that `end` changed."""

    end: int
    contents: Contents
    is_replaced: bool


def changed_keys(newest: Contents, snapshot: int, among: Collection[Key] | None) -> list[Key]:
    """See `Storage.changed_keys`."""
    found = newest.versions.changed_keys(snapshot, among)
    past = [one for one in newest.past if one.end > snapshot]
    changes = [one for one in newest.changes if one.latest > snapshot]
    if not (past or changes):
        return found
    listed = dict.fromkeys(chain(found, *(one.contents.versions.changed_keys(snapshot, among) for one in past)))
    replaced = next((one.contents for one in past if one.is_replaced), None)

    def has_changed(key: Key) -> bool:
        if key in listed or any(one.has_changed(key, snapshot) for one in changes):
            return True
        return replaced is not None and not is_identical(replaced.get(key), newest.get(key))

    if among is not None:
        return list(dict.fromkeys(filter(has_changed, among)))
    listed.update(dict.fromkeys(key for one in changes for key in one.keys_since(snapshot)))
    stored: Iterable[Key] = chain(PinnedRows(replaced, NEWEST, {}), PinnedRows(newest, NEWEST, {})) if replaced else ()
    return list(dict.fromkeys(chain(listed, filter(has_changed, stored))))


def get_earlier(newest: Contents, earlier: Contents, key: Key, snapshot: int) -> Row | None:
    """Return the last row of a key in the `earlier` generation, which serves a snapshot.

    A frozen key space waits for the disk with the GIL, so an unchanged row comes from the newest generation.
    """
    is_cached = earlier.encode(key) in earlier.cache.young
    if not (is_cached or any(one.is_replaced and one.end > snapshot for one in newest.past)):
        with suppress(DiskError):  # The earlier files may be sound.
            row = newest.get(key)
            if not changed_keys(newest, snapshot, (key,)):
                return row
    return earlier.get(key)


def has_bulk_change_after(newest: Contents, snapshot: int) -> bool:
    """Whether a large commit or a replacement of all rows has followed a snapshot."""
    return any(one.is_replaced and one.end > snapshot for one in newest.past) or any(
        isinstance(one, BulkKeys) and one.latest > snapshot and one.size > LISTED_KEYS for one in newest.changes
    )


def version_count(newest: Contents) -> int:
    """See `Storage.version_count`."""
    versions = newest.versions
    earlier = sum([len(one.contents.versions.chains) + one.is_replaced * versions.count for one in newest.past])
    return len(versions.chains) + earlier + sum([one.size for one in newest.changes])


def drop_unread(newest: Contents, readers: Readers) -> None:
    """Remove the generations and row versions that no snapshot reads. Their keys stay in `Contents.changes`."""
    compared_from = -1  # `changed_keys` compares the first replaced generation after a snapshot with the newest.
    for one in newest.past:
        is_compared = one.is_replaced and (compared_from < 0 or readers.any_between(compared_from, one.end))
        if is_compared:
            compared_from = one.end
        elif not readers.any_between(one.contents.begin, one.end):
            _remember(newest, one.contents.versions.last_changes(NEWEST))
            newest.past = [other for other in newest.past if other is not one]
    floor = readers.floor_from(newest.begin)
    if newest.has_past:
        _remember(newest, newest.versions.last_changes(floor))
        newest.versions.prune(floor)


def _remember(newest: Contents, versions: Mapping[Key, int]) -> None:
    """Record changed keys. Each oldest generation has its own record, so records expire although snapshots overlap."""
    if versions:
        last = newest.changes[-1] if newest.changes else None
        oldest = newest.past[0].contents if newest.past else newest
        if not isinstance(last, ChangedKeys) or last.begin < oldest.begin:
            last = ChangedKeys(newest.disk.new_space(), newest.encode, oldest.begin)
            newest.changes = [*newest.changes, last]
        last.add(versions)
