"""Estimates the rows of set-returning functions."""

from collections.abc import Iterable
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.rules.common import Statistics

_ELEMENTS: Final = 10.0
_SOME_ROWS: Final = 100.0
_CATALOG_ROWS: Final = 1000.0
_POSTGRESQL_DEFAULT: Final = 1000.0


def function_rows(calls: Iterable[Expr], statistics: Statistics) -> float:
    """The rows of calls whose results are zipped."""
    return max((_rows(call, statistics) for call in calls), default=1.0)


def _rows(call: Expr, statistics: Statistics) -> float:
    match call:
        case Call(template="[({0},)]"):  # The function is a scalar one.
            return 1.0
        case Call(routine=called) if called is not None:
            return _SOME_ROWS if called.routine.rows in (0.0, _POSTGRESQL_DEFAULT) else called.routine.rows
        case Call(args=(Call() as inner,)) if inner.name == call.name:  # It expands the records of the inner call.
            return _rows(inner, statistics)
        case Call(name="unnest" | "generate_subscripts", args=(array, *_)):
            length = statistics.magnitude(array)
            return _ELEMENTS if length is None else max(1.0, length)
        case Call(name="generate_series", args=(start, stop, *step)) if start.known_type.is_integer:
            span = Call(stop.type, True, "-", "({0} - {1})", (stop, start))
            steps = Call(stop.type, True, "/", "({0} // ({1} or 1))", (span, *step)) if step else span
            count = statistics.magnitude(steps)
            return _SOME_ROWS if count is None else max(1.0, count + 1.0)
        case Call(name="system_rows"):
            return _CATALOG_ROWS
    return _SOME_ROWS
