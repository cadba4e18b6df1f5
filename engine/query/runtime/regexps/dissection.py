"""Finds a match and its groups by PostgreSQL's rules (its manual, section 9.7.3.5).

1. The whole match is the longest or the shortest one at its start, as the greediness of the expression says.
2. A sequence then gives each part, from the left, the longest or shortest text that lets the other parts match.
3. A choice takes the first alternative that matches its text.
4. A repetition reports the groups of its last pass only.

The automata tell which divisions are possible, so nothing is tried twice. Only a back reference can reject a division
afterwards, which takes exponential time in the worst case, as in PostgreSQL.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Final

from exdbsql.engine.query.runtime.letter_case import ascii_lower, lower_case
from exdbsql.engine.query.runtime.regexps import tree
from exdbsql.engine.query.runtime.regexps.automata import Subject, automaton
from exdbsql.engine.query.runtime.regexps.tree import CAPTURES, GREEDINESS, LAZY, REFERS, Node
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.recursion import recursive

Spans = dict[int, tuple[int, int]]
"""The start and end of each group that has matched. The whole match is group 0."""

_FOLDS: Final[dict[str, Callable[[str], str]]] = {"": str, "ascii": ascii_lower, "unicode": lower_case}


def possible_starts(root: Node, subject: Subject, start: int) -> bytearray:
    """For each position of the text, 1 if it is at least `start` and a match may begin there."""
    starts = bytearray(len(subject.text) + 1)
    for at, parts in automaton(root, True, True).scan(subject, len(subject.text), start):
        starts[at] = parts & 1
    return starts


def match_at(root: Node, subject: Subject, start: int) -> Spans | None:
    """The match that begins at `start`, if any. It has its groups only if a back reference needs them."""
    for end in _ends(root, subject, start, len(subject.text)):
        spans = {0: (start, end)}
        if found := divided(root, subject, start, end, spans) if root.traits & REFERS else spans:
            return found
    return None


def _ends(node: Node, subject: Subject, start: int, stop: int) -> Iterable[int]:
    """The possible ends of a node up to `stop`, in the order of its preference."""
    scan = automaton(node, False, False).scan(subject, start, stop)
    return (at for at, _ in scan) if node.traits & LAZY else reversed([at for at, _ in scan])


def divided(node: Node, subject: Subject, start: int, end: int, spans: Spans) -> Spans | None:
    """Add the groups of a node whose automaton accepts the text from `start` to `end`.

    The result is None if a back reference does not match.
    """
    while isinstance(node, tree.Group):
        spans, node = {**spans, node.number: (start, end)}, node.body
    return _divided_parts(node, subject, start, end, spans) if node.traits & (CAPTURES | REFERS) else spans


@recursive
def _divided_parts(node: Node, subject: Subject, start: int, end: int, spans: Spans) -> Spans | None:
    match node:
        case tree.Reference():
            return spans if _repeats(node, 1, 1, subject.text, start, end, spans) else None
        case tree.Repeat(body=tree.Reference() as reference):
            return spans if _repeats(reference, node.least, node.most, subject.text, start, end, spans) else None
        case tree.Repeat() if node.least == 0 or (node.traits & REFERS and node.most > 1):
            return _last_pass(node, subject, start, end, spans)
        case tree.Repeat():
            return divided(_with_last_pass(node), subject, start, end, spans)
        case tree.Choice():
            fitting = (one for one in node.children if end in _ends(one, subject, start, end))
            return next(filter(None, (divided(one, subject, start, end, spans) for one in fitting)), None)
    return _divided_sequence(node, subject, start, end, spans)


def _repeats(reference: tree.Reference, least: int, most: float, text: str, start: int, end: int, spans: Spans) -> bool:
    """Whether a part of the text consists of an allowed number of copies of a group."""
    if reference.group.number not in spans:
        return False
    first, last = spans[reference.group.number]
    if first == last:
        return start == end
    count, rest = divmod(end - start, last - first)
    fold = _FOLDS[reference.fold]
    return not rest and least <= count <= most and fold(text[start:end]) == fold(text[first:last]) * count


@lru_cache(64)
def _with_last_pass(node: tree.Repeat) -> Node:
    """``x{m,n}`` as ``x{m-1,n-1}x``. The first part has the greediness of the whole, and captures nothing."""
    if node.most == 1:
        return node.body
    earlier = tree.Repeat(node.body, node.least - 1, node.most - 1, 0)
    earlier.traits = node.traits & GREEDINESS
    return tree.Sequence([earlier, node.body])


def _divided_sequence(node: Node, subject: Subject, start: int, end: int, spans: Spans) -> Spans | None:
    parts = node.children
    varying = [index for index, part in enumerate(parts) if not part.is_fixed]
    complete = [0] * (end - start + 1) if len(varying) > 1 else []  # Bit i: the parts from i on can begin here.
    for at, bits in automaton(node, True, False).scan(subject, end, start) if complete else ():
        complete[at - start] = bits

    def options(index: int, at: int, known: Spans) -> Iterator[tuple[int, Spans]]:
        part = parts[index]
        ends: Iterable[int]
        if part.is_fixed:
            ends = (at + part.shortest,)
        elif index == varying[-1]:
            ends = (end - sum(later.shortest for later in parts[index + 1 :]),)
        else:
            ends = (one for one in _ends(part, subject, at, end) if complete[one - start] >> index + 1 & 1)
        for one in ends:
            if found := divided(part, subject, at, one, known):
                yield one, found

    stack = [options(0, start, spans)]
    while stack:
        if preempted:
            give_way()
        if (chosen := next(stack[-1], None)) is None:
            stack.pop()
        elif len(stack) == len(parts):
            return chosen[1]
        else:
            stack.append(options(len(stack), *chosen))
    return None


def _last_pass(node: tree.Repeat, subject: Subject, start: int, end: int, spans: Spans) -> Spans | None:
    """Divide a text into passes, from the left, by the greediness of the body. Return the groups of the last one.

    A pass is empty only if the least number of passes requires that. An empty text is one pass if the body allows it
    and is not lazy, and otherwise none.
    """
    body, least = node.body, max(1, node.least)
    may_be_none = start == end and node.least == 0
    if may_be_none and (body.traits & LAZY or body.shortest):
        return spans
    if body.is_fixed and body.shortest and not body.traits & REFERS:
        return divided(body, subject, end - body.shortest, end, spans)
    most = max(least, min(node.most, end - start))
    tried: set[tuple[int, int]] = set()
    stack = [(start, iter(_ends(body, subject, start, end)))]
    while stack:
        if preempted:
            give_way()
        (at, ends), count = stack[-1], len(stack)
        if (stop := next(ends, None)) is None:
            stack.pop()
        elif stop == at != end and least - count < end - at:
            continue
        elif stop == end:
            if count >= least and (found := divided(body, subject, at, end, spans)):
                return found
        elif count < most:
            state = count if most < end - start else min(count, least), stop
            if state not in tried and (not body.traits & REFERS or divided(body, subject, at, stop, spans)):
                tried.add(state)
                stack.append((stop, iter(_ends(body, subject, stop, end))))
    return spans if may_be_none else None
