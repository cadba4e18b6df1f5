r"""Translates POSIX advanced regular expressions to Python syntax (PostgreSQL's manual, section 9.7.3).

In PostgreSQL, ``$`` does not match before a final newline, ``\y \m \M`` are word boundaries and ``\b`` is a backspace.
Brackets may contain ``[:classes:]``, and a brace without a number is literal. Other syntax that only Python or only
PostgreSQL supports is rejected. Named classes contain only ASCII, and ``\x`` takes two digits.
"""

import re
from typing import Final

from exdbsql.engine.upgrade.replacements import LEVEL_1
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
_PLACES: Final = {"y": r"\b", "Y": r"\B", "m": r"\b(?=\w)", "M": r"\b(?<=\w)", "A": r"\A", "Z": r"\Z"}
_ESCAPES: Final = {"b": r"\x08", "B": r"\\", "e": r"\x1b"}
_BOUNDS: Final = {"[[:<:]]": _PLACES["m"], "[[:>:]]": _PLACES["M"]}
_BOUND: Final = re.compile(r"\{[0-9]+(,[0-9]*)?\}\??|[*+?]\??")
_CLASS: Final = re.compile(r"\[:(\w*):\]")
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
            case "(" if rest.startswith(("(?<=", "(?<!", "(?#")):
                LEVEL_1.refuse("lookbehind or a comment in a regular expression")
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
        if named[1] == "ascii":
            LEVEL_1.refuse("the character class ascii")
        return self._taken(len(named.group()), ASCII_CLASSES[named[1]])
