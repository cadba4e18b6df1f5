"""The row versions that the snapshots of one generation need of a table on disk. They stay in memory.

The disk has only the newest rows and their index entries. A reader discards what it finds there of rows that have changed
since its snapshot, and takes these rows and their entries from here.
"""

from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping
from operator import itemgetter
from typing import Final
from weakref import ref

from exdbsql.engine.mvcc.base.sorted_set import SortedBlocks
from exdbsql.engine.mvcc.base.versions import Chain, Key, Rewrites, Row, longer, row_at
from exdbsql.engine.mvcc.encoding.entry_keys import entry_keys
from exdbsql.engine.mvcc.encoding.layouts import Item
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.threads.locks import new_lock

_MOST_DERIVED: Final = 64
_version: Final = itemgetter(0)


class _FormerEntries:
    """The entries in one index that the changed rows had at one snapshot, as far as `progress`."""

    __slots__ = ("items", "ordered", "progress")

    def __init__(self, snapshot: int) -> None:
        self.items: dict[bytes, Item] = {}
        self.ordered = SortedBlocks()
        self.progress = (0, snapshot + 1)


class OldVersions:
    """Version chains (:mod:`exdbsql.engine.mvcc.base.versions`), and the number of rows at each version.

    Attributes:
        chains: by key, in the order of their last change.
        rewrites: the keys whose chains may need thinning.
        latest: the version of the last recorded commit.
        count: the number of newest rows.
    """

    def __init__(self, count: int = 0) -> None:
        self.chains: OrderedDict[Key, Chain] = OrderedDict()
        self.latest, self.count = -1, count
        self._counts: list[tuple[int, int]] = []  # a version, and the number of rows before it
        self.rewrites, self._records = Rewrites(), 0
        self._derived: OrderedDict[tuple[ref[Index] | None, int], _FormerEntries] = OrderedDict()
        self._lock = new_lock()

    def record(self, version: int, former: Mapping[Key, Row | None], count: int) -> None:
        """Record the rows that a commit is about to replace, and the count after it. The call may be repeated."""
        chains = self.chains
        with self._lock:
            self.latest = version
            self._records += 1
            for key, row in former.items():
                chain = chains.get(key)
                if chain is None or chain[0] != version:
                    chains[key] = longer(chain, version, row)
                    if chain is not None:
                        self.rewrites.append(key)
                chains.move_to_end(key)
            if count != self.count:
                self._counts.append((version, self.count))
                self.count = count

    def count_at(self, snapshot: int) -> int:
        """Return the number of rows at a snapshot."""
        with self._lock:
            at = bisect_right(self._counts, snapshot, key=_version)
            return self._counts[at][1] if at < len(self._counts) else self.count

    def has_changed(self, key: Key, snapshot: int) -> bool:
        """Whether a commit after a snapshot has changed a key."""
        chain = self.chains.get(key)
        return chain is not None and chain[0] > snapshot

    def changed_keys(self, snapshot: int, among: Collection[Key] | None) -> list[Key]:
        """See `Storage.changed_keys`."""
        if among is None:
            return list(self.former_rows(snapshot))
        # A long transaction asks for all its writes in each statement.
        is_long = isinstance(among, Mapping) and len(self.chains) < len(among)
        if is_long and not any(map(among.__contains__, self.former_rows(snapshot))):
            return []
        return [key for key in filter(self.chains.__contains__, among) if self.has_changed(key, snapshot)]

    def last_changes(self, floor: int) -> dict[Key, int]:
        """Return the keys that `prune` would forget, each with the version of its last change."""
        return {key: chain[0] for key, chain in self.chains.items() if chain[0] <= floor}

    def former_rows(self, snapshot: int, since: int | None = None) -> dict[Key, Row | None]:
        """Return what a snapshot sees of the keys that have changed after it, or after the later version `since`."""
        found, since = {}, snapshot if since is None else since
        with self._lock:
            for key, chain in reversed(self.chains.items()):
                if chain[0] <= since:
                    break
                found[key] = row_at(key, chain, None, snapshot)
        return found

    def former_entries(
        self,
        index: Index | None,
        snapshot: int,
        encode: Callable[[Key], bytes],
        bounds: tuple[bytes, bytes],
        reverse: bool,
        count: int,
    ) -> dict[bytes, Item]:
        """Return the first entries of `former_rows` in a range. Without an index, the entries are the stored keys."""
        name = (None if index is None else ref(index), snapshot)
        with self._lock:
            known = self._derived.get(name) or self._derived.setdefault(name, _FormerEntries(snapshot))
            self._derived.move_to_end(name)
            if len(self._derived) > _MOST_DERIVED:
                self._derived.popitem(last=False)
            before, progress = known.progress, (self._records, self.latest)
        rows = self.former_rows(snapshot, max(snapshot, before[1] - 1)) if before != progress else {}
        new = {  # Index expressions run outside the lock, which commits need.
            entry: (key, row)
            for key, row in rows.items()
            if row is not None
            for entry in ((encode(key),) if index is None else entry_keys(index, encode(key), row, index.value_of))
        }
        near, far = bounds[::-1] if reverse else bounds
        with self._lock:
            if entries := [entry for entry in new if entry not in known.items]:
                self._derived.pop(name, None)  # An interrupted update starts over.
                known.ordered.add_sorted(sorted(entries))
                known.items.update(new)
                self._derived[name] = known
            known.progress = max(known.progress, progress)
            found = known.ordered.batch((near, False), (far, False), reverse, count)
            return {entry: known.items[entry] for entry in found}

    def thin(self, is_read: Callable[[int, int], bool]) -> None:
        """See `Storage.thin`."""
        with self._lock:
            self.rewrites.thin(self.chains, is_read)

    def prune(self, floor: int | None) -> bool:
        """See `Storage.prune`."""
        chains = self.chains
        with self._lock:
            if floor is None or floor >= self.latest:
                self.chains, self._derived, self._counts = OrderedDict(), OrderedDict(), []
                self.rewrites.restart()
                return True
            while chains and next(iter(chains.values()))[0] <= floor:
                chains.popitem(last=False)
            del self._counts[: bisect_right(self._counts, floor, key=_version)]
            for name in [name for name in self._derived if name[1] < floor]:
                del self._derived[name]
        return False
