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
from exdbsql.schema.values.spans import span_of_point
from exdbsql.schema.values.typed_value import TypedValue

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

Branch: TypeAlias = tuple[InvertedIndex | ExclusionIndex, Sequence[Condition]]
"""The rows that match all conditions in one index. A search is the union of its branches."""

_FEW_WRITES: Final = 8


def search(
    store: "TableStore", branches: Iterable[Branch], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Return distinct keys that include those of all visible matches, or None if an index may have more than `most`.

    The result is `Matches` only if the transaction sees the committed entries.
    """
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
            own = None if len(overlay.writes) <= _FEW_WRITES else find(overlay.entries(index), conditions, maxsize)
            keys += overlay.writes if own is None else own
        if store.changed_at > snapshot:
            keys += index.changed_keys(snapshot)
        elif not found and overlay is None:
            found = keys
            continue
        found = list(dict.fromkeys(found + keys))
    return found


def _overlapping_keys(
    index: ExclusionIndex, conditions: Sequence[tuple[int, Any]], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Return keys that include those of all visible matches of a query, or None if it must scan the table."""
    comparison, operands = index.comparison, {at: canonical(search.term) for at, search in conditions}
    operand = operands[comparison.leading or 0]
    if hasattr(operand, "span"):
        span = operand.span()
    else:
        span = None if isinstance(operand, TypedValue) else span_of_point(operand)
    if span is None:  # every range contains the empty one
        return None
    groups = [comparison.group_of(operands)] if all(at in operands for at in comparison.equal) else None
    entries = index._entries
    assert isinstance(entries, SearchedEntries)
    keys = entries.overlapping(groups, span, most)
    if keys is not None and overlay is not None:
        is_small = len(overlay.writes) <= _FEW_WRITES
        keys += overlay.writes if is_small else overlay.entries(index).overlapping(groups, span, maxsize)
    if keys is not None and index.store.changed_at > snapshot:
        gone = index._former_values()
        keys += [key for value in list(gone) for key in list(gone[value])]
    return keys
