"""Values of type real in results, text and JSON.

A real is stored as the Python float that equals its four bytes: 4.7 is 4.699999809265137. Computations use that value.
Output uses the shortest decimal number that reads back as the same real, as in PostgreSQL.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from math import isfinite
from typing import Any

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.types.sql_types import REAL, RECORD, SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.float_digits import real_digits
from exdbsql.schema.values.record import Record


def shortest_real(value: Any) -> Any:
    """The output form of a value whose type `holds_reals`."""
    if type(value) is float:
        return _shortest(value) if value and isfinite(value) else value
    if isinstance(value, Record):
        fields = zip(value.values, value.attributes, strict=True)
        return Record(tuple(shortest_real(v) if holds_reals(kind) else v for v, (_, kind) in fields), value.shape)
    return map_array(value, shortest_real) if isinstance(value, Array) else value


@lru_cache(maxsize=4096)
def _shortest(value: float) -> float:
    return float(real_digits(value))


def holds_reals(t: SqlType | None) -> bool:
    """Whether a type is real, or may contain one."""
    return t is not None and any(scalar in (REAL, RECORD) for scalar in t.scalar_types)


@overridable
def for_output(expr: Expr) -> Expr:
    """`expr` as the argument of a function that prints values of any type."""
    if not holds_reals(expr.type):
        return expr
    names = (("shortest_real", shortest_real),)
    return Call(expr.type, expr.nullable, "cast", "shortest_real({0})", (expr,), names=names)


def with_shortest_reals(
    run: Callable[..., Any], types: Sequence[SqlType | None], *, is_lazy: bool = False
) -> Callable[..., Any]:
    """Wrap `run`, which returns rows of `types` or None, so that their reals have the output form."""
    positions = [i for i, t in enumerate(types) if holds_reals(t)]
    if not positions:
        return run

    def converted(row: tuple[Any, ...]) -> tuple[Any, ...]:
        values = list(row)
        for i in positions:
            values[i] = shortest_real(values[i])
        return tuple(values)

    def run_and_convert(*arguments: Any) -> Any:
        rows = run(*arguments)
        return map(converted, rows) if is_lazy else rows and list(map(converted, rows))

    return run_and_convert
