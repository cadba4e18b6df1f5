"""The trigrams of a text. Each word is in lower case, with two spaces before it and one after it."""

import re
import zlib
from functools import lru_cache
from typing import Final

from exdbsql.engine.query.runtime.letter_case import lower_case
from exdbsql.schema.base.word_characters import word_pattern

_ASCII_WORDS: Final = bytes(ord(chr(c).lower()) if c < 128 and chr(c).isalnum() else 32 for c in range(256))
_CACHED_LENGTH: Final = 24

windows: Final = re.compile("(?=(...))").findall
"""All substrings of three characters."""


def words(text: str) -> list[str]:
    """The words, in the lower case that ILIKE compares."""
    if text.isascii():
        return text.encode().translate(_ASCII_WORDS).decode().split()
    return word_pattern().findall(lower_case(text))


@lru_cache(2**14)
def _of_short_word(word: str) -> list[str]:
    return windows(f"  {word} ")


def by_word(text: str) -> list[list[str]]:
    """The trigrams of each word, in order. The caller must not change them."""
    return [_of_short_word(word) if len(word) <= _CACHED_LENGTH else windows(f"  {word} ") for word in words(text)]


def trigrams(text: str) -> set[str]:
    """The distinct trigrams."""
    return set().union(*by_word(text))


def shown(text: str) -> list[str]:
    """The trigrams as ``show_trgm`` gives them. PostgreSQL stores three bytes, and sorts them as signed numbers."""
    stored = sorted({_stored(one.encode()) for one in trigrams(text)}, key=lambda one: [b ^ 0x80 for b in one])
    return [one.decode() if one.replace(b" ", b"0").isalnum() else f"0x{one.hex()}" for one in stored]


def _stored(data: bytes) -> bytes:
    """A longer trigram is replaced by PostgreSQL's legacy CRC, which shifts to the left with the table of CRC-32."""
    if len(data) == 3:
        return data
    crc = mask = 0xFFFFFFFF
    for byte in data:
        crc = zlib.crc32(bytes([crc >> 24 ^ byte]), mask) ^ mask ^ (crc << 8 & mask)
    return (crc ^ mask).to_bytes(4, "little")[:3]
