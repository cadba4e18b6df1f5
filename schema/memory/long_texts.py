"""Splits and substitutes in a long text with yield points.

`str.split` and `re.sub` make an object for every piece in one call into C, which can take thirty times the text's size.
These functions hold few pieces at a time. The watchdog can therefore stop a statement that keeps too many of them.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO, StringIO
from itertools import chain
from typing import Any, Final

from exdbsql.schema.memory.size_limits import SMALL
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

_STEP: Final = 4096
"""The number of characters that are split between two yield points."""


def split_lazily(text: str, separator: str | None = None) -> Iterable[str]:
    """``text.split(separator)``, for one pass with yield points. The separator is one character, or None."""
    return text.split(separator) if len(text) <= _STEP else chain.from_iterable(_steps(text, separator))


def _steps(text: str, separator: str | None) -> Iterator[list[str]]:
    search, at = re.compile(re.escape(separator) if separator else r"\s").search, 0
    while found := search(text, at + _STEP):
        yield text[at : found.start()].split(separator)
        at = found.end()
        if preempted:
            give_way()
    yield text[at:].split(separator)


def substituted[T: (str, bytes)](pattern: re.Pattern[T], new: T | Callable[[re.Match[T]], T], text: T) -> T:
    """``pattern.sub(new, text)``."""
    if len(text) <= SMALL:
        return pattern.sub(new, text)
    out: Any = StringIO(newline="") if isinstance(text, str) else BytesIO()
    end = 0
    for found in yielding(pattern.finditer(text)):
        out.write(text[end : found.start()])
        out.write(new(found) if callable(new) else found.expand(new))
        end = found.end()
    out.write(text[end:])
    result: T = out.getvalue()
    return result
