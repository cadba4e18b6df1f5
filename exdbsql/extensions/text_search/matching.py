"""Decides whether a document satisfies a query.

The Boolean operators become jumps between tests, so evaluation stops early and needs no recursion. A test is an operand
or a whole phrase. Within a phrase, all operators work on sets of positions.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final, NamedTuple

from exdbsql.extensions.text_search.tsquery import AND, NOT, OR, PHRASE, Node, Operand, TsQuery, subtree_starts
from exdbsql.extensions.text_search.tsvector import MAX_POSITION, WEIGHT_SHIFT, TsVector
from exdbsql.schema.threads.preemption import yielding

type Positions = Callable[[int], Collection[int] | None]
"""Gives the positions of the operand with an index, or None if it occurs without positions."""

_TRUE: Final = -1
_FALSE: Final = -2


class _Match(NamedTuple):
    """The positions at which a part of a phrase ends, or with `is_negated` those at which it does not."""

    ends: Collection[int]
    is_negated: bool = False
    width: int = 0

    @property
    def exists(self) -> bool:
        return self.is_negated or bool(self.ends)


_NOWHERE: Final = _Match(())


def _combined(node: Node, left: _Match | None, right: _Match | None) -> _Match | None:
    """The match of a binary operator. None is a match that cannot be decided without positions."""
    assert not isinstance(node, Operand)
    absent = [side is not None and not side.exists for side in (left, right)]
    if all(absent) if node == OR else any(absent):
        return _NOWHERE
    if left is None or right is None:
        return None
    left, right = (_NOWHERE if absent[0] else left), (_NOWHERE if absent[1] else right)
    width = node.distance + left.width + right.width if node.code == PHRASE else max(left.width, right.width)
    a = {end + width - left.width for end in left.ends}
    b = {end + (0 if node.code == PHRASE else width - right.width) for end in right.ends}
    flip = node == OR  # De Morgan's law turns OR into AND.
    if left.is_negated != flip:
        ends = a | b if right.is_negated != flip else b - a
    else:
        ends = a - b if right.is_negated != flip else a & b
    return _Match(ends, (left.is_negated or right.is_negated) if flip else left.is_negated and right.is_negated, width)


class Program:
    """A compiled query.

    Attributes:
        steps: by the index of its first node, a test's last node and the steps that follow success and failure.
    """

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.nodes = nodes
        self.steps: dict[int, tuple[int, int, int]] = {}
        starts = subtree_starts(nodes)
        pending = [(len(nodes) - 1, _TRUE, _FALSE)] if nodes else []
        while pending:
            i, success, failure = step = pending.pop()
            if (node := nodes[i]) == NOT:
                pending.append((i - 1, failure, success))
            elif node in (AND, OR):
                right = starts[i - 1]
                left = (right - 1, right, failure) if node == AND else (right - 1, success, right)
                pending += [left, (i - 1, success, failure)]
            else:
                self.steps[starts[i]] = step

    def run(self, positions: Positions) -> bool:
        """Whether the query holds for a document."""
        at = 0 if self.steps else _FALSE
        while at >= 0:
            last, success, failure = self.steps[at]
            if last == at:
                found = positions(at)
                at = success if found is None or found else failure
            else:
                at = success if self._has_phrase(at, last, positions) else failure
        return at == _TRUE

    def _has_phrase(self, first: int, last: int, positions: Positions) -> bool:
        stack: list[_Match | None] = []
        for i in yielding(range(first, last + 1)):
            if isinstance(node := self.nodes[i], Operand):
                stack.append(None if (found := positions(i)) is None else _Match(found))
            elif node != NOT:
                right = stack.pop()
                stack[-1] = _combined(node, stack[-1], right)
            elif match := stack[-1]:
                stack[-1] = match._replace(is_negated=not match.is_negated)
        return stack[0] is not None and stack[0].exists


def _positions(operands: dict[int, tuple[str, int]], vector: TsVector, index: int) -> set[int] | None:
    pattern, weights = operands[index]
    found = vector.find(pattern).values()
    if "" in found:
        return None
    return {place & MAX_POSITION for place in map(ord, "".join(found)) if weights >> (place >> WEIGHT_SHIFT) & 1}


def _matcher(query: TsQuery) -> Callable[[TsVector], bool]:
    program = Program(query.nodes)
    operands = {i: (operand.pattern, operand.weights or 15) for i, operand in query.operands().items()}
    if not operands or any(at != step[0] or operands[at][1] != 15 for at, step in program.steps.items()):
        required = [] if OR in query.nodes or NOT in query.nodes else [pattern for pattern, _ in operands.values()]
        return lambda vector: (
            all(map(vector.words.__contains__, required)) and program.run(partial(_positions, operands, vector))
        )
    steps = {at: (operands[at][0], success, failure) for at, success, failure in program.steps.values()}

    def has_lexemes(vector: TsVector) -> bool:
        words, at = vector.words, 0
        while at >= 0:
            pattern, success, failure = steps[at]
            at = success if pattern in words else failure
        return at == _TRUE

    return has_lexemes


def matches(vector: TsVector, query: TsQuery) -> bool:
    """The operator ``@@``."""
    if (matcher := query.matcher) is None:
        matcher = query.matcher = _matcher(query)
    return matcher(vector)
