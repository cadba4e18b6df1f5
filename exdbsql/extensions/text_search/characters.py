"""The letters and the case mapping of text search.

They come from ``characters.json`` and not from `unicodedata`, because Python versions differ in their version of
Unicode, and all nodes must find the same words. The file has Unicode 14.0 as PostgreSQL 15 applies it in the locale
C.UTF-8 of glibc 2.36.
"""

import json
from bisect import bisect_right
from functools import cache
from importlib.resources import files
from typing import Any, Final

LETTER: Final = "\xe9"
MARK: Final = "\xb4"
"""A combining character that continues a word but does not start one."""
_CLASSES: Final = {"letter": LETTER, "mark": MARK, "space": "\v", "other": "\x7f"}
_MAX_CACHED: Final = 2**16


@cache
def _table() -> Any:
    return json.loads(files(__package__).joinpath("characters.json").read_bytes())


class _Classes(dict[int, str]):
    def __missing__(self, code: int) -> str:
        table = _table()
        found = _CLASSES[table["classes"][bisect_right(table["starts"], code) - 1]] if code > 127 else chr(code)
        if len(self) < _MAX_CACHED:
            self[code] = found
        return found


_classes: Final = _Classes()


def classified(text: str) -> str:
    """The text with each character outside ASCII replaced by one that stands for its class."""
    return text if text.isascii() else text.translate(_classes)


@cache
def _lower_case() -> dict[int, int]:
    return str.maketrans(_table()["upper"], _table()["lower"])


def lower(text: str) -> str:
    """The text in lower case, character by character."""
    return text.lower() if text.isascii() else text.translate(_lower_case())
