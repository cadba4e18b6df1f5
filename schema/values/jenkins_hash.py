"""The variant of Bob Jenkins's lookup3 hash that PostgreSQL computes on little-endian machines."""

from collections.abc import Callable
from functools import lru_cache
from struct import iter_unpack, unpack
from typing import Final

from exdbsql.schema.threads.preemption import yielding

_MASK: Final = 0xFFFFFFFF


def _mixed(a: int, b: int, c: int) -> tuple[int, int, int]:
    c &= _MASK
    for bits in (4, 6, 8, 16, 19, 4):
        a, b, c = b, (c + b) & _MASK, ((a - c) ^ (c << bits | c >> (32 - bits))) & _MASK
    return a, b, c


@lru_cache(64)
def _initial(length: int, seed: int) -> tuple[int, int, int]:
    a = 0x9E3779B9 + length + 3923095
    return _mixed(a + (seed >> 32), a + seed, a) if seed else (a, a, a)


def _final(a: int, b: int, c: int) -> int:
    """The product puts two copies of a word side by side, so that a shift rotates it."""
    b &= _MASK
    c = (c ^ b) - (b * 0x100000001 >> 18) & _MASK
    a = (a ^ c) - (c * 0x100000001 >> 21) & _MASK
    b = (b ^ a) - (a * 0x100000001 >> 7) & _MASK
    c = (c ^ b) - (b * 0x100000001 >> 16) & _MASK
    a = (a ^ c) - (c * 0x100000001 >> 28) & _MASK
    b = (b ^ a) - (a * 0x100000001 >> 18) & _MASK
    return b << 32 | (c ^ b) - (b * 0x100000001 >> 8) & _MASK


def hash_bytes(data: bytes, seed: int) -> int:
    """An unsigned 64-bit hash."""
    a, b, c = _initial(len(data), seed)
    if whole := len(data) // 12 * 12:
        for x, y, z in yielding(iter_unpack("<3I", data[:whole])):
            a, b, c = _mixed(a + x, b + y, c + z)
    x, y, z = unpack("<3I", data[whole:].ljust(12, b"\0"))
    return _final(a + x, b + y, c + (z << 8))


def integer_hasher(seed: int) -> Callable[[int], int]:
    """The unsigned ``hashint8extended`` for a seed. It agrees with the functions of the smaller integer types."""
    a, b, c = _initial(4, seed)
    return lambda value: _final(a + (value ^ (value if value >= 0 else ~value) >> 32), b, c)


def hash_text_extended(text: str, seed: int) -> int:
    """``hashtextextended``: a signed 64-bit hash."""
    return _signed(hash_bytes(text.encode(), seed), 64)


def hash_text(text: str) -> int:
    """``hashtext``: a signed 32-bit hash."""
    return _signed(hash_bytes(text.encode(), 0) & _MASK, 32)


def _signed(word: int, bits: int) -> int:
    return word - (word >> bits - 1 << bits)
