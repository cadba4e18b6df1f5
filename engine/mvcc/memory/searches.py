"""Searches the inverted indexes and EXCLUDE constraints of a table in memory."""

from collections.abc import Sequence

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.term_search import Condition, find
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex, SearchedEntries
from exdbsql.engine.mvcc.tables.inverted_scan import Branch, overlap_probe, own_candidates
from exdbsql.engine.mvcc.tables.overlay import Overlay


def search(
    store: MemoryRows, branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Return distinct keys that include those of all visible matches, or None if an index may have more than `most`.

    The result is `Matches` only if the transaction sees the committed entries.
    """
    if overlay is not None and overlay.is_spilled:
        return None
    found: list[Key] = []
    for index, conditions in branches:
        if isinstance(index, ExclusionIndex):
            if (keys := _overlapping_keys(index, conditions, snapshot, overlay, most)) is None:
                return None
            found = list(dict.fromkeys(found + keys))
            continue
        keys = find(index._postings, conditions, most)
        if keys is None:
            return None
        if overlay is not None:
            keys += own_candidates(overlay, index, conditions)
        if store.table.changed_at > snapshot:
            keys += index.changed_keys(snapshot)
        elif not found and overlay is None:
            found = keys
            continue
        found = list(dict.fromkeys(found + keys))
    return found


def _overlapping_keys(
    index: ExclusionIndex, conditions: Sequence[Condition], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Return keys that include those of all visible matches of a query, or None if it must scan the table."""
    entries, probe = index._entries, overlap_probe(index, conditions)
    assert isinstance(entries, SearchedEntries)
    keys = probe and entries.overlapping(*probe, most)
    if keys is not None and overlay is not None:
        keys += own_candidates(overlay, index, conditions)
    if keys is not None and index.store.changed_at > snapshot:
        for gone in index._former_values(snapshot):
            keys += [key for value in list(gone) for key in list(gone[value])]
    return keys
