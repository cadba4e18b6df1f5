"""Evaluates searches on posting lists, starting from the shortest lists.

The result may have more rows than the search, unless it is a `Matches`. The lists may change meanwhile: each is read in atomic calls only.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain, repeat
from operator import itemgetter, sub
from sys import maxsize
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, Prefix, Search, Term
from exdbsql.engine.mvcc.indexing.postings import Postings, TermLists

type Condition = tuple[int, Search]
"""The position of a key part, and the search in it."""

type _Node = tuple[int, int, Any]
"""The most rows that it can match; the count of an `AtLeast`, or 0; its nodes by size, or a posting list."""

_NO_ROWS: Final[_Node] = (0, 0, ())
_ALL_ROWS: Final[_Node] = (maxsize, 0, ())
_size: Final = itemgetter(0)

_BISECTION_COST: Final = 24
"""One bisection costs about as much as reading this many numbers of a list."""
_FEW_ROWS: Final = 2
_FRUITLESS_LISTS: Final = 2
"""An intersection ends after this many lists that removed few rows. Testing the predicate is then cheaper."""
_STEPS_PER_ROW: Final = 100
"""An intersection or a count may read this many numbers for each row that the caller accepts."""


class Matches(list[Any]):
    """Keys or rows that all satisfy the predicates of their search."""

    __slots__ = ()


class StreamedMatches(chain[Any]):
    """Like `Matches`, for rows that are read on demand."""

    __slots__ = ()


def find(postings: Postings, conditions: Iterable[Condition], most: int) -> list[Key] | None:
    """Return keys that include all matches of the conditions, or None if there may be far more than `most`."""
    nodes, is_exact = [], True
    for at, search in conditions:
        nodes.append(node := _resolved(postings.parts[at], search))
        is_exact = is_exact and type(search) is AtLeast and search.is_exact and node is not _ALL_ROWS
    size, count, parts = node = nodes[0] if len(nodes) == 1 else _combined(len(nodes), nodes)
    if node is _ALL_ROWS or size > (most if count <= 1 else most * _STEPS_PER_ROW):
        return None
    keys = postings.keys_of(sorted(_numbers(node, is_exact)) if count else list(parts))
    return Matches(keys) if is_exact else keys


def _leaf(found: Any) -> _Node:
    return _NO_ROWS if found is None else (1, 0, (found,)) if type(found) is int else (len(found), 0, found)


def _resolved(part: TermLists, search: Search) -> _Node:
    get = part.lists.get
    if isinstance(search, Term):
        return _leaf(get(search.term))
    if isinstance(search, AtLeast):
        nodes = []
        for one in search.parts:
            if type(one) is not Term:
                nodes.append(_resolved(part, one))
            elif (found := get(one.term)) is not None:  # like `_leaf`, without a call for each term
                nodes.append((1, 0, (found,)) if type(found) is int else (len(found), 0, found))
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
    if nodes and not nodes[0][0]:
        del nodes[: bisect_right(nodes, 0, key=_size)]
    spare = len(nodes) - count
    if spare:
        return _NO_ROWS if spare < 0 else (sum(map(_size, nodes[: spare + 1])), count, nodes)
    return nodes[0] if count == 1 else (nodes[0][0], count, nodes)


def _numbers(node: _Node, is_exact: bool) -> Iterable[int]:
    """Return distinct row numbers. A match of `count` parts is in one of all but the ``count - 1`` largest."""
    _, count, parts = node
    if count == 0:
        numbers: Iterable[int] = parts
        return numbers
    if count == len(parts):
        return _in_all(set(_numbers(parts[0], is_exact)), parts[1:], is_exact)
    seeds = len(parts) - count + 1
    found: set[int] = set()
    repeated: list[int] = []
    for part in parts[:seeds]:
        numbers = _numbers(part, is_exact) if part[1] else part[2]
        if count > 1:
            numbers = list(numbers)  # both passes must read the same numbers
            repeated += found.intersection(numbers)
        found.update(numbers)
    return found if count == 1 else _in_enough(found, Counter(repeated), parts[seeds:], count - 1, is_exact)


def _in_all(found: set[int], parts: Sequence[_Node], is_exact: bool) -> set[int]:
    fruitless = 0
    for part in parts:
        before = len(found)
        if not is_exact and (before <= _FEW_ROWS or fruitless == _FRUITLESS_LISTS):
            break
        found = _within(found, part, is_exact)
        fruitless += len(found) * 8 > before * 7
    return found


def _in_enough(found: set[int], hits: Counter[int], parts: Sequence[_Node], count: int, is_exact: bool) -> set[int]:
    """Return those of the rows whose `hits` and hits in `parts` reach `count`. Most rows never get a hit."""
    for needed, part in enumerate(parts, count - len(parts) + 1):
        hits.update(_within(found, part, is_exact))
        if needed > 0:
            rows = found if len(found) < len(hits) else hits
            if not (found := {number for number in rows if hits[number] >= needed}):
                break
    return found


def _within(found: set[int], node: _Node, is_exact: bool) -> set[int]:
    """Return those of the rows that may match."""
    size, count, parts = node
    if count and not is_exact and len(found) <= _FEW_ROWS * len(parts):  # Testing the predicate is cheaper.
        return found
    if size < len(found) * _BISECTION_COST * (len(parts) if count else 1):
        return found.intersection(_numbers(node, is_exact) if count else parts)
    if count == 0:  # One call, because a commit may shift the list between a bisection and the subscript.
        return found.intersection(map(parts.__getitem__, map(sub, map(bisect_right, repeat(parts), found), repeat(1))))
    if count == len(parts):
        return _in_all(found, parts, is_exact)
    if count == 1:
        return set().union(*[_within(found, part, is_exact) for part in parts])
    return _in_enough(found, Counter(), parts, count, is_exact)
