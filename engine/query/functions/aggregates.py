"""Resolves built-in aggregates to their result types and code templates.

Generated code collects a group's values in a list and passes it to a function, so that the loop runs in C. An
`AggregateFunction` ignores NULLs. A `GeneralAggregate` also specifies argument types and NULL handling. It covers the
array, JSON, bitwise, regression and ordered-set aggregates.
"""

from collections.abc import Container, Sequence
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
    """A resolved aggregate: its result type and its template over the list ``{0}``."""

    result: SqlType
    template: str


BITS: Final = {"bit_and": "&", "bit_or": "|", "bit_xor": "^"}
ORDERED_SETS: Final = ("percentile_cont", "percentile_disc", "mode")
GENERAL_AGGREGATES: Final = {
    name: name
    for name in (
        *("array_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg", "regr_count"),
        *("any_value", *REGRESSIONS, *BITS, *ORDERED_SETS),
    )
}
"""Aggregates that resolve to a `GeneralAggregate`."""

AGGREGATE_NAMES: Final = {
    **{name: name for name in ("count", "sum", "avg", "min", "max", "string_agg", "bool_and", "bool_or")},
    **{name: name for name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop")},
    "every": "bool_and",
    "stddev": "stddev_samp",
    "variance": "var_samp",
    **GENERAL_AGGREGATES,
}
"""The built-in aggregates, each with the name of its implementation."""

WINDOW_FUNCTIONS: Final = frozenset(
    [
        "row_number",
        "rank",
        "dense_rank",
        "percent_rank",
        "cume_dist",
        "ntile",
        "lag",
        "lead",
        "first_value",
        "last_value",
        "nth_value",
    ]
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
        has_extremes = argument != BOOLEAN and not (argument.is_json or argument.is_record or argument.is_geometric)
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
    match name:
        case "avg":
            return AggregateFunction(result, f"avg_{kind}({{0}})")
        case "stddev_samp" | "var_samp":
            long = "stddev" if name.startswith("stddev") else "variance"
            return AggregateFunction(result, f"{long}_{kind}({{0}})")
        case "stddev_pop" | "var_pop":
            long = "stddev" if name.startswith("stddev") else "variance"
            return AggregateFunction(result, f"{long}_{kind}({{0}}, True)")
    return None


@lazy_dataclass(frozen=True)
class GeneralAggregate:
    """A resolved aggregate with argument conversions and NULL handling. None in `args` means no conversion."""

    args: tuple[SqlType | None, ...]
    result: SqlType
    template: str
    nulls: str = "skip"
    names: tuple[tuple[str, Any], ...] = ()


def find_general_aggregate(name: str, types: Sequence[SqlType]) -> GeneralAggregate | None:
    """The aggregate for arguments of these types; None where there is none."""
    if name in REGRESSIONS or name == "regr_count":
        return _regression(name, types)
    if name in ("json_object_agg", "jsonb_object_agg"):
        function = getattr(json, name)
        result = JSON if name == "json_object_agg" else JSONB
        names: tuple[tuple[str, Any], ...] = ((name, function),)
        return GeneralAggregate((None, None), result, f"{name}({{0}})", "keep", names) if len(types) == 2 else None
    if len(types) != 1:
        return None
    (t,) = types
    if name == "array_agg":
        return GeneralAggregate(
            (None,), array_of(t.unconstrained), "array_agg({0})", "keep", (("array_agg", arrays.array_agg),)
        )
    if name in ("json_agg", "jsonb_agg"):
        function = getattr(json, name)
        return GeneralAggregate(
            (None,), JSON if name == "json_agg" else JSONB, f"{name}({{0}})", "keep", ((name, function),)
        )
    if name == "any_value":
        return GeneralAggregate((None,), t.unconstrained, "({0} or (None,))[0]")
    if name in BITS and t.is_integer:
        return GeneralAggregate((None,), t, f"bits_of({{0}}, {BITS[name]!r})", names=(("bits_of", bits_of),))
    return None


def _regression(name: str, types: Sequence[SqlType]) -> GeneralAggregate | None:
    if len(types) != 2 or not all(t.is_numeric for t in types):
        return None
    if name == "regr_count":
        return GeneralAggregate((DOUBLE, DOUBLE), BIGINT, "len({0})", "skip_any")
    names = (("regression", numbers.regression),)
    return GeneralAggregate((DOUBLE, DOUBLE), DOUBLE, f"regression({name!r}, {{0}})", "skip_any", names)


def bits_of(values: Sequence[int], op: str) -> int | None:
    """``bit_and``, ``bit_or``, ``bit_xor``."""
    if not values:
        return None
    found = values[0]
    for value in values[1:]:
        found = found & value if op == "&" else found | value if op == "|" else found ^ value
    return found


def ordered_set(name: str, sorted_type: SqlType, direct: SqlType | None) -> GeneralAggregate | None:
    """An ordered-set aggregate over values of `sorted_type`; `direct` is the type of the fraction."""
    if name == "mode":
        names: tuple[tuple[str, Any], ...] = (("mode_value", numbers.mode_value),)
        return (
            GeneralAggregate((None,), sorted_type.unconstrained, "mode_value({0})", names=names)
            if direct is None
            else None
        )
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
        return GeneralAggregate((target,), array_of(result), f"percentiles({name}, {{0}}, {{1}})", names=names)
    return GeneralAggregate((target,), result, f"{name}({{0}}, {{1}})", names=names)
