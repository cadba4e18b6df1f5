"""``ts_rank`` and ``ts_rank_cd`` (PostgreSQL's manual, section 12.3.3).

Intermediate results are rounded to ``real`` where PostgreSQL rounds them, so that all digits of a rank agree.
"""

import math
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from exdbsql.extensions.text_search.matching import Program
from exdbsql.extensions.text_search.tsquery import AND, PHRASE, Operator, TsQuery
from exdbsql.extensions.text_search.tsvector import MAX_POSITION, WEIGHT_SHIFT, TsVector
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument, subscript_error
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.float_digits import as_real

type Weights = tuple[float, ...]
type _Occurrence = tuple[int, int, list[int]]
"""A position, its weight, and the indexes of the operands that match there."""

_SUM_OF_INVERSE_SQUARES: Final = 1.64493406685
_LOG_LENGTH, _LENGTH, _COVER_DISTANCE, _LEXEMES, _LOG_LEXEMES, _BELOW_ONE = 1, 2, 4, 8, 16, 32


DEFAULT_WEIGHTS: Final = tuple(map(as_real, (0.1, 0.2, 0.4, 1.0)))
_CLOSENESS: Final = [as_real(1 / (1.005 + 0.05 * math.exp(distance / 1.5 - 2))) for distance in range(101)]
_FAR: Final = as_real(1e-30)


def checked_weights(given: Array) -> Weights:
    """The weights of D, C, B and A. A negative one stands for the default."""
    if len(given.dimensions) != 1:
        raise subscript_error("array of weight must be one-dimensional")
    if len(given) < 4:
        raise subscript_error("array of weight is too short")
    if None in given.elements:
        raise DataError("array of weight must not contain nulls", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
    weights = tuple(w if w >= 0 else default for w, default in zip(given.elements, DEFAULT_WEIGHTS, strict=False))
    if max(weights) > 1:
        raise invalid_argument("weight out of range")
    return weights


def _length(vector: TsVector) -> int:
    return sum([len(places) or 1 for places in vector.places.split("\0")])


def rank(weights: Weights, vector: TsVector, query: TsQuery, normalization: int = 0) -> float:
    """The rank by the frequency of the query's lexemes, or for a conjunction by their distances."""
    if not query.nodes or vector.words == "\0":
        return 0.0
    operands = {operand.lexeme: operand for operand in query.operands().values()}
    found = [vector.find(operands[lexeme].pattern).values() for lexeme in sorted(operands)]
    root = query.nodes[-1]
    if len(found) > 1 and isinstance(root, Operator) and root.code in (AND.code, PHRASE):
        result = _proximity(weights, found)
    else:
        result = 0.0
        for entries in yielding(found):
            for places in yielding(entries):
                result = as_real(result + _frequency(weights, places))
        result = as_real(result / len(found))
    if normalization & _LOG_LENGTH:
        result = as_real(result / (math.log(_length(vector) + 1) / math.log(2)))
    if normalization & _LENGTH:
        result = as_real(result / _length(vector))
    if normalization & _LEXEMES:
        result = as_real(result / vector.count())
    if normalization & _LOG_LEXEMES:
        result = as_real(result / (math.log(vector.count() + 1) / math.log(2)))
    return as_real(result / as_real(result + 1)) if normalization & _BELOW_ONE else result


@lru_cache(1024)
def _frequency(weights: Weights, places: str) -> float:
    """The n-th occurrence counts 1/n² of its weight, but the heaviest one counts fully."""
    found = [weights[ord(place) >> WEIGHT_SHIFT] for place in places or "\1"]
    total, heaviest = 0.0, max(found)
    for n, weight in enumerate(found, 1):
        total = as_real(total + as_real(weight / n**2))
    counted = as_real(heaviest / (found.index(heaviest) + 1) ** 2)
    return as_real(as_real(heaviest + total) - counted) / _SUM_OF_INVERSE_SQUARES


def _proximity(weights: Weights, found: Iterable[Iterable[str]]) -> float:
    """Combine all pairs of occurrences of different operands like independent probabilities."""
    result, earlier, unknown = -1.0, list[str](), chr(MAX_POSITION)
    for entries in found:
        places = None
        for places in entries:
            for others in earlier:
                for a in yielding(map(ord, places or unknown)):
                    for b in map(ord, others or unknown):
                        distance = abs((a & MAX_POSITION) - (b & MAX_POSITION))
                        if distance or not places or not others:
                            closeness = _CLOSENESS[distance] if 0 < distance < len(_CLOSENESS) else _FAR
                            both = as_real(weights[a >> WEIGHT_SHIFT] * weights[b >> WEIGHT_SHIFT])
                            pair = as_real(math.sqrt(as_real(both * closeness)))
                            result = pair if result < 0 else as_real(1 - (1 - result) * (1 - pair))
        if places is not None:  # Of the lexemes with a prefix, only the last is paired with later operands.
            earlier.append(places)
    return as_real(1e-20) if result < 0 else result


def cover_density(weights: Weights, vector: TsVector, query: TsQuery, normalization: int = 0) -> float:
    """The rank of Clarke, Cormack and Tudhope, "Relevance Ranking for One to Three Term Queries" (1999)."""
    inverses = [1 / weight if weight else math.inf for weight in weights]
    result, inverse_distances, covers, previous_middle = 0.0, 0.0, 0, math.inf
    for cover in _covers(Program(query.nodes), _occurrences(vector, query)):
        first, last, inverse_sum = cover[0][0], cover[-1][0], 0.0
        for _, weight, _ in cover:
            inverse_sum += inverses[weight]  # `sum` compensates for rounding, unlike PostgreSQL.
        noise = last - first - (len(cover) - 1)
        result += len(cover) / inverse_sum / (1 + (noise if noise >= 0 else (len(cover) - 1) // 2))
        if (middle := (first + last) / 2) > previous_middle:
            inverse_distances += 1 / (middle - previous_middle)
        covers, previous_middle = covers + 1, middle
    if not covers:
        return 0.0
    if normalization & _LOG_LENGTH:
        result /= math.log(_length(vector) + 1)
    if normalization & _LENGTH:
        result /= _length(vector)
    if normalization & _COVER_DISTANCE and inverse_distances:
        result /= covers / inverse_distances
    if normalization & _LEXEMES:
        result /= vector.count()
    if normalization & _LOG_LEXEMES:
        result /= math.log(vector.count() + 1) / math.log(2)
    return as_real(result / (result + 1) if normalization & _BELOW_ONE else result)


def _occurrences(vector: TsVector, query: TsQuery) -> list[_Occurrence]:
    found: dict[tuple[int, int, int], list[int]] = {}
    for index, operand in query.operands().items():
        for entry, places in yielding(vector.find(operand.pattern).items()):
            for place in map(ord, places):
                if (operand.weights or 15) >> (weight := place >> WEIGHT_SHIFT) & 1:
                    found.setdefault((place & MAX_POSITION, weight, entry), []).append(index)
    return [(position, weight, indexes) for (position, weight, _), indexes in sorted(found.items())]


def _covers(program: Program, occurrences: list[_Occurrence]) -> Iterator[list[_Occurrence]]:
    """The shortest runs of occurrences that satisfy the query."""

    def first_match(order: range) -> int | None:
        seen: dict[int, list[int]] = {}
        for i in yielding(order):
            position, _, indexes = occurrences[i]
            for index in indexes:
                seen.setdefault(index, []).append(position)
            if program.run(lambda index: seen.get(index, ())):
                return i
        return None

    start = 0
    while (end := first_match(range(start, len(occurrences)))) is not None:
        begin = first_match(range(end, start - 1, -1))
        assert begin is not None
        yield occurrences[begin : end + 1]
        start = begin + 1
