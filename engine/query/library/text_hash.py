"""``hashtext``: the variant of Bob Jenkins's lookup3 hash that PostgreSQL computes on little-endian machines."""

from struct import iter_unpack, unpack
from typing import Final

from exdbsql.schema.base.preemption import yielding

_MASK: Final = 0xFFFFFFFF


def _rotated(word: int, bits: int) -> int:
    word &= _MASK
    return (word << bits | word >> (32 - bits)) & _MASK


def _mixed(a: int, b: int, c: int) -> tuple[int, int, int]:
    for bits in (4, 6, 8, 16, 19, 4):
        a, b, c = b, (c + b) & _MASK, ((a - c) ^ _rotated(c, bits)) & _MASK
    return a, b, c


def hash_text_extended(text: str, seed: int) -> int:
    """A signed 64-bit hash."""
    data = text.encode()
    a = b = c = 0x9E3779B9 + len(data) + 3923095
    if seed:
        a, b, c = _mixed(a + (seed >> 32), b + seed, c)
    whole = len(data) // 12 * 12
    for x, y, z in yielding(iter_unpack("<3I", data[:whole])):
        a, b, c = _mixed(a + x, b + y, c + z)
    x, y, z = unpack("<3I", data[whole:].ljust(12, b"\0"))
    a, b, c = a + x, b + y, c + (z << 8)
    for bits in (14, 11, 25, 16, 4, 14, 24):
        a, b, c = b, ((c ^ b) - _rotated(b, bits)) & _MASK, a
    return _signed(a) << 32 | int(b)


def hash_text(text: str) -> int:
    """A signed 32-bit hash."""
    return _signed(hash_text_extended(text, 0) & _MASK)


def _signed(word: int) -> int:
    return word - (word >> 31 << 32)
