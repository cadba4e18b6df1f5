"""The tree of a regular expression, with the greediness of each node (PostgreSQL's manual, section 9.7.3.5)."""

from collections.abc import Iterable
from functools import reduce
from math import inf
from operator import or_
from typing import Final, NamedTuple

from exdbsql.schema.errors import DataError

GREEDY: Final = 1
LAZY: Final = 2
MIXED: Final = 4
"""The node has both greedy and non-greedy parts."""
CAPTURES: Final = 8
REFERS: Final = 16
"""The node contains a back reference."""
GREEDINESS: Final = GREEDY | LAZY

_MAX_SIZE: Final = 300_000


def invalid_pattern(reason: str, hint: str | None = None) -> DataError:
    """The error 2201B."""
    return DataError(f"invalid regular expression: {reason}", sqlstate="2201B", hint=hint)


class Source(NamedTuple):
    """The pattern of a leaf in two libraries.

    Attributes:
        narrow: for `re`.
        wide: for `regex`, which knows Unicode's properties.
        needs_unicode: whether `narrow` is right only for a text of ASCII characters.
    """

    narrow: str
    wide: str
    needs_unicode: bool = False


class Node:
    """A subexpression.

    Attributes:
        traits: its own greediness, if any, and the flags `MIXED`, `CAPTURES` and `REFERS`.
        shortest: the least length of a match.
        longest: the greatest length of a match, or infinity.
        size: the number of nodes, with counted repetitions written out.
        first: a bit mask that includes the characters with which a match can begin (see `character_sets`).
    """

    traits = 0
    shortest = 0
    longest: float = 0
    size = 1
    first = 0
    children: tuple[Node, ...] = ()

    @property
    def is_fixed(self) -> bool:
        """Whether all matches have the same length."""
        return self.shortest == self.longest

    def check_size(self) -> None:
        """Refuse a node that is too large to write out."""
        if self.size > _MAX_SIZE:
            raise invalid_pattern("regular expression is too complex")


class Character(Node):
    """One character of a set."""

    shortest = longest = 1

    def __init__(self, source: Source, first: int) -> None:
        self.source, self.first = source, first


class Anchor(Node):
    """A constraint such as ``^``. Each distinct constraint of an expression has a `bit` of its own."""

    def __init__(self, source: Source, bit: int) -> None:
        self.source, self.bit = source, bit


class Lookaround(Node):
    """A lookahead or lookbehind constraint."""

    def __init__(self, body: Node, bit: int, *, is_behind: bool, is_negated: bool) -> None:
        self.body, self.bit, self.is_behind, self.is_negated = body, bit, is_behind, is_negated
        self.children, self.size = (body,), body.size + 1


class Group(Node):
    """Capturing parentheses."""

    def __init__(self, number: int, body: Node) -> None:
        self.number, self.body, self.children = number, body, (body,)
        self.traits, self.size = body.traits | CAPTURES, body.size + 1
        self.shortest, self.longest, self.first = body.shortest, body.longest, body.first


class Reference(Node):
    """A back reference. `fold` names the letters whose case it ignores: none, those of ASCII, or all."""

    traits = REFERS

    def __init__(self, group: Group, fold: str) -> None:
        self.group, self.fold = group, fold
        self.shortest, self.longest, self.first, self.size = group.shortest, group.longest, group.first, group.size


class Sequence(Node):
    """Parts that match one after the other. It has the greediness of the first part that has one."""

    def __init__(self, parts: Iterable[Node]) -> None:
        self.children = tuple(parts)
        for part in self.children:
            self.traits = _combined(self.traits, part.traits)
            self.first |= 0 if self.shortest else part.first
            self.shortest += part.shortest
            self.longest += part.longest
            self.size += part.size


class Choice(Node):
    """Alternatives. A choice is always greedy."""

    def __init__(self, branches: list[Node]) -> None:
        self.children = tuple(branches)
        self.traits = reduce(_combined, (branch.traits for branch in branches), GREEDY)
        self.shortest = min(branch.shortest for branch in branches)
        self.longest = max(branch.longest for branch in branches)
        self.first = reduce(or_, (branch.first for branch in branches))
        self.size += sum(branch.size for branch in branches)


class Repeat(Node):
    """A quantified atom. The quantifier ``{m}`` has no `greediness`, and passes on that of its body."""

    def __init__(self, body: Node, least: int, most: float, greediness: int) -> None:
        self.body, self.least, self.most, self.children = body, least, most, (body,)
        self.traits = _combined(greediness, body.traits)
        self.shortest, self.longest = least * body.shortest, most * body.longest if most and body.longest else 0
        self.first = body.first
        self.size += body.size * int(least + 1 if most == inf else most)


def _combined(first: int, second: int) -> int:
    both = first | second
    return (first & GREEDINESS or second & GREEDINESS) | both & ~GREEDINESS | MIXED * (both & GREEDINESS == GREEDINESS)


def branch(atoms: list[Node]) -> Sequence:
    """A sequence of atoms, divided as in PostgreSQL.

    Neighbours without groups that agree in greediness form one part, which takes its length as a whole.
    """
    parts: list[Node] = []
    run: list[Node] = []
    traits = 0
    for atom in atoms:
        traits = _combined(traits, atom.traits)
        if traits & ~GREEDINESS:
            parts += [Sequence(run), atom] if run else [atom]
            run, traits = [], 0
        else:
            run.append(atom)
    return Sequence([*parts, Sequence(run)] if parts and run else parts or run)


class Pattern(NamedTuple):
    """A parsed expression. `constraints` lists an inner constraint before the one that contains it."""

    root: Node
    groups: int
    constraints: tuple[Anchor | Lookaround, ...]
