"""Conversions of the type ``"char"``, which holds one byte. A value is stored as its output text."""

import re
from typing import Final

from exdbsql.schema.values.conversion import out_of_range

_OCTAL: Final = re.compile(r"\\[0-7]{3}")


def char_to_integer(text: str) -> int:
    """The signed value of an octal escape, or else of the first byte of a text."""
    first = bytes([int(text[1:], 8) % 256]) if _OCTAL.fullmatch(text) else text[:1].encode("utf-8", "surrogatepass")
    return int.from_bytes(first[:1], signed=True)


def integer_to_char(number: int) -> str:
    """The byte with a signed value. Raises DataError 22003."""
    if not -128 <= number <= 127:
        raise out_of_range('"char"')
    return f"\\{number % 256:o}" if number < 0 else chr(number) if number else ""


def text_to_char(text: str) -> str:
    """The byte that a text begins with."""
    return integer_to_char(char_to_integer(text))
