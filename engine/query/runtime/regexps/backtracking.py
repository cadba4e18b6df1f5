"""Decides what the libraries `re` and `regex` can do for an expression, and writes it in their syntax.

They backtrack: each choice takes its first alternative or its preferred number of passes, and the first complete match
wins. That match begins where PostgreSQL's does. It also has the same end and groups if `is_unambiguous` says so.
"""

from collections.abc import Iterator
from itertools import combinations, takewhile
from math import inf, log2
from typing import Final

from exdbsql.engine.query.runtime.regexps import tree
from exdbsql.engine.query.runtime.regexps.character_sets import ANY_CHARACTER
from exdbsql.engine.query.runtime.regexps.syntax import TEXT_END, TEXT_START
from exdbsql.engine.query.runtime.regexps.tree import CAPTURES, GREEDINESS, LAZY, MIXED, REFERS, Node, Source
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.threads.recursion import recursive

_STEPS: Final = 2**20
"""The steps that a search with `re` may take. Nothing can interrupt it for those hundredths of a second."""
_UNROLLED_STEPS: Final = 2**24
"""A second bound, for repetitions that take steps without consuming text."""
_LONGEST_TEXT: Final = 2**31
_MAX_COMPARED: Final = 100
"""The number of alternatives up to which each pair is compared."""
_LONGEST_STRING: Final = 100
_BREAK: Final = r"(?!\Z.)"
"""It always holds, and divides a long string. `regex` can take cubic time to prepare one, and cannot be interrupted."""
_END: Final = ANY_CHARACTER + 1
"""Among the bits of the characters that can follow a node: the match can end there."""
_REFERENCES: Final = {"": ("(?:", "(?:"), "ascii": ("(?ai:", "(?i-f:"), "unicode": ("(?i:", "(?i-f:")}


@recursive
def source(node: Node) -> Source:
    """The pattern for the libraries."""
    if isinstance(node, (tree.Character, tree.Anchor)):
        return node.source
    if isinstance(node, tree.Reference):
        narrow, wide = (f"{opening}(?P=g{node.group.number}))" for opening in _REFERENCES[node.fold])
        return Source(narrow, wide)
    opening, separator, closing = _punctuation(node)
    parts = [source(child) for child in node.children]
    pieces = (part.wide + _BREAK * (at % _LONGEST_STRING == 0) for at, part in enumerate(parts, 1))
    return Source(
        opening + separator.join(part.narrow for part in parts) + closing,
        opening + separator.join(pieces) + closing,
        any(part.needs_unicode for part in parts),
    )


def _punctuation(node: Node) -> tuple[str, str, str]:
    match node:
        case tree.Group():
            return f"(?P<g{node.number}>", "", ")"
        case tree.Choice():
            return "(?:", "|", ")"
        case tree.Lookaround():
            return f"(?{'<' * node.is_behind}{'!' if node.is_negated else '='}", "", ")"
        case tree.Repeat():
            return "(?:", "", f"){{{node.least},{'' if node.most == inf else node.most}}}{'?' * _is_lazy(node)}"
    return "", "", ""


def _is_lazy(node: Node) -> bool:
    return bool(node.traits & LAZY)


def _descendants(root: Node) -> Iterator[Node]:
    pending = [root]
    while pending:
        yield (node := pending.pop())
        pending += node.children


def _flattened(node: Node) -> list[Node]:
    """The parts of a node, without the sequences and groups around them."""
    parts, pending = [], [node]
    while pending:
        if isinstance(one := pending.pop(), (tree.Sequence, tree.Group)):
            pending += reversed(one.children)
        else:
            parts.append(one)
    return parts


def _is_anchor(nodes: list[Node], anchor: Source) -> bool:
    return any(isinstance(node, tree.Anchor) and node.source == anchor for node in nodes)


def finds_every_start(pattern: tree.Pattern) -> bool:
    """Whether backtracking finds a match wherever PostgreSQL does.

    It remembers groups of earlier passes, so it can disagree about a back reference to a repeated group. Without back
    references, it also finds no other starts.
    """
    root = pattern.root
    referenced = {node.group for node in _descendants(root) if isinstance(node, tree.Reference)}
    if not referenced.issubset(_descendants(root)):  # The quantifier {0} has removed one.
        return False
    loops = (node for node in _descendants(root) if isinstance(node, tree.Repeat) and node.most > 1)
    return not referenced or all(referenced.isdisjoint(_descendants(loop)) for loop in yielding(loops))


def is_unambiguous(pattern: tree.Pattern) -> bool:
    """Whether backtracking certainly finds PostgreSQL's matches and groups."""
    root, parts = pattern.root, _flattened(pattern.root)
    groups = {node for node in _descendants(root) if isinstance(node, tree.Group)}
    if len(groups) < pattern.groups:  # The quantifier {0} has removed one.
        return False
    if _is_lazy(root) and not root.shortest:  # After an empty match, the libraries seek a longer one at the same place.
        return False
    if root.traits & REFERS:
        certain = {node for node in root.children if isinstance(root, tree.Sequence)}
        references = (node for node in _descendants(root) if isinstance(node, tree.Reference))
        return all(node.group in certain and not node.fold for node in references) and _is_ordered(root)
    has_one_end = isinstance(root, tree.Sequence) and _is_anchor(parts[-1:], TEXT_END)
    return (has_one_end and (not groups or all(map(_is_ordered, root.children)))) or _is_ordered(root)


def _is_ordered(node: Node) -> bool:
    """Whether backtracking prefers the same match of a node as PostgreSQL, among those with any given ends."""
    return _is_chain(node) or _is_determined(node, _END, node.traits & GREEDINESS)


def _is_chain(node: Node) -> bool:
    """Whether only repetitions of single characters vary in length, and all have the same greediness.

    The later boundaries of two matches then form a match too, and so do the earlier ones. One match is therefore best
    for all parts at once.
    """

    def is_link(part: Node) -> bool:
        if isinstance(part, tree.Repeat) and part.body.is_fixed and part.body.shortest == 1:
            return not part.traits & CAPTURES or _is_determined(part, 0, 0)
        return part.is_fixed and (not part.traits & CAPTURES or _is_determined(part, 0, 0))

    return not node.traits & (MIXED | REFERS) and all(map(is_link, _flattened(node)))


@recursive
def _is_determined(node: Node, following: int, greediness: int) -> bool:
    """Whether the text decides each choice in a node, except whether to end the match, which `greediness` decides.

    `following` has the bits of the characters that can follow the node.
    """
    match node:
        case tree.Choice():
            return _is_determined_choice(node, following, greediness)
        case tree.Repeat():
            if not node.body.shortest or (node.most > 1 and not _sets_all_groups(node.body)):
                return False
            if node.least < node.most and (
                node.first & following or (following & _END and not node.traits & greediness)
            ):
                return False
            return _is_determined(node.body, following | node.first * (node.most > 1), greediness)
        case tree.Sequence() | tree.Group():
            for part in reversed(node.children):
                if not _is_determined(part, following, greediness):
                    return False
                following = part.first | following * (not part.shortest)
    return True


def _is_determined_choice(node: tree.Choice, following: int, greediness: int) -> bool:
    optional = [one for one in node.children if not one.shortest]
    if optional and (len(optional) > 1 or node.first & following):
        return False
    if optional and following & _END and (greediness == LAZY or optional[0] is not node.children[-1]):
        return False
    return _are_exclusive(node) and all(_is_determined(one, following, greediness) for one in node.children)


def _are_exclusive(node: tree.Choice) -> bool:
    """Whether each two alternatives differ in one of their leading characters."""
    if len(node.children) > _MAX_COMPARED:
        return False
    leads = [
        [part.first for part in takewhile(lambda part: isinstance(part, tree.Character), _flattened(one))]
        or [one.first]
        for one in node.children
    ]
    return all(0 in map(int.__and__, one, other) for one, other in combinations(leads, 2))


def _sets_all_groups(node: Node) -> bool:
    """Whether each match of a node sets all its groups, so that none remains from an earlier pass."""
    return not any(
        one.traits & CAPTURES and (isinstance(one, tree.Choice) or (isinstance(one, tree.Repeat) and not one.least))
        for one in _descendants(node)
    )


def plain_length(pattern: tree.Pattern) -> int:
    """The length of the texts that `re` certainly searches within `_STEPS`, or -1."""
    root = pattern.root
    lookarounds = [one for one in pattern.constraints if isinstance(one, tree.Lookaround)]
    if any(one.is_behind and not one.body.is_fixed for one in lookarounds):
        return -1
    is_linear = not lookarounds and not root.traits & REFERS and _is_determined(root, 0, 0)
    is_anchored = _is_anchor(_flattened(root)[:1], TEXT_START)

    def steps(length: int) -> float:
        ways = min(_ways(root, length), length * root.size if is_linear else inf)
        return (1 if is_anchored else length + 1) * (ways + min(length, root.shortest))

    length = 0
    while length < _LONGEST_TEXT and steps(max(1, 2 * length)) <= _STEPS:
        length = max(1, 2 * length)
    return min(length, _UNROLLED_STEPS // root.size - 1)


@recursive
def _ways(node: Node, length: int) -> float:
    """The number of ways in which a node can match at one position. Each is tried if what follows never matches."""
    if isinstance(node, tree.Choice):
        return sum(_ways(one, length) for one in node.children)
    if isinstance(node, tree.Repeat):
        one = _ways(node.body, length)
        passes = max(node.least, min(node.most, length // max(1, node.body.shortest)))
        return (passes - node.least + 1) * (one**passes if passes * log2(one) <= 64 else inf) if passes else one
    ways = 1.0
    for part in node.children:
        ways *= _ways(part, length) if part.children else 1
    return ways
