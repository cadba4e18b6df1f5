"""The casts, operators, functions and aggregates of pgvector."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from operator import add, mul, sub
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.library.growing_aggregates import Growing
from exdbsql.extensions.bit_strings.types import Bits
from exdbsql.extensions.vector import arithmetic, matrices
from exdbsql.extensions.vector.search import NearestNeighbors
from exdbsql.extensions.vector.types import converted, from_array
from exdbsql.extensions.vector.values import AnyVector, Dense, HalfVector, SparseVector, Vector
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.sql_types import BOOLEAN, BYTEA, DOUBLE, INTEGER, NUMERIC, REAL, SqlType, array_of
from exdbsql.schema.values.array import Array

_KINDS: Final = (Vector, HalfVector, SparseVector)
_VECTOR, _HALF, _SPARSE = (SqlType(kind.NAME) for kind in _KINDS)
_BIT: Final = SqlType("bit")
_COMPARISONS: Final = {"lt": "<", "le": "<=", "eq": "==", "ne": "!=", "ge": ">=", "gt": ">"}


def _numbers(a: Bits, b: Bits) -> tuple[int, int]:
    if len(a.digits) != len(b.digits):
        raise DataError(f"different bit lengths {len(a.digits)} and {len(b.digits)}")
    return a.number, b.number


def _hamming(a: Bits, b: Bits) -> float:
    x, y = _numbers(a, b)
    return float((x ^ y).bit_count())


def _jaccard(a: Bits, b: Bits) -> float:
    x, y = _numbers(a, b)
    return 1 - (x & y).bit_count() / ((x | y).bit_count() or 1)


def _quantize(value: Dense) -> Bits:
    return Bits("".join(["1" if x > 0 else "0" for x in value]))


def _distance(name: str, t: SqlType, function: Callable[[Any, Any], float], metric: matrices.Metric) -> Function:
    plain = Function.by(name, (t, t), DOUBLE, function)
    return replace(plain, names=(*plain.names, ("batch_form", NearestNeighbors(metric))))


def _with_operators() -> Iterator[tuple[str, Function]]:
    """The functions that have an operator."""
    for t in (_VECTOR, _HALF, _SPARSE):
        negative = f"{t.name}_negative_inner_product"
        yield "<->", _distance("l2_distance", t, arithmetic.l2_distance, matrices.L2)
        yield "<#>", _distance(negative, t, arithmetic.negative_inner_product, matrices.NEGATIVE_PRODUCT)
        yield "<=>", _distance("cosine_distance", t, arithmetic.cosine_distance, matrices.COSINE)
        yield "<+>", _distance("l1_distance", t, arithmetic.l1_distance, matrices.L1)
    for t in (_VECTOR, _HALF):
        yield "+", Function.by(f"{t.name}_add", (t, t), t, lambda a, b: arithmetic.combine(add, a, b))
        yield "-", Function.by(f"{t.name}_sub", (t, t), t, lambda a, b: arithmetic.combine(sub, a, b))
        yield "*", Function.by(f"{t.name}_mul", (t, t), t, lambda a, b: arithmetic.combine(mul, a, b))
        yield "||", Function.by(f"{t.name}_concat", (t, t), t, arithmetic.concatenate)
    yield "<~>", _distance("hamming_distance", _BIT, _hamming, matrices.HAMMING)
    yield "<%>", _distance("jaccard_distance", _BIT, _jaccard, matrices.JACCARD)


def _other_functions() -> Iterator[Function]:
    for t in (_VECTOR, _HALF, _SPARSE):
        yield _distance("inner_product", t, arithmetic.inner_product, matrices.PRODUCT)
        yield Function.by(f"{t.name}_l2_squared_distance", (t, t), DOUBLE, arithmetic.squared_distance)
        yield Function.by("vector_norm" if t is _VECTOR else "l2_norm", (t,), DOUBLE, arithmetic.norm)
        yield Function.by("l2_normalize", (t,), t, arithmetic.normalize)
        yield Function(f"{t.name}_send", (t,), BYTEA, "{0}.to_bytes()")
        yield Function(f"{t.name}_cmp", (t, t), INTEGER, "{0}.compare({1})")
        for suffix, symbol in _COMPARISONS.items():
            yield Function(f"{t.name}_{suffix}", (t, t), BOOLEAN, f"({{0}} {symbol} {{1}})")
    for t in (_VECTOR, _HALF):
        yield Function("vector_dims", (t,), INTEGER, "{0}.dimensions")
        yield Function.by("binary_quantize", (t,), _BIT, _quantize)
        yield Function.by("subvector", (t, INTEGER, INTEGER), t, arithmetic.subvector)


def _aggregate(t: SqlType, is_mean: bool) -> Function:
    plain = Function.by("avg" if is_mean else "sum", (t,), t, lambda values: arithmetic.total(values, is_mean=is_mean))
    growing = Growing(lambda values, counts: arithmetic.prefix_totals(values, counts, is_mean=is_mean))
    return replace(plain, names=(*plain.names, ("growing", growing)))


def _casts_to(kind: type[AnyVector]) -> Iterator[Cast]:
    """A cast is implicit from vector to halfvec to sparsevec, and from vector to real[]."""
    t = SqlType(kind.NAME)
    for element in (INTEGER, REAL, DOUBLE, NUMERIC):
        yield Cast.by(array_of(element), t, CastContext.ASSIGNMENT, "to_vector", lambda a: from_array(kind, a.elements))
    context = CastContext.IMPLICIT
    for source in _KINDS:
        if source is kind:
            context = CastContext.ASSIGNMENT
        else:
            yield Cast.by(SqlType(source.NAME), t, context, "to_vector", lambda value: converted(kind, value))


MODULE: Final = Module(
    [*(function for _, function in _with_operators()), *_other_functions()],
    [replace(function, name=symbol) for symbol, function in _with_operators()],
    [
        *(cast for kind in _KINDS for cast in _casts_to(kind)),
        *(
            Cast.by(t, array_of(REAL), context, "to_reals", lambda value: Array.of_scalars(value.numbers))
            for t, context in ((_VECTOR, CastContext.IMPLICIT), (_HALF, CastContext.ASSIGNMENT))
        ),
    ],
    aggregates=[_aggregate(t, is_mean) for t in (_VECTOR, _HALF) for is_mean in (False, True)],
)
