"""Finds the positions at which a subexpression can end or begin, in time that is linear in the text.

An automaton is built by Thompson's construction. The deterministic states are computed when a text first reaches them.
A back reference counts as a copy of its group, so an automaton accepts at least the texts that its expression matches.
"""

from collections.abc import Iterable, Iterator, MutableSequence
from math import inf
from typing import Final

from exdbsql.engine.query.runtime.regexps import tree
from exdbsql.engine.query.runtime.regexps.character_sets import compiled
from exdbsql.engine.query.runtime.regexps.tree import Node
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.threads.recursion import recursive

_MAX_CACHED: Final = 20_000
"""An automaton forgets its deterministic states when their transitions and members exceed this number."""


class Subject:
    """A text. For each position, `marks` has the bits of the constraints that hold there."""

    __slots__ = ("marks", "text")

    def __init__(self, text: str, constraints: tuple[tree.Anchor | tree.Lookaround, ...]) -> None:
        self.text, size = text, len(text) + 1
        self.marks: MutableSequence[int] = bytearray(size) if len(constraints) <= 8 else [0] * size
        for constraint in constraints:
            if isinstance(constraint, tree.Anchor):
                matches = compiled(constraint.source, is_ascii=text.isascii()).finditer(text)
                self._flip((found.start() for found in matches), constraint.bit)
                continue
            start, stop = (0, len(text)) if constraint.is_behind else (len(text), 0)
            search = automaton(constraint.body, not constraint.is_behind, True)
            self._flip((at for at, parts in search.scan(self, start, stop) if parts & 1), constraint.bit)
            if constraint.is_negated:
                self._flip(range(size), constraint.bit)

    def _flip(self, positions: Iterable[int], bit: int) -> None:
        marks = self.marks
        for at in positions:
            if preempted:
                give_way()
            marks[at] ^= bit


class _State(dict[object, "_State"]):
    """A deterministic state with its known transitions.

    Attributes:
        waiting: the steps that read a character next.
        accepts: see `Automaton.scan`.
    """

    __slots__ = ("accepts", "waiting")
    waiting: frozenset[int]
    accepts: int


class Automaton:
    """Reads a text in one direction. With `floats`, a match may begin at any position that it passes.

    Sessions share an automaton. They only add to its caches or replace them, so they need no lock.
    """

    def __init__(self, node: Node, is_backward: bool, floats: bool) -> None:
        node.check_size()
        self._is_backward, self._floats = is_backward, floats
        self._targets: list[list[int]] = []
        self._reads: dict[int, tree.Source] = {}
        self._needs: dict[int, int] = {}
        self._accepts: dict[int, int] = {}
        parts = node.children if is_backward and isinstance(node, tree.Sequence) and node.children else (node,)
        self._entry = -1
        for index, part in enumerate(parts):
            end = self._step([self._entry] if index else [])
            self._accepts[end] = 1 << index
            self._entry = self._build(part, end, True)
        self._bits = sum(set(self._needs.values()))
        self._states: dict[tuple[frozenset[int], int], _State] = {}
        self._starts: dict[int, _State] = {}
        self._cached = 0

    def scan(self, subject: Subject, start: int, stop: int) -> Iterator[tuple[int, int]]:
        """Read from `start` to `stop`, and yield each position at which the node is complete, with a bit mask.

        The mask is 1, except for a sequence that is read backward. There, bit i means that the parts from i on are
        complete.
        """
        text, marks, bits, floats = subject.text, subject.marks, self._bits, self._floats
        step, behind = (-1, 0) if self._is_backward else (1, 1)
        mark = marks[start] & bits
        if (state := self._starts.get(mark)) is None:
            state = self._starts[mark] = self._closure([self._entry], mark)
        if state.accepts:
            yield start, state.accepts
        for at in range(start + step, stop + step, step):
            if preempted:
                give_way()
            if not (state.waiting or floats):
                return
            mark = bits and marks[at] & bits
            key = (text[at - behind], mark) if mark else text[at - behind]
            try:
                state = state[key]
            except KeyError:
                state = state.setdefault(key, self._after(state, text[at - behind], mark))
            if state.accepts:
                yield at, state.accepts

    def _after(self, state: _State, character: str, mark: int) -> _State:
        sources = {self._reads[step] for step in state.waiting}
        fitting = {one for one in yielding(sources) if compiled(one, is_ascii=character.isascii()).match(character)}
        steps = [self._targets[step][0] for step in state.waiting if self._reads[step] in fitting]
        return self._closure([*steps, self._entry] if self._floats else steps, mark)

    def _closure(self, pending: list[int], mark: int) -> _State:
        seen: set[int] = set()
        while pending:
            if preempted:
                give_way()
            if (step := pending.pop()) not in seen:
                seen.add(step)
                if step not in self._reads and not self._needs.get(step, 0) & ~mark:
                    pending += self._targets[step]
        if self._cached > _MAX_CACHED:
            self._states, self._starts, self._cached = {}, {}, 0
        state = _State()
        state.waiting = frozenset(self._reads.keys() & seen)
        state.accepts = sum(self._accepts[step] for step in self._accepts.keys() & seen)
        known = self._states.setdefault((state.waiting, state.accepts), state)
        self._cached += 1 + len(state.waiting) * (known is state)
        return known

    def _step(self, targets: list[int]) -> int:
        self._targets.append(targets)
        return len(self._targets) - 1

    @recursive
    def _build(self, node: Node, then: int, is_constrained: bool) -> int:
        """Add the steps that match `node` and continue at `then`. Return the first."""
        match node:
            case tree.Character():
                then = self._step([then])
                self._reads[then] = node.source
            case tree.Anchor() | tree.Lookaround():
                then = self._step([then])
                self._needs[then] = node.bit * is_constrained
            case tree.Reference():  # The constraints of the group held where it matched, and need not hold here.
                then = self._build(node.group, then, False)
            case tree.Choice():
                then = self._step([self._build(one, then, is_constrained) for one in node.children])
            case tree.Repeat():
                then = self._repeat(node, then, is_constrained)
            case _:
                for part in node.children if self._is_backward else reversed(node.children):
                    then = self._build(part, then, is_constrained)
        return then

    def _repeat(self, node: tree.Repeat, then: int, is_constrained: bool) -> int:
        entry = self._step([then])
        if node.most == inf:
            self._targets[entry].append(self._build(node.body, entry, is_constrained))
        else:
            for _ in range(int(node.most) - node.least):
                entry = self._step([self._build(node.body, entry, is_constrained), then])
        for _ in range(node.least):
            entry = self._build(node.body, entry, is_constrained)
        return entry


@text_cache(512, lambda node, *_: node.size)
def automaton(node: Node, is_backward: bool, floats: bool) -> Automaton:
    """The shared automaton of a node."""
    return Automaton(node, is_backward, floats)
