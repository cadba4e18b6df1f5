"""Makes the row versions and gone index values that a deletion of all rows would have left.

An emptied table gets a new store, which keeps its *predecessor* while older snapshots are open. Few of these read the
table. The first that does restores the history, at a cost that grows with the former rows.
"""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from typing import Any

from exdbsql.engine.mvcc.base.versions import Chain, Key, Row, links, longer, old_rows
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Gone, Index
from exdbsql.schema.errors import DataError


def serves(store: MemoryRows, snapshot: int, commit_lock: AbstractContextManager[Any]) -> bool:
    """See `Storage.serves`."""
    while store._predecessor is not None:
        with commit_lock:
            old, version, indexes = store._predecessor, store.table.since, store.table.secondary_indexes()
        if version <= snapshot or old is None:
            break
        chains = chains_after_deletion(old, version)
        try:
            gone = [gone_from(index, preimages(chains), version) for index in indexes]
        except DataError:  # The index is newer than the rows.
            return False
        with commit_lock:
            if store.table._journals or store.table.is_obsolete:  # A build may have read the chains.
                return False
            if store._predecessor is old and indexes == store.table.secondary_indexes():
                for index, values in zip(indexes, gone, strict=True):
                    index._gone = merged(index, values, index._gone)
                for key, chain in store._chains.items():
                    for changed_at, preimage in reversed(links(chain)):
                        chains[key] = longer(chains.get(key), changed_at, preimage)
                store._chains, store._predecessor, store.table.since = (
                    chains,
                    old._predecessor,
                    old.table.since,
                )
    return store.table.since <= snapshot


def chains_after_deletion(store: MemoryRows, version: int) -> dict[Key, Chain]:
    """Return the chains that a replaced store would have if `version` had deleted its rows."""
    rows = dict(store._rows.items())
    chains = dict.fromkeys(rows, longer(None, version, rows))
    return chains | {key: longer(chain, version, rows) for key, chain in store._chains.items()}


def preimages(chains: dict[Key, Chain]) -> Iterator[tuple[Key, Row]]:
    """Iterate over all old rows of some chains, with their keys."""
    return ((key, row) for key, chain in chains.items() for row in old_rows(key, chain))


def gone_from(index: Index, rows: Iterable[tuple[Key, Row]], version: int) -> Gone:
    """Return the `_gone` of a secondary index that has lost these rows. A cancellation raises its error."""
    if index.is_inverted:
        return {version: {key: version for key, _ in rows}}
    gone: Gone = {}
    value_of = index.verify if index.is_usable else index.value_of
    for key, row in rows:
        if (value := value_of(row)) is not OUTSIDE:
            gone.setdefault(value, {})[key] = version
    return gone


def merged(index: Index, gone: Gone, other: Gone) -> Gone:
    """Return the union of two `_gone` dicts. The caller gives up the first."""
    for value, keys in other.items():
        lost_at = gone.setdefault(value, {})
        lost_at.update({key: max(version, lost_at.get(key, 0)) for key, version in keys.items()})
    return dict(sorted(gone.items())) if index.is_inverted else gone
