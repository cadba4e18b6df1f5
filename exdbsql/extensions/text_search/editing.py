"""Functions that take vectors and queries apart or combine them (PostgreSQL's manual, sections 12.4.1 and 12.4.2)."""

from collections.abc import Iterable
from typing import Any

from exdbsql.extensions.text_search.tsquery import NOT, OR, Node, Operator, TsQuery
from exdbsql.extensions.text_search.tsvector import (
    MAX_PLACES,
    MAX_POSITION,
    WEIGHT_SHIFT,
    WEIGHTS,
    TsVector,
    checked_lexeme,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array


def _weight(label: str | None) -> int:
    if label is None:
        raise DataError("weight array may not contain nulls", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
    if not label or (weight := WEIGHTS.find(label[0].upper())) < 0:
        raise invalid_argument(f'unrecognized weight: "{label[:1]}"')
    return weight


def _weighted(places: str, weight: int) -> str:
    bits = weight << WEIGHT_SHIFT
    return "".join([chr(place and place & MAX_POSITION | bits) for place in map(ord, places)])


def setweight(vector: TsVector, label: str, lexemes: Array | None = None) -> TsVector:
    """Give all lexemes, or the listed ones, a weight."""
    weight = _weight(label)
    if lexemes is None:
        return TsVector(vector.words, _weighted(vector.places, weight))
    listed = set(lexemes.flat())
    return TsVector.of({word: _weighted(p, weight) if word in listed else p for word, p in yielding(vector.entries())})


def concatenate(left: TsVector, right: TsVector) -> TsVector:
    """The operator ``||``. The positions of the right vector follow the last one of the left."""
    offset = max([place & MAX_POSITION for place in map(ord, left.places)], default=0)
    entries = dict(left.entries())
    for word, added in yielding(right.entries()):
        places = entries.get(word, "")
        for place in map(ord, added):
            if len(places) == MAX_PLACES or (places and ord(places[-1]) & MAX_POSITION == MAX_POSITION):
                break
            places += chr(min(place + offset, place | MAX_POSITION))
        entries[word] = places
    return TsVector.of(entries)


def strip(vector: TsVector) -> TsVector:
    """Remove all positions and weights."""
    return TsVector(vector.words, "\0" * (vector.count() - 1))


def delete(vector: TsVector, lexemes: Array | str) -> TsVector:
    """Remove lexemes."""
    listed = {lexemes} if isinstance(lexemes, str) else set(lexemes.flat())
    return TsVector.of({word: places for word, places in yielding(vector.entries()) if word not in listed})


def with_weights(vector: TsVector, labels: Iterable[str | None]) -> TsVector:
    """Keep only the positions with the given weights."""
    weights = set(map(_weight, labels))
    kept = (
        (word, "".join(p for p in places if ord(p) >> WEIGHT_SHIFT in weights))
        for word, places in yielding(vector.entries())
    )
    return TsVector.of({word: places for word, places in kept if places})


def unnest(vector: TsVector) -> list[tuple[Any, ...]]:
    """A row for each lexeme, with its positions and weights."""
    return [
        (word, Array(ord(p) & MAX_POSITION for p in places), Array(WEIGHTS[ord(p) >> WEIGHT_SHIFT] for p in places))
        if places
        else (word, None, None)
        for word, places in yielding(vector.entries())
    ]


def array_to_tsvector(lexemes: Array) -> TsVector:
    """A vector without positions."""
    entries = dict.fromkeys(lexemes.flat(), "")
    if None in entries:
        raise DataError("lexeme array may not contain nulls", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
    if "" in entries:
        raise DataError("lexeme array may not contain empty strings", sqlstate="2200F")
    return TsVector.of(dict.fromkeys(map(checked_lexeme, entries), ""))


def join(left: TsQuery, right: TsQuery, operator: Operator) -> TsQuery:
    """Combine two queries. An empty one is ignored."""
    return TsQuery((*left.nodes, *right.nodes, operator) if left.nodes and right.nodes else left.nodes or right.nodes)


def negate(query: TsQuery) -> TsQuery:
    """The operator ``!!``."""
    return TsQuery((*query.nodes, NOT)) if query.nodes else query


def contains(outer: TsQuery, inner: TsQuery) -> bool:
    """The operator ``@>``, which compares only the lexemes."""
    return {one.lexeme for one in outer.operands().values()} >= {one.lexeme for one in inner.operands().values()}


def querytree(query: TsQuery) -> str:
    """The part of a query that an index can search for, or ``T``."""
    kept: list[Node] = []
    sizes: list[int] = []
    for node in yielding(query.nodes):
        operands = [sizes.pop() for _ in range(node.arity)]
        if node == NOT or (node == OR and not all(operands)):
            del kept[len(kept) - sum(operands) :]
            sizes.append(0)
        else:
            kept += [node] * all(operands)
            sizes.append(sum(operands) + all(operands))
    return str(TsQuery(kept)) or ("T" if query.nodes else "")
