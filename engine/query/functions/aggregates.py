"""Resolves built-in aggregates to their result types and code templates.

Generated code collects a group's values in a list and passes it to a function, so that the loop runs in C.
`find_general_aggregate` covers the array, JSON, bitwise and regression aggregates.
"""

from collections.abc import Container, Sequence
from functools import reduce
from operator import and_, or_, xor
from typing import Any, Final

from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.library import array_values as arrays
from exdbsql.engine.query.library import json_values as json
from exdbsql.engine.query.library import number_values as numbers
from exdbsql.engine.query.library.growing_aggregates import REGRESSIONS
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTEA,
    DOUBLE,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    REAL,
    TEXT,
    SqlType,
    array_of,
)


@lazy_dataclass(frozen=True)
class AggregateFunction:
    """A resolved aggregate. Its template takes the list ``{0}``, and the other fields are as in `AggregateCall`.

    `argument` is the type to which all arguments are converted, if there is one.
    """

    result: SqlType
    template: str
    nulls: str = "skip"
    names: tuple[tuple[str, Any], ...] = ()
    argument: SqlType | None = None


BITS: Final = {"bit_and": "&", "bit_or": "|", "bit_xor": "^"}
ORDERED_SETS: Final = ("percentile_cont", "percentile_disc", "mode")
GENERAL_AGGREGATES: Final = {
    name: name
    for name in (
        *("array_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg", "regr_count"),
        *("any_value", *REGRESSIONS, *BITS, *ORDERED_SETS),
    )
}
"""Aggregates that `find_general_aggregate` and `ordered_set` resolve."""

AGGREGATE_NAMES: Final = {
    **{name: name for name in ("count", "sum", "avg", "min", "max", "string_agg", "bool_and", "bool_or")},
    **{name: name for name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop")},
    "every": "bool_and",
    "stddev": "stddev_samp",
    "variance": "var_samp",
    **GENERAL_AGGREGATES,
}
"""The built-in aggregates, each with the name of its implementation."""

RANKS: Final = {"rank": BIGINT, "dense_rank": BIGINT, "percent_rank": DOUBLE, "cume_dist": DOUBLE}
"""Functions that give the place of a row, and their results. With WITHIN GROUP, that row is a hypothetical one."""

WINDOW_FUNCTIONS: Final = frozenset(
    (*RANKS, "row_number", "ntile", "lag", "lead", "first_value", "last_value", "nth_value")
)
"""Functions that only a window gives a meaning to."""


def is_aggregate_name(name: str, installed: Container[str] = ()) -> bool:
    """Whether an aggregate of this name is built in or registered."""
    if name in AGGREGATE_NAMES or name in REGISTRY.functions:
        return name in AGGREGATE_NAMES
    return bool(REGISTRY.aggregates_for(name, (), installed))


def find_aggregate(name: str, argument: SqlType | None) -> AggregateFunction | None:
    """The aggregate `name` for an argument of a type (None: count(*)); None where there is none."""
    if name == "count":
        return AggregateFunction(BIGINT, "len({0})")
    if argument is None:
        return None
    if name in ("min", "max"):
        has_extremes = argument != BOOLEAN and not (argument.is_json or argument.is_record or argument.is_unsortable)
        return AggregateFunction(argument.unconstrained, f"{name}_value({{0}})") if has_extremes else None
    if name in ("bool_and", "bool_or"):
        return AggregateFunction(BOOLEAN, f"{name}({{0}})") if argument == BOOLEAN else None
    if name == "string_agg" and argument == BYTEA:
        return AggregateFunction(BYTEA, "string_agg({0})")
    if name == "string_agg":
        return AggregateFunction(TEXT, "string_agg({0})") if argument.is_text or argument.is_oid_alias else None
    if argument.name == "interval" and name in ("sum", "avg"):
        return AggregateFunction(INTERVAL, f"{name}_interval({{0}})")
    if not argument.is_numeric:
        return None
    return _over_numbers(name, argument)


def _over_numbers(name: str, argument: SqlType) -> AggregateFunction | None:
    if name == "sum":
        if argument.is_float:
            return AggregateFunction(argument, "sum_real({0})" if argument == REAL else "sum_float({0})")
        if argument.name in ("smallint", "integer"):
            return AggregateFunction(BIGINT, "sum_bigint({0})")
        return AggregateFunction(NUMERIC, "sum_numeric({0})")
    kind = "float" if argument.is_float else "numeric"
    result = DOUBLE if argument.is_float else NUMERIC
    if name == "avg":
        return AggregateFunction(result, f"avg_{kind}({{0}})")
    if name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop"):
        long = "stddev" if name.startswith("stddev") else "variance"
        return AggregateFunction(result, f"{long}_{kind}({{0}}{', True' if name.endswith('pop') else ''})")
    return None


def find_general_aggregate(name: str, types: Sequence[SqlType]) -> AggregateFunction | None:
    """The aggregate for arguments of these types; None where there is none."""
    match name, types:
        case "regr_count", [y, x] if y.is_numeric and x.is_numeric:
            return AggregateFunction(BIGINT, "len({0})", "skip_any", argument=DOUBLE)
        case _, [y, x] if name in REGRESSIONS and y.is_numeric and x.is_numeric:
            names = (("regression", numbers.regression),)
            return AggregateFunction(DOUBLE, f"regression({name!r}, {{0}})", "skip_any", names, DOUBLE)
        case ("json_agg" | "jsonb_agg", [_]) | ("json_object_agg" | "jsonb_object_agg", [_, _]):
            return _calling(getattr(json, name), JSONB if name.startswith("jsonb") else JSON, "keep")
        case "array_agg", [t]:
            return _calling(arrays.array_agg, array_of(t.unconstrained), "keep")
        case "any_value", [t]:
            return AggregateFunction(t.unconstrained, "({0} or (None,))[0]")
        case _, [t] if name in BITS and t.is_integer:
            return AggregateFunction(t, f"bits_of({{0}}, {BITS[name]!r})", names=(("bits_of", bits_of),))
    return None


def _calling(function: Any, result: SqlType, nulls: str) -> AggregateFunction:
    return AggregateFunction(result, f"{function.__name__}({{0}})", nulls, ((function.__name__, function),))


def bits_of(values: Sequence[int], op: str) -> int | None:
    """``bit_and``, ``bit_or``, ``bit_xor``."""
    return reduce({"&": and_, "|": or_, "^": xor}[op], values) if values else None


def ordered_set(name: str, sorted_type: SqlType, direct: SqlType | None) -> AggregateFunction | None:
    """An ordered-set aggregate over values of `sorted_type`; `direct` is the type of the fraction."""
    if name == "mode":
        return _calling(numbers.mode_value, sorted_type.unconstrained, "skip") if direct is None else None
    if direct is None:
        return None
    function = getattr(numbers, name)
    target: SqlType | None = None
    result = sorted_type.unconstrained
    if name == "percentile_cont":
        is_interval = sorted_type.name == INTERVAL.name
        if not (sorted_type.is_numeric or is_interval):
            return None
        result = target = INTERVAL if is_interval else DOUBLE
    names = ((name, function), ("percentiles", numbers.percentiles))
    if direct.is_array:
        return AggregateFunction(array_of(result), f"percentiles({name}, {{0}}, {{1}})", names=names, argument=target)
    return AggregateFunction(result, f"{name}({{0}}, {{1}})", names=names, argument=target)
