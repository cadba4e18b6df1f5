"""Finds the end of a match by the POSIX rule (PostgreSQL's manual, section 9.7.3.5).

For ``fo|foob`` in ``foobar``, `re` takes the first alternative, ``fo``. PostgreSQL takes the longest match, ``foob``,
or the shortest if the first quantifier is non-greedy. Both start at the same position. From there, this module walks
the parse tree of `re` with the set of reachable positions, which avoids backtracking.

It has two differences from PostgreSQL: ``{1,1}`` does not force greediness, and groups inside a repetition capture as in `re`.
"""

from collections.abc import Callable
from re import _compiler, _parser  # type: ignore[attr-defined]  # they are not documented
from typing import Any, Final

from exdbsql.engine.upgrade.level_1.regexps.backtracking import Tree, exclude_each_other
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

_STEPS: Final = 2**22
"""So many places may be visited to find one end: some seconds."""
_STEPS_PER_CHECK: Final = 4096

_REPEATS: Final = frozenset({"MAX_REPEAT", "MIN_REPEAT", "POSSESSIVE_REPEAT"})
_UNDERSTOOD: Final = _REPEATS | {
    *("LITERAL", "NOT_LITERAL", "IN", "ANY", "SUBPATTERN", "BRANCH", "AT", "ASSERT", "ASSERT_NOT")
}
Places = set[int]


class _Walk:
    """One search for an end. Sessions share an `EndFinder`, so it cannot hold this state."""

    __slots__ = ("_check_at", "_check_time", "_steps", "text")

    def __init__(self, text: str, check_time: Callable[[], object]) -> None:
        self.text, self._check_time = text, check_time
        self._steps, self._check_at = 0, _STEPS_PER_CHECK

    def spend(self, steps: int) -> None:
        self._steps += steps
        if self._steps > _STEPS:
            raise OperationalError(
                "a regular expression has too many ways to match",
                sqlstate=sqlstate.STATEMENT_TOO_COMPLEX,
                hint="use a narrower repetition, such as [^,]* instead of .*",
            )
        if self._steps > self._check_at:
            self._check_at = self._steps + _STEPS_PER_CHECK
            self._check_time()


_Step = Callable[[_Walk, Places], Places]


def is_first_the_right_one(tree: Tree) -> bool:
    """Whether the first way to match that is found surely ends where PostgreSQL's does, or nothing better is known."""
    kinds: set[bool] = set()
    is_plain = _is_plain(tree, kinds) and len(kinds) < 2
    if False in kinds and tree.getwidth()[0] == 0:
        is_plain = False  # behind a match of nothing, `re` looks for one of something at the same place
    return is_plain or _refers_back(tree)


def _is_plain(tree: Tree, kinds: set[bool]) -> bool:
    """Whether no choice may keep a later part from reaching further; `kinds` are those of the repetitions: greedy or not."""
    for operation, argument in tree:
        name = str(operation)
        if name == "BRANCH" and not (exclude_each_other(argument[1]) and all(_is_plain(t, kinds) for t in argument[1])):
            return False
        if name == "SUBPATTERN" and not _is_plain(argument[3], kinds):
            return False
        if name in _REPEATS:
            least, most, body = argument
            if least != most:
                kinds.add(name != "MIN_REPEAT")
                if tuple(body.getwidth()) != (1, 1):
                    return False
            if not _is_plain(body, kinds):
                return False
    return True


def _refers_back(tree: Tree) -> bool:
    for operation, argument in tree:
        name = str(operation)
        if name not in _UNDERSTOOD:
            return True
        below = argument[1] if name == "BRANCH" else [argument[-1]] if name in _REPEATS | {"SUBPATTERN"} else []
        if any(map(_refers_back, below)):
            return True
    return False


def _prefers_many(tree: Tree) -> bool | None:
    """PostgreSQL's attribute of greediness: that of the first part that has one."""
    for operation, argument in tree:
        name = str(operation)
        found = None
        if name == "BRANCH":
            found = True
        elif name == "SUBPATTERN":
            found = _prefers_many(argument[3])
        elif name in _REPEATS:
            least, most, body = argument
            found = _prefers_many(body) if least == most else name != "MIN_REPEAT"
        if found is not None:
            return found
    return None


class EndFinder:
    """Finds the ends of matches of one expression, as `re` has parsed it with `flags`."""

    def __init__(self, tree: Tree, flags: int) -> None:
        self._flags = flags
        self._state = tree.state
        self._choose = min if _prefers_many(tree) is False else max
        self._steps = self._sequence(tree)

    def end(self, text: str, start: int, check_time: Callable[[], object]) -> int:
        """The end of the match that begins at `start`, where one does. `check_time` is called regularly.

        Raises:
            OperationalError: 54001, there are too many places to visit.
        """
        return self._choose(self._steps(_Walk(text, check_time), {start}))

    def _sequence(self, tree: Tree) -> _Step:
        steps = [self._step(operation, argument) for operation, argument in tree]

        def go(walk: _Walk, places: Places) -> Places:
            for step in yielding(steps):
                places = step(walk, places)
            return places

        return go

    def _step(self, operation: Any, argument: Any) -> _Step:
        match str(operation):
            case "BRANCH":
                branches = [self._sequence(tree) for tree in argument[1]]
                return lambda walk, places: set().union(*(branch(walk, places) for branch in branches))
            case "SUBPATTERN":
                return self._sequence(argument[3])
            case name if name in _REPEATS:
                return self._repeat(int(argument[0]), argument[1], self._sequence(argument[2]))
        return self._one(operation, argument)

    def _one(self, operation: Any, argument: Any) -> _Step:
        """A character, or a condition on the place."""
        match = _compiler.compile(_parser.SubPattern(self._state, [(operation, argument)]), self._flags).match

        def go(walk: _Walk, places: Places) -> Places:
            walk.spend(len(places))
            text = walk.text
            return {found.end() for place in yielding(places) if (found := match(text, place)) is not None}

        return go

    def _repeat(self, least: int, most: Any, body: _Step) -> _Step:
        def go(walk: _Walk, places: Places) -> Places:
            for _ in range(least):
                if preempted:
                    give_way()
                places = body(walk, places)
            reached, new, times = set(places), places, least
            while new and times < most:
                if preempted:
                    give_way()
                new = body(walk, new) - reached
                reached |= new
                times += 1
            return reached

        return go
