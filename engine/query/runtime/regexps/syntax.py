"""Parses POSIX advanced regular expressions (PostgreSQL's manual, section 9.7.3).

Options are flags of `re`. Without `re.DOTALL`, a dot and a negated bracket expression do not match a newline. With
`re.MULTILINE`, ``^`` and ``$`` match at one. `re.ASCII` selects the locale C.
"""

import re
from math import inf
from typing import Final

from exdbsql.engine.query.runtime.regexps import tree
from exdbsql.engine.query.runtime.regexps.character_sets import ANY_CHARACTER, CharacterSet, literal
from exdbsql.engine.query.runtime.regexps.tree import Node, Source, invalid_pattern
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.threads.recursion import recursive

LITERAL: Final = 1 << 20
"""The flag for a pattern whose characters are all ordinary."""
TEXT_START: Final = Source(r"\A", r"\A")
TEXT_END: Final = Source(r"\Z", r"\Z")

_LINE_ANCHORS: Final = {"^": Source("(?m:^)", "(?m:^)"), "$": Source("(?m:$)", "(?m:$)")}
_TEXT_ANCHORS: Final = {"^": TEXT_START, "$": TEXT_END, r"\A": TEXT_START, r"\Z": TEXT_END}
_WORD_START: Final = "(?<!{0})(?={0})"
_WORD_END: Final = "(?<={0})(?!{0})"
_WORD_ANCHORS: Final = {
    **dict.fromkeys((r"\m", "[[:<:]]"), (r"(?a:\b(?=\w))", _WORD_START)),
    **dict.fromkeys((r"\M", "[[:>:]]"), (r"(?a:\b(?<=\w))", _WORD_END)),
    r"\y": (r"(?a:\b)", f"(?:{_WORD_START}|{_WORD_END})"),
    r"\Y": (r"(?a:(?!\b))", f"(?!{_WORD_START}|{_WORD_END})"),
}
_DOT: Final = tree.Character(Source("(?s:.)", "(?s:.)"), ANY_CHARACTER)
_CLASS_ESCAPES: Final = {"d": "digit", "s": "space", "w": "word"}
_CHARACTER_ESCAPES: Final = dict(zip("abBefnrtv", "\a\b\\\x1b\f\n\r\t\v", strict=True))
_QUANTIFIERS: Final = {"*": (0, inf), "+": (1, inf), "?": (0, 1)}

_ANCHOR: Final = re.compile(r"[$^]|\\[AZmMyY]|\[\[:[<>]:\]\]")
_LOOKAROUND: Final = re.compile(r"\(\?(<?)([=!])")
_COMMENTS: Final = re.compile(r"(?>\(\?#[^)]*\)?)*+")
_COMMENTS_AND_SPACE: Final = re.compile(r"(?a)(?>\(\?#[^)]*\)?|\s|#.*)*+")
_QUANTIFIER: Final = re.compile(r"(?:([*+?])|\{([0-9]+)(,([0-9]*))?\})(\??)")
_SPACED_QUANTIFIER: Final = re.compile(r"(?:([*+?])|\{\s*([0-9]+)\s*(,\s*([0-9]*)\s*)?\})(\??)")
_BOUND: Final = re.compile(r"\{[0-9]")
_SPACED_BOUND: Final = re.compile(r"\{\s*[0-9]")
_CLASS: Final = re.compile(r"\[:(.*?):\]|\\([dswDSW])")
_COLLATING: Final = re.compile(r"\[([.=])(.*?)\1\]", re.DOTALL)
_RANGE: Final = re.compile(r"-(?=[^]])")
_NUMBER: Final = re.compile(r"\\([1-9][0-9]{0,8})")
_DIGIT_ESCAPE: Final = re.compile(r"\\[1-9](?![0-9])")
_CODE: Final = re.compile(
    r"\\(?:(x[0-9a-fA-F]+|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})|([0-3][0-7]{2}|[0-7]{1,2})|c(.))", re.DOTALL
)
_EMBEDDED_OPTIONS: Final = re.compile(r"\(\?([a-zA-Z]+)\)")
_NEWLINE_FLAGS: Final = re.DOTALL | re.MULTILINE
_OPTIONS: Final[dict[str, tuple[int, int]]] = {
    "i": (0, re.IGNORECASE),
    "c": (re.IGNORECASE, 0),
    **dict.fromkeys("nm", (_NEWLINE_FLAGS, re.MULTILINE)),
    "p": (_NEWLINE_FLAGS, 0),
    "w": (0, _NEWLINE_FLAGS),
    "s": (_NEWLINE_FLAGS, re.DOTALL),
    "x": (0, re.VERBOSE),
    "t": (re.VERBOSE, 0),
    "q": (0, LITERAL),
}
"""For each option letter, the flags that it removes and those that it adds."""


def with_options(flags: int, letters: str, state: str) -> int:
    """Apply option letters to flags. An unknown letter raises `state`."""
    for letter in letters:
        if letter in "be":
            message = f'the option "{letter}" of regular expressions is not supported'
            raise NotSupportedError(message, hint="Omit the option, and write an advanced regular expression.")
        if letter not in _OPTIONS:
            raise DataError(f'invalid regular expression option: "{letter}"', sqlstate=state)
        removed, added = _OPTIONS[letter]
        flags = flags & ~int(removed) | added
    return flags


def parse(pattern: str, flags: int) -> tree.Pattern:
    """Parse a pattern, which may begin with a director or with options.

    Raises:
        DataError: 2201B, the pattern is invalid.
    """
    if not flags & LITERAL and pattern.startswith("***="):
        pattern, flags = pattern[4:], flags | LITERAL
    if not flags & LITERAL:
        pattern = pattern.removeprefix("***:")
        if options := _EMBEDDED_OPTIONS.match(pattern):
            pattern, flags = pattern[options.end() :], with_options(flags, options[1], "2201B")
    if flags & LITERAL:
        return tree.Pattern(tree.Sequence(literal(ord(one), flags) for one in yielding(pattern)), 0, ())
    return _Parser(pattern, flags).pattern()


class _Parser:
    def __init__(self, text: str, flags: int) -> None:
        self._text, self._flags, self._at = text, flags, 0
        self._ignored = _COMMENTS_AND_SPACE if flags & re.VERBOSE else _COMMENTS
        self._quantifier = _SPACED_QUANTIFIER if flags & re.VERBOSE else _QUANTIFIER
        self._opened = 0
        self._groups: dict[int, tree.Group] = {}
        self._constraints: dict[object, tree.Anchor | tree.Lookaround] = {}
        self._lookarounds = 0  # The number of open ones.

    def pattern(self) -> tree.Pattern:
        root = self._choice()
        if self._at < len(self._text):
            raise invalid_pattern("parentheses () not balanced")
        return tree.Pattern(root, self._opened, tuple(self._constraints.values()))

    def _take(self, token: re.Pattern[str]) -> re.Match[str] | None:
        if found := token.match(self._text, self._at):
            self._at = found.end()
        return found

    def _skip(self, text: str) -> bool:
        is_next = self._text.startswith(text, self._at)
        self._at += len(text) * is_next
        return is_next

    @recursive
    def _choice(self) -> Node:
        branches: list[Node] = [self._branch()]
        while self._skip("|"):
            branches.append(self._branch())
        return tree.Choice(branches) if len(branches) > 1 else branches[0]

    def _branch(self) -> Node:
        atoms = []
        while self._take(self._ignored) and self._text[self._at : self._at + 1] not in ("", "|", ")"):
            if preempted:
                give_way()
            if self._take(self._quantifier):
                raise invalid_pattern("quantifier operand invalid")
            atoms.append(self._constraint() or self._quantified(self._atom()))
        return tree.branch(atoms)

    def _enclosed(self) -> Node:
        body = self._choice()
        if not self._skip(")"):
            raise invalid_pattern("parentheses () not balanced")
        return body

    def _constraint(self) -> Node | None:
        if found := self._take(_ANCHOR):
            source = self._anchor(found[0])
            return self._constraints.setdefault(source, tree.Anchor(source, 1 << len(self._constraints)))
        if found := self._take(_LOOKAROUND):
            self._lookarounds += 1
            body = self._enclosed()
            self._lookarounds -= 1
            node = tree.Lookaround(
                body, 1 << len(self._constraints), is_behind=bool(found[1]), is_negated=found[2] == "!"
            )
            return self._constraints.setdefault(node, node)
        return None

    def _anchor(self, token: str) -> Source:
        if token not in _WORD_ANCHORS:
            return _LINE_ANCHORS[token] if self._flags & re.MULTILINE and token in "^$" else _TEXT_ANCHORS[token]
        members = CharacterSet(self._flags)
        members.add_class("word")
        (narrow, wide), word = _WORD_ANCHORS[token], members.node().source
        return Source(narrow, wide.format(word.wide), word.needs_unicode)

    def _quantified(self, atom: Node) -> Node:
        self._take(self._ignored)
        if (found := self._take(self._quantifier)) is None:
            return atom
        sign, low, comma, high, lazy = found.groups()
        if max(len(low or ""), len(high or "")) > 9:
            raise invalid_pattern("invalid repetition count(s)")
        least, most = _QUANTIFIERS[sign] if sign else (int(low), int(high or low) if high or not comma else inf)
        if least > most:
            raise invalid_pattern("invalid repetition count(s)")
        greediness = (tree.LAZY if lazy else tree.GREEDY) if sign or comma else 0
        return tree.Repeat(atom, least, most, greediness) if most else tree.Sequence(())

    def _atom(self) -> Node:
        if self._skip("(?:") or (self._lookarounds and self._skip("(")):
            return self._enclosed()
        if self._skip("("):
            self._opened = number = self._opened + 1
            group = self._groups[number] = tree.Group(number, self._enclosed())
            return group
        if self._take(_SPACED_BOUND if self._flags & re.VERBOSE else _BOUND):
            raise invalid_pattern("invalid repetition count(s)", r"write \{ for a brace before a digit")
        if self._skip("["):
            return self._bracket()
        if self._skip("."):
            return _DOT if self._flags & re.DOTALL else self._negated(CharacterSet(self._flags))
        if (found := _NUMBER.match(self._text, self._at)) and int(found[1]) <= max(9, self._opened):
            return self._reference(found)
        members = CharacterSet(self._flags)
        return members.node() if self._class(members) else literal(self._character(), self._flags)

    def _reference(self, found: re.Match[str]) -> Node:
        if self._lookarounds or int(found[1]) not in self._groups:
            raise invalid_pattern("invalid backreference number")
        self._at = found.end()
        fold = ("ascii" if self._flags & re.ASCII else "unicode") if self._flags & re.IGNORECASE else ""
        return tree.Reference(self._groups[int(found[1])], fold)

    def _class(self, members: CharacterSet) -> bool:
        if found := self._take(_CLASS):
            escape = found[2] or ""
            members.add_class(_CLASS_ESCAPES[escape.lower()] if escape else found[1], is_complement=escape.isupper())
        return found is not None

    def _character(self) -> int:
        """The code of an ordinary character or of an escape."""
        if found := self._take(_CODE):
            code = int(found[1][1:], 16) if found[1] else int(found[2], 8) if found[2] else ord(found[3]) & 31
            if code > 0x10FFFF or _DIGIT_ESCAPE.match(self._text, found.start()):
                raise invalid_pattern("invalid escape \\ sequence")
            return code
        is_escape = self._skip("\\")
        character = self._text[self._at : self._at + 1]
        self._at += 1
        if is_escape and character in _CHARACTER_ESCAPES:
            return ord(_CHARACTER_ESCAPES[character])
        if is_escape and re.fullmatch("[0-9A-Za-z]?", character):
            raise invalid_pattern("invalid escape \\ sequence")
        if not character:
            raise invalid_pattern("brackets [] not balanced")
        return ord(character)

    def _bracket(self) -> Node:
        members, is_negated = CharacterSet(self._flags), self._skip("^")
        self._element(members)
        while not self._skip("]"):
            if preempted:
                give_way()
            self._element(members)
        return self._negated(members) if is_negated else members.node()

    def _negated(self, members: CharacterSet) -> Node:
        if not self._flags & re.DOTALL:
            members.add_character(ord("\n"))
        return members.node(is_negated=True)

    def _element(self, members: CharacterSet) -> None:
        if self._class(members):
            if self._text[self._at - 2] == "\\" and self._take(_RANGE):
                raise invalid_pattern("invalid character range")
            return
        low = self._member()
        if not self._take(_RANGE):
            members.add_character(low)
        elif self._take(_CLASS):
            raise invalid_pattern("invalid character range")
        else:
            members.add_range(low, self._member())

    def _member(self) -> int:
        if (found := self._take(_COLLATING)) is None:
            return self._character()
        if len(found[2]) != 1:
            raise NotSupportedError(f"the collating element {found[0]} in a regular expression is not supported")
        return ord(found[2])
