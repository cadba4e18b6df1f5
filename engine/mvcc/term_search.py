"""Evaluates searches on posting lists, starting from the shortest lists.

The result may have more rows than the search. The lists may change meanwhile: each is read in atomic calls only.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain, repeat
from operator import itemgetter, sub
from sys import maxsize
from typing import Any, Final, TypeAlias

from exdbsql.engine.mvcc.operator_classes import AtLeast, Prefix, Search, Term
from exdbsql.engine.mvcc.postings import Postings, TermLists
from exdbsql.engine.mvcc.versions import Key

Condition: TypeAlias = tuple[int, Search]
"""The position of a key part, and the search in it."""

_Node: TypeAlias = tuple[int, int, Any]
"""The most rows that it can match; the count of an `AtLeast`, or 0; its nodes by size, or a posting list."""

_NO_ROWS: Final[_Node] = (0, 0, ())
_ALL_ROWS: Final[_Node] = (maxsize, 0, ())
_size: Final = itemgetter(0)

_DEEPEST: Final = 24
_BISECTION_COST: Final = 16
"""One bisection costs about as much as reading this many numbers of a list."""
_FEW_ROWS: Final = 2
_FRUITLESS_LISTS: Final = 2
"""An intersection ends after this many lists that removed few rows. Testing the predicate is then cheaper."""


def find(postings: Postings, conditions: Iterable[Condition], most: int) -> list[Key] | None:
    """Return keys that include all matches of the conditions, or None if there may be more than `most`."""
    nodes = [_resolved(postings.parts[at], search, 0) for at, search in conditions]
    node = nodes[0] if len(nodes) == 1 else _combined(len(nodes), nodes)
    if node is _ALL_ROWS or (node[1] <= 1 and node[0] > most):
        return None
    return postings.keys_of(sorted(_numbers(node)) if node[1] else list(node[2]))


def _leaf(found: Any) -> _Node:
    return _NO_ROWS if found is None else (1, 0, (found,)) if type(found) is int else (len(found), 0, found)


def _resolved(part: TermLists, search: Search, depth: int) -> _Node:
    get = part.lists.get
    if isinstance(search, Term):
        return _leaf(get(search.term))
    if isinstance(search, AtLeast):
        if depth > _DEEPEST:
            return _ALL_ROWS
        nodes = [_leaf(get(one.term)) if type(one) is Term else _resolved(part, one, depth + 1) for one in search.parts]
        return _combined(search.count, nodes)
    terms = part.with_prefix(search.prefix) if isinstance(search, Prefix) else part.overlapping(search.low, search.high)
    return _combined(1, list(map(_leaf, map(get, terms))))


def _combined(count: int, nodes: list[_Node]) -> _Node:
    nodes.sort(key=_size)
    while nodes and nodes[-1] is _ALL_ROWS:
        nodes.pop()
        count -= 1
    if count <= 0:
        return _ALL_ROWS
    del nodes[: bisect_right(nodes, 0, key=_size)]
    if len(nodes) < count:
        return _NO_ROWS
    return nodes[0] if len(nodes) == 1 else (sum(map(_size, nodes[: len(nodes) - count + 1])), count, nodes)


def _numbers(node: _Node) -> Iterable[int]:
    """Return distinct row numbers. A match of `count` parts is in one of all but the ``count - 1`` largest."""
    _, count, parts = node
    if count == 0:
        numbers: Iterable[int] = parts
        return numbers
    if count == 1:
        return set().union(*map(_numbers, parts))
    if count == len(parts):
        return _in_all(set(_numbers(parts[0])), parts[1:])
    seeds = len(parts) - count + 1
    hits = Counter(chain.from_iterable(map(_numbers, parts[:seeds])))
    return _in_enough(hits, parts[seeds:], count)


def _in_all(found: set[int], parts: Sequence[_Node]) -> set[int]:
    fruitless = 0
    for part in parts:
        if (before := len(found)) <= _FEW_ROWS or fruitless == _FRUITLESS_LISTS:
            break
        found = _within(found, part)
        fruitless += len(found) * 8 > before * 7
    return found


def _in_enough(hits: Counter[int], parts: Sequence[_Node], count: int) -> set[int]:
    """Return the rows of `hits` that reach `count` with their hits in `parts`."""
    found = set(hits)
    for needed, part in enumerate(parts, count - len(parts) + 1):
        hits.update(_within(found, part))
        if needed > 0:
            found = {number for number in found if hits[number] >= needed}
    return found


def _within(found: set[int], node: _Node) -> set[int]:
    """Return those of the rows that may match."""
    size, count, parts = node
    if size < len(found) * _BISECTION_COST * (len(parts) if count else 1):
        return found.intersection(_numbers(node))
    if count == 0:  # One call, because a commit may shift the list between a bisection and the subscript.
        return found.intersection(map(parts.__getitem__, map(sub, map(bisect_right, repeat(parts), found), repeat(1))))
    if count == len(parts):
        return _in_all(found, parts)
    return _in_enough(Counter(dict.fromkeys(found, 0)), parts, count)
