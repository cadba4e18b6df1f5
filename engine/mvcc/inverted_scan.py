"""Finds the keys of the rows that a transaction must test for a search in inverted indexes."""

from collections.abc import Iterable, Sequence
from sys import maxsize
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex, SearchedEntries
from exdbsql.engine.mvcc.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.keys import canonical
from exdbsql.engine.mvcc.overlay import Overlay
from exdbsql.engine.mvcc.term_search import Condition, find
from exdbsql.engine.mvcc.versions import Key
from exdbsql.schema.values.spans import Span, span_of_point
from exdbsql.schema.values.typed_value import TypedValue

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.memory_store import MemoryStore

Branch: TypeAlias = tuple[InvertedIndex | ExclusionIndex, Sequence[Condition]]
"""The rows that match all conditions in one index. A search is the union of its branches."""

_FEW_WRITES: Final = 8


def search(
    store: "MemoryStore", branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int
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


def own_candidates(
    overlay: Overlay, index: InvertedIndex | ExclusionIndex, conditions: Sequence[Condition]
) -> Iterable[Key]:
    """Return keys that include those of all matches among the reader's own writes."""
    found: list[Key] | None = None
    if len(overlay.writes) > _FEW_WRITES:
        if isinstance(index, InvertedIndex):
            found = find(overlay.entries(index), conditions, maxsize)
        elif probe := overlap_probe(index, conditions):
            found = overlay.entries(index).overlapping(*probe, maxsize)
    return overlay.writes if found is None else found


def overlap_probe(index: ExclusionIndex, conditions: Sequence[tuple[int, Any]]) -> tuple[list[Any] | None, Span] | None:
    """Return the groups of a query, or None for all, and the span that its matches overlap. None if it has no span."""
    comparison, operands = index.comparison, {at: canonical(search.term) for at, search in conditions}
    operand = operands[comparison.leading or 0]
    if hasattr(operand, "span"):
        span = operand.span()
    else:
        span = None if isinstance(operand, TypedValue) else span_of_point(operand)
    if span is None:  # every range contains the empty one
        return None
    return [comparison.group_of(operands)] if all(at in operands for at in comparison.equal) else None, span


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
        gone = index._former_values()
        keys += [key for value in list(gone) for key in list(gone[value])]
    return keys
