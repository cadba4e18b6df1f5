"""Finds the keys of the rows that a transaction must test for a search in inverted indexes."""

from collections.abc import Iterable, Sequence
from sys import maxsize
from typing import Final, TypeAlias

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.term_search import Condition, find
from exdbsql.engine.mvcc.versions import Key
from exdbsql.engine.txn.exclusions import overlapping_keys
from exdbsql.engine.txn.overlay import Overlay

Branch: TypeAlias = tuple[InvertedIndex | ExclusionIndex, Sequence[Condition]]
"""The rows that match all conditions in one index. A search is the union of its branches."""

_FEW_WRITES: Final = 8


def candidates(branches: Iterable[Branch], snapshot: int, overlay: Overlay | None, most: int) -> list[Key] | None:
    """Return distinct keys that include those of all visible matches, or None if an index may have more than `most`.

    The result is `Matches` only if the transaction sees the committed entries.
    """
    found: list[Key] = []
    for index, conditions in branches:
        if isinstance(index, ExclusionIndex):
            if (keys := overlapping_keys(index, conditions, snapshot, overlay, most)) is None:
                return None
            found = list(dict.fromkeys(found + keys))
            continue
        keys = find(index.postings, conditions, most)
        if keys is None:
            return None
        if overlay is not None:
            own = None if len(overlay.writes) <= _FEW_WRITES else find(overlay.entries(index), conditions, maxsize)
            keys += overlay.writes if own is None else own
        if index.store.changed_at > snapshot:
            keys += index.changed_keys(snapshot)
        elif not found and overlay is None:
            found = keys
            continue
        found = list(dict.fromkeys(found + keys))
    return found
