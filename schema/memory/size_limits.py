"""Size checks that run before a large value is built.

A call into C cannot be cancelled and blocks all other threads. A function whose result can be much larger than its
arguments therefore computes the size first. The fixed limits are PostgreSQL's and are the same on every node. The
memory limit belongs to the running statement.
"""

import re
from collections.abc import Callable, Iterable
from itertools import chain, filterfalse
from typing import Final

from exdbsql.schema.errors import value_too_large
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

MAX_VALUE_BYTES: Final = 2**30 - 1
MAX_JSONB_BYTES: Final = 2**28 - 1
MAX_ELEMENTS: Final = 2**27 - 1
POINTER_BYTES: Final = 8
OBJECT_BYTES: Final = 56
"""The approximate size of an empty string, list or dictionary."""

PARSED_BYTES: Final = 128
"""The approximate memory for each character of a pattern, a path or a name while it is compiled."""

SMALL: Final = 2**16
"""Values up to this length need no check."""

_WIDE_LENGTH: Final = 2**22
"""A shorter text takes at most 16 MB, whatever its characters are."""
_WIDTHS: Final = ((4, "[^\0-\uffff]"), (2, "[^\0-\xff]"))

MEMORY_CHECKS: Final[list[Callable[[int], None]]] = []
"""One function per database with limits. It raises if the calling thread's statement may not allocate so many bytes."""


def check_memory(size: int) -> None:
    """Fail the running statement if `size` more bytes would exceed its memory limit."""
    if size > SMALL:
        for check in MEMORY_CHECKS.copy():
            check(size)


def check_size(size: int, limit: int = MAX_VALUE_BYTES) -> None:
    """Check that a value of `size` bytes may be built. Raises DataError 54000 above `limit`."""
    if size > limit:
        raise value_too_large(
            "requested length too large", detail=f"The value needs at least {size} bytes. The limit is {limit} bytes."
        )
    check_memory(size)


def check_elements(count: int, element_bytes: int = 0) -> None:
    """Check that an array of `count` elements may be built, where each allocates `element_bytes`."""
    if not 0 <= count <= MAX_ELEMENTS:
        raise value_too_large(f"array size exceeds the maximum allowed ({MAX_ELEMENTS})")
    check_memory(count * (POINTER_BYTES + element_bytes))


def check_width(length: int, parts: Iterable[str]) -> None:
    """Check the memory of a text of `length` characters from `parts`. All its characters are as wide as the widest."""
    if length > _WIDE_LENGTH:
        wide = list(filterfalse(str.isascii, parts))
        widths = (width for width, pattern in _WIDTHS if any(map(re.compile(pattern).search, yielding(wide))))
        check_memory(length * next(widths, 1))


def check_pieces(text: str, marks: str, piece_bytes: int = OBJECT_BYTES) -> None:
    """Check the memory for one object at each occurrence of one of the characters `marks`."""
    if len(text) > SMALL:
        check_memory(sum(map(text.count, marks)) * (POINTER_BYTES + piece_bytes))


def check_parsing(text: str) -> None:
    """Check the memory for a parser that has no yield points."""
    if len(text) > SMALL:
        check_memory(len(text) * PARSED_BYTES)


def byte_length(value: str | bytes) -> int:
    """The length in UTF-8, computed without a copy of a long text."""
    if isinstance(value, bytes) or value.isascii():
        return len(value)
    if len(value) <= SMALL:
        return len(value.encode("utf-8", "surrogatepass"))
    return sum(byte_length(value[at : at + SMALL]) for at in range(0, len(value), SMALL))


def checked_join(separator: str, parts: Iterable[str]) -> str:
    """``separator.join(parts)``. Stops reading `parts` once the result is known to be too large."""
    taken = []
    gap = byte_length(separator)
    size = -gap
    for part in parts:
        if preempted:
            give_way()
        taken.append(part)
        size += gap + (len(part) if part.isascii() else byte_length(part))
        if size > MAX_VALUE_BYTES:
            break
    if size > SMALL:
        check_size(size)
        check_width(sum(map(len, taken)) + len(separator) * len(taken), chain((separator,), taken))
    return separator.join(taken)
