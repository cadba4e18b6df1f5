"""Upper and lower case, one character for one, as PostgreSQL maps them in a UTF-8 locale of the C library.

Python's methods differ: they expand some characters (``ß`` to ``SS``) and have a rule for a final sigma.
In the locale C, only the letters of ASCII have a case.
"""

from string import ascii_lowercase, ascii_uppercase
from typing import Any, Final

from exdbsql.schema.memory.size_limits import SMALL, check_memory

C_LOCALE: Final = "***\0"
"""An internal prefix. The pattern after it has the classes and the letter case of the locale C."""
ICU_LOCALE: Final = "***\1"
"""Likewise, for a regular expression with the classes of ICU."""

_MAPPING_BYTES: Final = 8
"""The memory for each character while Python maps the case of a text that is not ASCII."""
_ASCII_LOWER: Final = str.maketrans(ascii_uppercase, ascii_lowercase)
_ASCII_UPPER: Final = str.maketrans(ascii_lowercase, ascii_uppercase)


def lower_case(text: str) -> str:
    """``lower``."""
    if text.isascii():
        return text.lower()
    if len(text) > SMALL:
        check_memory(len(text) * _MAPPING_BYTES)
    return text.replace("İ", "i").replace("Σ", "\N{GREEK SMALL LETTER SIGMA}").lower()


def upper_case(text: str) -> str:
    """``upper``."""
    if len(text) > SMALL and not text.isascii():
        check_memory(len(text) * _MAPPING_BYTES)
    upper = text.upper()
    if len(upper) == len(text):
        return upper
    return text.translate({ord(c): next(u for u in (c.upper(), c.title(), c) if len(u) == 1) for c in set(text)})


def ascii_lower(text: str) -> str:
    """``lower`` in the locale C."""
    return text.lower() if text.isascii() else text.translate(_ASCII_LOWER)


def ascii_upper(text: str) -> str:
    """``upper`` in the locale C."""
    return text.upper() if text.isascii() else text.translate(_ASCII_UPPER)


def split_locale(pattern: str) -> tuple[str, str]:
    """The internal prefix of a pattern, or "", and the rest."""
    return (pattern[:4], pattern[4:]) if pattern.startswith((C_LOCALE, ICU_LOCALE)) else ("", pattern)


def in_icu_locale(pattern: Any) -> Any:
    """Like `in_c_locale`, with the prefix `ICU_LOCALE`."""
    return ICU_LOCALE + pattern if isinstance(pattern, str) else None if pattern is None else pattern.map(in_icu_locale)


def in_c_locale(pattern: Any) -> Any:
    """A pattern of ILIKE, SIMILAR TO or a regular expression, or an array of them, with the prefix `C_LOCALE`."""
    return C_LOCALE + pattern if isinstance(pattern, str) else None if pattern is None else pattern.map(in_c_locale)
