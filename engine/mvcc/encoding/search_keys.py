"""The entries on disk that serve inverted indexes and EXCLUDE constraints. Each ends with the row's stored key.

- A *posting* begins with the position of the key part and the encoded term. The postings of a term are thus ordered by key.
- A term that is a `Span` begins with the position and `SPANS`, and continues as :mod:`.span_keys` describes.
- The index of an EXCLUDE constraint has a second entry for each value that can conflict. It begins with `CONFLICTS`, which
  no ordered read reaches, and a hash of the parts that are compared with ``=``. The leading span or the value follows.
"""

from typing import Any, Final
from zlib import crc32

from exdbsql.engine.mvcc.encoding.span_keys import encode_span
from exdbsql.engine.mvcc.indexing.operator_classes import Span
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.inverted_index import InvertedIndex
from exdbsql.schema.types.key_encoding import encode_key

SPANS: Final = b"\x01"
CONFLICTS: Final = b"\xff"
GROUP_BYTES: Final = 4


def postings(index: InvertedIndex, value: Any, stored_key: bytes) -> set[bytes]:
    """Return the entries of one row in an inverted index."""
    entries = set()
    for at, (part, kind) in enumerate(zip((value,) if index.width == 1 else value, index.classes, strict=True)):
        if part is not None and (terms := kind.terms_on_disk or kind.terms):
            position = encode_key(at)
            for term in terms(part):
                encoded = SPANS + encode_span(*map(encode_key, term)) if type(term) is Span else encode_key(term)
                entries.add(position + encoded + stored_key)
    return entries


def group_prefix(group: Any) -> bytes:
    """Return the beginning of the conflict entries of a group. Other groups may share it."""
    return CONFLICTS + crc32(encode_key(group)).to_bytes(GROUP_BYTES)


def conflict_entries(index: ExclusionIndex, value: Any, stored_key: bytes) -> tuple[bytes, ...]:
    """Return the second entry of a row, or none."""
    if (place := index.comparison.place(value)) is None:
        return ()
    group, span = place
    encoded = encode_key(value) if span is None else encode_span(*map(encode_key, span))
    return (group_prefix(group) + encoded + stored_key,)
