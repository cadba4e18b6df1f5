r"""Translates POSIX advanced regular expressions to Python syntax (PostgreSQL's manual, section 9.7.3).

In PostgreSQL, ``$`` does not match before a final newline, ``\y \m \M`` are word boundaries and ``\b`` is a backspace.
Brackets may contain ``[:classes:]``, and a brace without a number is literal. Other syntax that only Python or only
PostgreSQL supports is rejected.
"""

import re
from collections.abc import Callable
from functools import cache
from itertools import groupby
from typing import Final

from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.threads.preemption import give_way, preempted

ASCII_CLASSES: Final = {
    "alpha": "a-zA-Z",
    "digit": "0-9",
    "alnum": "a-zA-Z0-9",
    "space": r"\s",
    "blank": r" \t",
    "upper": "A-Z",
    "lower": "a-z",
    "punct": r"!-/:-@\[-`{-~",
    "xdigit": "0-9a-fA-F",
    "cntrl": r"\x00-\x1f\x7f",
    "graph": "!-~",
    "print": " -~",
    "word": r"\w",
    "ascii": r"\x00-\x7f",
}
_BEYOND_ASCII: Final[dict[str, Callable[[str], bool]]] = {
    **dict.fromkeys(("alpha", "alnum"), lambda c: c.isalpha() or c.isdecimal()),
    "upper": str.isupper,
    "lower": str.islower,
    **dict.fromkeys(("graph", "print"), str.isprintable),
    "punct": lambda c: c.isprintable() and not (c.isalpha() or c.isdecimal()),
}
"""The classes that also have other characters than ASCII, as in the locale C.UTF-8."""
_LAST_CLASSIFIED: Final = 0x323AF
_HEXADECIMAL: Final = re.compile(r"\\x([0-9a-fA-F]+)")
_PLACES: Final = {"y": r"\b", "Y": r"\B", "m": r"\b(?=\w)", "M": r"\b(?<=\w)", "A": r"\A", "Z": r"\Z"}
_ESCAPES: Final = {"b": r"\x08", "B": r"\\", "e": r"\x1b"}
_DIGITS: Final = {"d": "0-9", "D": r"\x00-/:-\U0010ffff"}
"""The ranges of the digit classes. Those of `re` include other scripts."""
_IN_RANGE: Final = re.compile(r"(?<=[^\[^\\]-)|..-[^\]]")
_BOUNDS: Final = {"[[:<:]]": _PLACES["m"], "[[:>:]]": _PLACES["M"]}
_BOUND: Final = re.compile(r"\{[0-9]+(,[0-9]*)?\}\??|[*+?]\??")
_CLASS: Final = re.compile(r"\[:(\w*):\]")
_EMBEDDED_OPTIONS: Final = re.compile(r"\(\?([a-zA-Z]+)\)")
_NEWLINE_FLAGS: Final = re.DOTALL | re.MULTILINE
_OPTIONS: Final[dict[str, tuple[int, int]]] = {
    "i": (0, re.IGNORECASE),
    **dict.fromkeys("ce", (re.IGNORECASE, 0)),
    **dict.fromkeys("nm", (_NEWLINE_FLAGS, re.MULTILINE)),
    "p": (_NEWLINE_FLAGS, 0),
    "w": (0, _NEWLINE_FLAGS),
    "s": (_NEWLINE_FLAGS, re.DOTALL),
    "x": (0, re.VERBOSE),
    "t": (re.VERBOSE, 0),
    "q": (0, 0),
}
"""For each option letter, the flags that it removes and those that it adds."""
_SET_CHARACTERS: Final = frozenset("[&|~")
"""They begin an operation between sets in what Python may come to read."""


def in_python(pattern: str, flags: int) -> str:
    """The pattern as `re` is to read it with these flags.

    Raises:
        DataError: 2201B, PostgreSQL would not take it.
        NotSupportedError: a construct that Python has no word for.
    """
    if pattern.startswith("***"):
        raise DataError("invalid regular expression: quantifier operand invalid", sqlstate="2201B")
    return "".join(PatternReader(pattern, flags).parts())


def with_options(flags: int, letters: str, state: str) -> int:
    """Apply option letters to the flags of `re`. The caller handles ``q``. An unknown letter raises `state`."""
    for letter in letters:
        if letter == "b":
            raise NotSupportedError('the option "b" of regular expressions (a basic one) is not supported')
        if letter not in _OPTIONS:
            raise DataError(f'invalid regular expression option: "{letter}"', sqlstate=state)
        removed, added = _OPTIONS[letter]
        flags = flags & ~removed | added
    return flags


def without_prefix(pattern: str, flags: int) -> tuple[str, int, bool]:
    """Apply a leading director or ``(?options)``. Return the rest, its flags, and whether it is a literal string."""
    if pattern.startswith("***="):
        return pattern[4:], flags & ~re.VERBOSE, True
    pattern = pattern.removeprefix("***:")
    if (options := _EMBEDDED_OPTIONS.match(pattern)) is None:
        return pattern, flags, False
    flags, is_literal = with_options(flags, options[1], "2201B"), "q" in options[1]
    return pattern[options.end() :], flags & ~re.VERBOSE if is_literal else flags, is_literal


class PatternReader:
    """Goes through a pattern once, from left to right."""

    def __init__(self, pattern: str, flags: int) -> None:
        self._pattern = pattern
        self._at = 0
        self._ends = "$" if flags & re.MULTILINE else r"\Z"
        self._brackets_stop = not flags & re.DOTALL
        self._comments = bool(flags & re.VERBOSE)

    def parts(self) -> list[str]:
        """The pattern, piece by piece."""
        out: list[str] = []
        while self._at < len(self._pattern):
            if preempted:
                give_way()
            out.append(self._part())
        return out

    def _part(self) -> str:
        rest = self._pattern[self._at : self._at + 7]
        if rest in _BOUNDS:
            return self._taken(len(rest), _BOUNDS[rest])
        match rest[0]:
            case "\\":
                return self._escape(in_bracket=False)
            case "[":
                return self._bracket()
            case "$":
                return self._taken(1, self._ends)
            case "(" if rest[1:4] in ("?<=", "?<!"):
                return self._taken(4, rest[:4])
            case "(" if rest[1:3] == "?#":
                return self._taken(len(self._pattern[self._at :].partition(")")[0]) + 1, "")
            case "(" if rest[1:2] == "?" and rest[2:3] not in (":", "=", "!"):
                raise DataError("invalid regular expression: quantifier operand invalid", sqlstate="2201B")
            case "#" if self._comments:
                end = self._pattern.find("\n", self._at)
                return self._taken((len(self._pattern) if end < 0 else end) - self._at, "")
            case "*" | "+" | "?" | "{":
                return self._bound()
        return self._taken(1, rest[0])

    def _taken(self, count: int, part: str) -> str:
        self._at += count
        return part

    def _bound(self) -> str:
        found = _BOUND.match(self._pattern, self._at)
        if found is None:
            return self._taken(1, r"\{")
        if self._pattern[found.end() : found.end() + 1] in ("*", "+", "?"):
            raise DataError("invalid regular expression: quantifier operand invalid", sqlstate="2201B")
        return self._taken(len(found.group()), found.group())

    def _escape(self, *, in_bracket: bool) -> str:
        letter = self._pattern[self._at + 1 : self._at + 2]
        if letter in _PLACES and in_bracket:
            raise DataError("invalid regular expression: invalid escape \\ sequence", sqlstate="2201B")
        if code := _HEXADECIMAL.match(self._pattern, self._at):
            return self._taken(len(code[0]), f"\\U{int(code[1][:9], 16):08x}")
        if letter in _DIGITS and not (
            in_bracket and _IN_RANGE.match(self._pattern, self._at)
        ):  # `re` rejects that range.
            return self._taken(2, _DIGITS[letter] if in_bracket else f"[{'^' * (letter == 'D')}0-9]")
        if letter == "c" and self._at + 2 < len(self._pattern):
            return self._taken(3, f"\\x{ord(self._pattern[self._at + 2]) & 31:02x}")
        return self._taken(2, _PLACES.get(letter) or _ESCAPES.get(letter) or f"\\{letter}")

    def _bracket(self) -> str:
        start = "[^" if self._pattern.startswith("[^", self._at) else "["
        out = [self._taken(len(start), start)]
        if self._pattern.startswith("]", self._at):
            out.append(self._taken(1, r"\]"))
        while (character := self._pattern[self._at : self._at + 1]) != "]":
            if preempted:
                give_way()
            if not character:
                raise DataError("invalid regular expression: brackets [] not balanced", sqlstate="2201B")
            out.append(self._element(character))
        if start == "[^" and self._brackets_stop:
            out.append(r"\n")
        return "".join([*out, self._taken(1, "]")])

    def _element(self, character: str) -> str:
        """What stands for one or more characters of a bracket."""
        if character == "\\":
            return self._escape(in_bracket=True)
        if character == "[" and self._pattern[self._at + 1 : self._at + 2] in (".", "="):
            construct = self._pattern[self._at : self._at + 2]
            raise NotSupportedError(f"{construct} in the regular expression {self._pattern!r} is not supported")
        named = _CLASS.match(self._pattern, self._at)
        if named is None:
            return self._taken(1, f"\\{character}" if character in _SET_CHARACTERS else character)
        if named[1] not in ASCII_CLASSES:
            raise DataError(
                f'invalid regular expression: invalid character class "{named[1]}"',
                sqlstate="2201B",
                hint=f"the classes are {', '.join(ASCII_CLASSES)}",
            )
        others = _ranges_beyond_ascii(named[1]) if named[1] in _BEYOND_ASCII else ""
        return self._taken(len(named.group()), ASCII_CLASSES[named[1]] + others)


@cache
def _ranges_beyond_ascii(name: str) -> str:
    characters = map(chr, range(0x80, _LAST_CLASSIFIED + 1))
    runs = ("".join(run) for is_member, run in groupby(characters, _BEYOND_ASCII[name]) if is_member)
    return "".join(f"{run[0]}-{run[-1]}" for run in runs)
