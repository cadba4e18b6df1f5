"""In-memory table storage: a dict of the newest committed rows, and version chains for older snapshots.

A commit holds the commit lock and takes these steps in order:

1. Set `changed_at` of the table to the new version.
2. Store a key's preimage in `_chains`, then change its row.
3. Store a lost index value in `_gone`, then change the index. This may come before the change of the row.
4. After the last table, publish the version to new snapshots.

Readers hold no lock and use the reverse order. They read `_rows` or an index in one atomic call
(:mod:`exdbsql.engine.mvcc.base.atomic`), then read `changed_at`. If it is not above the snapshot, the result is valid.
Otherwise `_chains` has every preimage they need. A visibility check thus costs one comparison per call.

A snapshot may open at any time, so chains are always stored. They are dropped after the commit if no snapshot needs
them.
"""

from collections.abc import Collection, Iterable, Mapping
from itertools import repeat
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.mvcc.base.batches import LARGEST_BATCH
from exdbsql.engine.mvcc.base.versions import (
    Chain,
    Key,
    Rewrites,
    Row,
    row_at,
)
from exdbsql.engine.mvcc.memory.converting_rows import as_dict
from exdbsql.engine.mvcc.memory.recent_commits import RecentCommits, keys_since
from exdbsql.engine.mvcc.memory.scan_replay import ChangedRow, ScanCache
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import NEWEST, Storage, Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.memory.lazy_free import LazyFree

_FEW_KEYS: Final = 16


class MemoryRows(Storage):
    """The state of a `MemoryStore`, and its reads by key. The `Index` objects of the table hold its index entries.

    Attributes:
        _rows: newest committed rows by key. Read it with atomic calls only. After ALTER TABLE, another mapping stands
            for the dict for a while (:mod:`exdbsql.engine.mvcc.memory.converting_rows`).
        _scans: lists that scans have made (:mod:`exdbsql.engine.mvcc.memory.scan_cache`), or None.
        _scan_changes: what commits have changed since, all of it after the version `_changes_from`.
        _chains: what older snapshots need, by key (:mod:`exdbsql.engine.mvcc.base.versions`).
        _recent: see :mod:`exdbsql.engine.mvcc.memory.recent_commits`.
        _has_gone: whether a commit may have added to `_gone` of an index since the last pruning.
        _rewrites: the keys whose chains may need thinning.
        _gone_credit: the chains that are still to be thinned before the `_gone` of the indexes is.
        _spent: for each staged commit, its version and what frees its old rows gradually after the pruning.
    """

    def __init__(self, table: StoredTable) -> None:
        self.table, self.disk = table, None
        self._rows: dict[Key, Row] = {}
        untrack(self._rows)
        self._lazy_free = LazyFree(self._rows)
        self._scans: ScanCache | None = None
        self._scan_changes: list[ChangedRow] = []
        self._changes_from = table.changed_at
        self._chains: dict[Key, Chain] = {}
        self._recent: RecentCommits = ()
        self._credit = 0
        self._has_gone = False
        self._swept_floor = -1
        self._predecessor: MemoryRows | None = None
        self._rewrites, self._gone_credit = Rewrites(), 0
        self._spent: list[tuple[int, LazyFree]] = []

    def _adopt_rows(self, rows: dict[Key, Row], size: int, lazy_free: LazyFree | None = None) -> None:
        """Replace the rows. `lazy_free` is that of the rows' other owner."""
        self._rows, self.table.size, self._lazy_free = rows, size, lazy_free or LazyFree(rows)
        self.table.newest = rows.get
        if type(rows) is dict:
            untrack(rows)

    def get(self, key: Key, snapshot: int) -> Row | None:
        row = self._rows.get(key)
        return row_at(key, self._chains.get(key), row, snapshot) if key in self._chains else row

    def get_many(self, keys: Collection[Key], snapshot: int = NEWEST) -> list[Any]:
        get = self._rows.get
        try:  # one `itemgetter` call lets the processor overlap the cache misses
            rows = [*(itemgetter(*keys)(self._rows) if _FEW_KEYS < len(keys) <= LARGEST_BATCH else map(get, keys))]
        except KeyError:
            rows = [*map(get, keys)]
        if self.table.changed_at <= snapshot or self._chains.keys().isdisjoint(keys):
            return rows
        return list(map(row_at, keys, map(self._chains.get, keys), rows, repeat(snapshot)))

    def rows_at(self, snapshot: int = NEWEST, writes: Writes | None = None) -> Mapping[Key, Row]:
        rows = copy_of(self._rows) if isinstance(self._rows, dict) else as_dict(self._rows)
        changed = self.changed_keys(snapshot)
        for changes in (zip(changed, self.get_many(changed, snapshot), strict=True), (writes or {}).items()):
            for key, row in changes:
                if row is None:
                    rows.pop(key, None)
                else:
                    rows[key] = row
        return rows

    def changed_since(self, key: Key, snapshot: int) -> bool:
        chain = self._chains.get(key)
        return chain is not None and chain[0] > snapshot

    def changed_keys(self, snapshot: int, among: Collection[Key] | None = None) -> list[Key]:
        if self.table.changed_at <= snapshot:
            return []
        chains = self._chains
        if (
            isinstance(among, dict)
            and len(chains) < len(among)
            and among.keys().isdisjoint(self.changed_keys(snapshot))
        ):
            return []  # a long transaction asks for all its writes in each statement
        among = keys_since(self.table.changed_at, self._recent, snapshot) if among is None else among
        keys = list(chains) if among is None else filter(chains.__contains__, among)
        return [key for key in keys if chains[key][0] > snapshot]

    def _former_values(self, index: Index, snapshot: int) -> list[dict[Any, Any]]:
        """Like `Index._former_values`. The chains serve a primary index, unless its entries are shared."""
        return [self._chains] if index.is_primary and not index._gone_in_bulk else index._former_values(snapshot)

    def highest_keys(self) -> Iterable[Key]:
        return self._rows

    def count(self) -> int:
        return len(self._rows)

    def count_at(self, snapshot: int) -> int | None:
        count = self.count()
        return count if self.table.changed_at <= snapshot else None

    def version_count(self) -> int:
        return len(self._chains)
