"""What the stores share in a search of inverted indexes: its form, and the matches among own writes."""

from collections.abc import Iterable, Sequence
from sys import maxsize
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.term_search import Condition, find
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.schema.values.spans import Span, span_of_point
from exdbsql.schema.values.typed_value import TypedValue

type Branch = tuple[InvertedIndex | ExclusionIndex, Sequence[Condition]]
"""The rows that match all conditions in one index. A search is the union of its branches."""

_FEW_WRITES: Final = 8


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
