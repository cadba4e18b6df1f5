"""Searches the newest entries of an EXCLUDE constraint on disk (:mod:`.search_keys`)."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.encoding.entry_keys import END
from exdbsql.engine.mvcc.encoding.layouts import Item
from exdbsql.engine.mvcc.encoding.search_keys import CONFLICTS, GROUP_BYTES, group_prefix
from exdbsql.engine.mvcc.encoding.span_keys import longer_prefixes, overlapping, read_range
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.values.spans import Span

_ROWS_PER_GROUP: Final = 8
"""The search of one group costs about as much as reading this many rows."""


def among(items: Iterable[Item], index: ExclusionIndex, value: Any) -> list[tuple[Any, Key]]:
    """Return the (value, key) pairs of those rows that conflict with a value. As in memory, the lowest is first."""
    pairs = [(index.value_of(row), key) for key, row in items]
    found = [pair for pair in pairs if index.conflict(value, pair[0])]
    return sorted(found, key=encode_key) if len(found) > 1 else found


def candidates(space: KeySpace, index: ExclusionIndex, value: Any) -> Iterator[bytes]:
    """Yield distinct stored keys that include those of all rows which conflict with a value."""
    if value is OUTSIDE or (place := index.comparison.place(value)) is None:
        return
    prefix, span = group_prefix(place[0]), place[1]
    if span is None:
        own, has_inequality = prefix + encode_key(value), "<>" in index.exclusion.operators
        for start, stop in [(prefix, own), (own + END, prefix + END)] if has_inequality else [(own, own + END)]:
            for _, stored_keys in read_range(space, start, stop):
                yield from stored_keys
    elif index.comparison.overlaps:
        yield from _sharing_a_point(space, prefix, span)
    else:  # Adjacent spans only share a cut.
        yield from overlapping(space, prefix, encode_key(span[0]), encode_key(span[1]) + END)


def find_overlapping(space: KeySpace, groups: Sequence[Any] | None, span: Span, most: int) -> list[bytes] | None:
    """Like `SearchedEntries.overlapping`, for stored keys."""
    found: list[bytes] = []
    for prefix in longer_prefixes(space, CONFLICTS, GROUP_BYTES) if groups is None else map(group_prefix, groups):
        give_way()
        found += islice(_sharing_a_point(space, prefix, span), most + 1 - len(found))
        if groups is None:
            most -= _ROWS_PER_GROUP
        if len(found) > most:
            return None
    return found


def _sharing_a_point(space: KeySpace, prefix: bytes, span: Span) -> Iterator[bytes]:
    return overlapping(space, prefix, encode_key(span[0]) + b"\0", encode_key(span[1]))
