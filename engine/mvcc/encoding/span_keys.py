"""Stores spans in a key space, so that a few range reads find those which overlap a given one.

The ends of a span are encoded keys. Its *depth* is the number of hexadecimal digits with which both ends begin alike.
Spans are ordered by depth, and then by their low end. A span that ends at or after a point cannot start before the first
`depth` digits of that point, so a search reads one range for each depth that occurs. In each, it passes at most 15
disjoint spans that do not match.

An entry is a prefix, the depth, both ends, the length of the high end and the row's stored key. It maps to that key.
"""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.range_cache import Batch, is_last
from exdbsql.schema.threads.preemption import give_way

_COMPARED_BYTES: Final = 120
"""A depth fits in a byte."""
_LENGTH_BYTES: Final = 4


def encode_span(low: bytes, high: bytes) -> bytes:
    """Return the part of an entry between its prefix and the stored key."""
    size = min(len(low), len(high), _COMPARED_BYTES)
    difference = int.from_bytes(low[:size]) ^ int.from_bytes(high[:size])
    depth = (8 * size - difference.bit_length()) // 4
    return depth.to_bytes() + low + high + len(high).to_bytes(_LENGTH_BYTES)


def overlapping(space: KeySpace, prefix: bytes, start: bytes, stop: bytes) -> Iterator[bytes]:
    """Yield the stored keys of the spans that end at or after `start`, and begin before `stop`."""
    for head in longer_prefixes(space, prefix, 1):
        digits = start[:_COMPARED_BYTES].hex()[: head[-1]]
        first = bytes.fromhex(digits + "0" * (len(digits) % 2))
        for batch in read_range(space, head + first, head + stop):
            for entry, stored_key in zip(*batch, strict=True):
                end = -len(stored_key) - _LENGTH_BYTES
                if entry[end - int.from_bytes(entry[end : end + _LENGTH_BYTES]) : end] >= start:
                    yield stored_key


def longer_prefixes(space: KeySpace, prefix: bytes, size: int) -> Iterator[bytes]:
    """Yield the distinct beginnings of keys that consist of a prefix and `size` more bytes. 0xFF follows none of them."""
    start, stop = prefix, prefix + b"\xff" * (size + 1)
    while entries := space.read(start, stop, False, 1)[0]:
        yield (found := entries[0][: len(prefix) + size])
        start = found + b"\xff"


def read_range(space: KeySpace, start: bytes, stop: bytes) -> Iterator[Batch]:
    """Like `KeySpace.batches`, with yield points, and with only one read for a short range."""
    while not is_last(batch := space.read(start, stop), BATCH_KEYS):
        yield batch
        give_way()
        start = batch[0][-1] + b"\0"
    yield batch
