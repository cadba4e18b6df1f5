"""Sets of characters, with the classes and the letter case of the locale C.UTF-8 or C, or of ICU.

A set also has a bit mask, from which the overlap of two sets follows. It has one bit for each ASCII character. Three
further bits stand for all other letters, all other spaces, and the rest.
"""

import re
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final

from exdbsql.engine.query.runtime.letter_case import lower_case, upper_case
from exdbsql.engine.query.runtime.regexps.tree import Character, Source, invalid_pattern
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.versioning.outside_data import note_library

ICU: Final = 1 << 21
"""The flag for the classes of ICU."""

_LETTERS: Final = 1 << 128
_SPACES: Final = 1 << 129
_OTHERS: Final = 1 << 130
_BEYOND_ASCII: Final = _LETTERS | _SPACES | _OTHERS
ANY_CHARACTER: Final = (1 << 131) - 1

_LAST: Final = 0x10FFFF
_LAST_WITH_CASE: Final = 0x1E943
_ALPHA: Final = r"[[\p{Alphabetic}\p{Nd}]--\p{ASCII}]"
_SPACE: Final = r"\u1680\u2000-\u2006\u2008-\u200a\u2028\u2029\u205f\u3000"
_PRINT: Final = r"[^\p{ASCII}\p{Cc}\p{Cn}\u2028\u2029]"
_CLASSES: Final = {
    "alpha": ("AZaz", _ALPHA, _LETTERS),
    "alnum": ("09AZaz", _ALPHA, _LETTERS),
    "word": ("09AZaz__", _ALPHA, _LETTERS),
    "upper": ("AZ", r"\p{Uppercase}\p{Lt}", _BEYOND_ASCII),
    "lower": ("az", r"\p{Lowercase}\u01c5\u01c8\u01cb\u01f2", _BEYOND_ASCII),
    "space": ("\t\r  ", _SPACE, _SPACES),
    "print": (" ~", _PRINT, _BEYOND_ASCII),
    "graph": ("!~", f"[{_PRINT}--[{_SPACE}]]", _BEYOND_ASCII),
    "punct": ("!/:@[`{~", f"[{_PRINT}--[{_SPACE}{_ALPHA}]]", _BEYOND_ASCII),
    "digit": ("09", "", 0),
    "xdigit": ("09AFaf", "", 0),
    "blank": ("\t\t  ", "", 0),
    "cntrl": ("\x00\x1f\x7f\x9f", "", 0),
    "ascii": ("\x00\x7f", "", 0),
}
"""For each class: the bounds of its ranges in every locale, its further members in C.UTF-8, and their bits."""
_ICU_CLASSES: Final = _CLASSES | {
    name: (bounds, rf"[[{members}]--\p{{ASCII}}]", bits)
    for name, bounds, members, bits in (
        ("alpha", "AZaz", r"\p{L}", _BEYOND_ASCII),
        ("alnum", "09AZaz", r"\p{L}\p{Nd}", _LETTERS),
        ("word", "09AZaz__", r"\p{L}\p{Nd}", _LETTERS),
        ("upper", "AZ", r"\p{Lu}", _BEYOND_ASCII),
        ("lower", "az", r"\p{Ll}", _BEYOND_ASCII),
        ("space", "\t\r\x1c ", r"\p{Z}\x85", _SPACES),
        ("print", " ~", r"\P{C}", _BEYOND_ASCII),
        ("graph", "!~", r"^\p{Cc}\p{Cf}\p{Cs}\p{Cn}\p{Z}", _BEYOND_ASCII),
        ("punct", "!#%*,/:;?@[]__{{}}", r"\p{P}", _BEYOND_ASCII),
        ("digit", "09", r"\p{Nd}", _BEYOND_ASCII),
    )
}


class CharacterSet:
    """Collects the elements of a bracket expression. `flags` are those of `re`; `re.ASCII` selects the locale C."""

    def __init__(self, flags: int) -> None:
        self._ignores_case, self._is_ascii = bool(flags & re.IGNORECASE), bool(flags & re.ASCII)
        self._classes = _ICU_CLASSES if flags & ICU else _CLASSES
        self._narrow: list[str] = []
        self._wide: list[str] = []
        self._needs_unicode = False
        self._some = 0  # The bits of which the set may have members.
        self._all = 0  # The bits of which it has all members.

    def add_character(self, code: int) -> None:
        """Add a character, or its lower and upper case."""
        for one in self._cases(code) if self._ignores_case else (code,):
            self._add(one, one)

    def add_range(self, low: int, high: int) -> None:
        """Add a range, with the other cases of its letters if case is ignored."""
        if low > high:
            raise invalid_pattern("invalid character range")
        self._add(low, high)
        codes = range(low, min(high, _LAST_WITH_CASE) + 1) if self._ignores_case else ()
        others = {one for code in yielding(codes) for one in self._cases(code) if not low <= one <= high}
        for one in sorted(others):
            self._add(one, one)

    def add_class(self, name: str, *, is_complement: bool = False) -> None:
        """Add a named class, or all characters outside it."""
        if name not in _CLASSES:
            raise invalid_pattern(f'invalid character class "{name}"', f"the classes are {', '.join(_CLASSES)}")
        bounds, further, bits = self._classes["alpha" if self._ignores_case and name in ("upper", "lower") else name]
        ranges = sorted(zip(map(ord, bounds[::2]), map(ord, bounds[1::2]), strict=True))
        if is_complement:
            edges = [-1, *(edge for one in ranges for edge in one), 128]
            ranges = [(low + 1, high - 1) for low, high in zip(edges[::2], edges[1::2], strict=True)]
        for low, high in ranges:
            self._add(low, high)
        if further and not self._is_ascii:
            self._needs_unicode = True
            self._wide.append(rf"[^\p{{ASCII}}{further}]" if is_complement else further)
            if is_complement and bits != _BEYOND_ASCII:
                bits ^= _BEYOND_ASCII
            self._some |= bits
            self._all |= 0 if bits == _BEYOND_ASCII else bits
        elif is_complement:
            self._add(128, _LAST)

    def node(self, *, is_negated: bool = False) -> Character:
        """The node that matches a member, or any other character."""
        narrow, wide = (f"[{'^' * is_negated}{''.join(parts)}]" for parts in (self._narrow, self._wide))
        first = ANY_CHARACTER & ~self._all if is_negated else self._some
        return Character(Source(narrow, wide, self._needs_unicode), first)

    def _cases(self, code: int) -> Iterable[int]:
        if code > (127 if self._is_ascii else _LAST_WITH_CASE):
            return (code,)
        return dict.fromkeys(map(ord, lower_case(chr(code)) + upper_case(chr(code))))

    def _add(self, low: int, high: int) -> None:
        text = f"\\U{low:08x}" if low == high else f"\\U{low:08x}-\\U{high:08x}"
        self._narrow.append(text)
        self._wide.append(text)
        bits = (1 << min(high + 1, 128)) - (1 << min(low, 128))
        self._all |= bits
        self._some |= bits | _BEYOND_ASCII * (high > 127)


@lru_cache(1024)
def literal(code: int, flags: int) -> Character:
    """The node for an ordinary character."""
    members = CharacterSet(flags)
    members.add_character(code)
    return members.node()


def compiled(source: Source, *, is_ascii: bool) -> re.Pattern[str]:
    """A leaf's pattern for a text. `is_ascii` tells whether the text has only ASCII characters."""
    return re.compile(source.narrow) if is_ascii or not source.needs_unicode else compiled_wide(source)


def compiled_wide(source: Source) -> re.Pattern[str]:
    """The pattern in `regex`. Its searches also take the arguments ``timeout`` and ``concurrent``."""
    import regex  # The import is slow, and few programs need it.

    if source.needs_unicode:
        note_library("regex")
    compile_pattern: Callable[..., re.Pattern[str]] = regex.compile  # type: ignore[assignment]
    return compile_pattern(source.wide, regex.VERSION1, cache_pattern=len(source.wide) < 1000)
