"""The trigrams of a text. Each word is in lower case, with two spaces before it and one after it."""

import re
import zlib
from collections.abc import Iterable
from functools import lru_cache
from itertools import chain
from typing import Final

from exdbsql.engine.query.runtime.letter_case import lower_case
from exdbsql.schema.memory.size_limits import SMALL
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.word_characters import word_pattern

_ASCII_WORDS: Final = bytes(ord(chr(c).lower()) if c < 128 and chr(c).isalnum() else 32 for c in range(256))
_CACHED_LENGTH: Final = 24

windows: Final = re.compile("(?=(...))").findall
"""All substrings of three characters."""


def words(text: str) -> Iterable[str]:
    """The words, in the lower case that ILIKE compares."""
    if len(text) > SMALL:
        return yielding(found[0] for found in word_pattern().finditer(lower_case(text)))
    if text.isascii():
        return text.encode().translate(_ASCII_WORDS).decode().split()
    return word_pattern().findall(lower_case(text))


def _of_long_word(word: str) -> list[str]:
    padded = f"  {word} "
    return [padded[at : at + 3] for at in yielding(range(len(word) + 1))]


@lru_cache(2**14)
def _of_short_word(word: str) -> list[str]:
    return windows(f"  {word} ")


def by_word(text: str) -> list[list[str]]:
    """The trigrams of each word, in order. The caller must not change them."""
    return [_of_short_word(word) if len(word) <= _CACHED_LENGTH else _of_long_word(word) for word in words(text)]


def trigrams(text: str) -> set[str]:
    """The distinct trigrams."""
    found = by_word(text)
    return set().union(*found) if len(text) <= SMALL else set(yielding(chain.from_iterable(found)))


def shown(text: str) -> list[str]:
    """The trigrams as ``show_trgm`` gives them. PostgreSQL stores three bytes, and sorts them as signed numbers."""
    stored = sorted(
        {_stored(one.encode()) for one in yielding(trigrams(text))}, key=lambda one: [b ^ 0x80 for b in one]
    )
    return [one.decode() if one.replace(b" ", b"0").isalnum() else f"0x{one.hex()}" for one in yielding(stored)]


def _stored(data: bytes) -> bytes:
    """A longer trigram is replaced by PostgreSQL's legacy CRC, which shifts to the left with the table of CRC-32."""
    if len(data) == 3:
        return data
    crc = mask = 0xFFFFFFFF
    for byte in data:
        crc = zlib.crc32(bytes([crc >> 24 ^ byte]), mask) ^ mask ^ (crc << 8 & mask)
    return (crc ^ mask).to_bytes(4, "little")[:3]
