"""The keys under which rows and index entries are stored.

A row is stored under its encoded key. An index entry is the encoded value followed by the row's encoded key, and maps to
that key. A value of several columns is the concatenation of its parts, so a prefix of the columns is a prefix of bytes.
Inverted indexes and EXCLUDE constraints have the entries of :mod:`.search_keys`.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.keys import TOP
from exdbsql.engine.mvcc.base.sorted_set import Bound, Resumption
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.encoding.search_keys import conflict_entries, postings
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.inverted_index import InvertedIndex
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.key_encoding import encode_key

_MOST_READ: Final = 128
_NULL_LOW: Final = b"\x01"
NULL_HIGH: Final = encode_key(None)
END: Final = b"\xff"
"""Sorts after every encoded value. With it, a prefix sorts after all keys that begin with the prefix."""


def encode_parts(key: Any) -> bytes:
    """Encode a primary key of several columns. DDL also looks up keys of another form, which find no row."""
    return b"".join(map(encode_key, key)) if isinstance(key, tuple) else encode_key(key)


def encode_value(index: Index, value: Any) -> bytes:
    """Encode an index value, an entry with markers for NULL, or the probe of a bound."""
    if index.width == 1:
        return encode_key(value)
    encoded = b""
    for part, null in zip(value, index.order.nulls, strict=False):
        if part is None or part is null:
            encoded += _NULL_LOW if null.is_low else NULL_HIGH
        elif part is not TOP:
            encoded += encode_key(part)
    return encoded + END if value and value[-1] is TOP else encoded


def entry_keys(index: Index, stored_key: bytes, row: Row, value_of: Callable[[Row], Any]) -> Collection[bytes]:
    """Return the entries of one row in an index."""
    if index.is_primary:
        return (stored_key,)
    if (value := value_of(row)) is OUTSIDE:
        return ()
    if isinstance(index, InvertedIndex):
        return postings(index, value, stored_key)
    entry = encode_value(index, value) + stored_key
    return (entry, *conflict_entries(index, value, stored_key)) if isinstance(index, ExclusionIndex) else (entry,)


def encode_bounds(index: Index, start: Bound, stop: Bound) -> tuple[bytes, bytes]:
    """Return the range of keys between two bounds. No range of a single column includes NULL."""
    end = NULL_HIGH if index.width == 1 else END
    return b"" if start is None else _position(index, start), end if stop is None else _position(index, stop)


def _position(index: Index, bound: tuple[Any, bool]) -> bytes:
    if isinstance(bound, Resumption):
        return bound.position
    probe, is_after = bound
    encoded = encode_value(index, probe)
    return encoded + END if is_after and (index.width == 1 or len(probe) == index.width) else encoded


def find_values(space: KeySpace, index: Index, values: Iterable[Any]) -> Iterator[tuple[int, bytes]]:
    """Yield the stored keys of the entries with distinct values, each after the position of its value.

    It searches in the order of the entries, so that one read serves neighbouring values.
    """
    starts = sorted((encode_value(index, value), at) for at, value in enumerate(values) if value is not OUTSIDE)
    read, entries, keys, uses = space.pinned().read, [b""], [b""], 1
    for prefix, at in yielding(starts):
        start, stop = prefix, prefix + END
        while start < stop:
            if entries[-1] < start:
                (entries, keys), uses = read(start, None, False, min(2 * uses, _MOST_READ)), 0
                if not entries:
                    return
            for key in keys[bisect_left(entries, start) : bisect_left(entries, stop)]:
                yield at, key
            start, uses = entries[-1] + b"\0", uses + 1
