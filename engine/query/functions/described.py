"""Describes functions, operators and aggregates for the catalogs.

The binder compiles arithmetic, comparisons and aggregates by rule. This module finds their signatures by asking those
rules about every registered type.
"""

from collections.abc import Iterator
from itertools import product
from typing import Final

from exdbsql.engine.query.functions import aggregates
from exdbsql.engine.query.functions.conversions import promoted
from exdbsql.engine.query.functions.operator_functions import OPERATOR_FUNCTIONS
from exdbsql.engine.query.functions.registry import Module, RoutineKind, Signature
from exdbsql.engine.query.functions.signatures import Function, Kind
from exdbsql.engine.query.functions.standard_casts import NUMBER_LADDER
from exdbsql.engine.query.library.growing_aggregates import REGRESSIONS
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.model.objects.routines import ESTIMATORS
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import (
    DOUBLE,
    INTERVAL,
    NAME,
    OID,
    TEXT,
    TIMESTAMPTZ,
    VARCHAR,
    SqlType,
    array_of,
)

COMPARISONS: Final = ("=", "<>", "<", "<=", ">", ">=")
_ANY: Final = '"any"'
_ZONE_FREE: Final = ("-", "isfinite", "timezone", "to_timestamp")
"""Functions over timestamptz whose result does not depend on the session's time zone, in at least one overload."""
_SPECIAL_FORMS: Final = (
    *(Signature(name, (), TIMESTAMPTZ.name, volatility="s") for name in ("now", "transaction_timestamp")),
    Signature("statement_timestamp", (), TIMESTAMPTZ.name, volatility="s"),
    *(Signature(name, (), "name", volatility="s") for name in ("current_user", "session_user")),
    Signature("pg_typeof", (_ANY,), "regtype", volatility="s", strict=False),
    Signature("merge_action", (), "text", volatility="v"),
    Signature("satisfies_hash_partition", ("oid", "integer", "integer", _ANY), "boolean", strict=False, variadic=True),
    Signature("to_json", ("anyelement",), "json", volatility="s"),
    Signature("to_jsonb", ("anyelement",), "jsonb", volatility="s"),
    Signature("concat", (_ANY,), "text", volatility="s", strict=False, variadic=True),
    Signature("concat_ws", ("text", _ANY), "text", volatility="s", strict=False, variadic=True),
    *(Signature(name, (_ANY,), "integer", strict=False, variadic=True) for name in ("num_nulls", "num_nonnulls")),
    *(Signature(name, ("anyenum",), "anyenum", volatility="s", strict=False) for name in ("enum_first", "enum_last")),
    *(Signature("enum_range", ("anyenum",) * n, "anyarray", volatility="s", strict=False) for n in (1, 2)),
    *(
        Signature(f"exdbsql_check_{of}", (_ANY,), "boolean", strict=False, variadic=True)
        for of in ("fields", "elements")
    ),
    *(Signature("date", (t,), "date", volatility="s") for t in ("timestamp without time zone", TIMESTAMPTZ.name)),
    *(Signature("position", (t, t), "integer") for t in ("text", "bytea")),
    *(
        Signature(f"{t}_{verb}_record{'set' * is_set}", (*base, t), result, volatility="s", returns_set=is_set)
        for t, is_set in product(("json", "jsonb"), (False, True))
        for verb, base, result in (("to", (), "record"), ("populate", ("anyelement",), "anyelement"))
    ),
    Signature("make_interval", ("integer",) * 6 + (DOUBLE.name,), "interval"),
)


def _type_name(kind: Kind) -> str:
    return kind.name if isinstance(kind, SqlType) else _ANY if kind.value == "any" else kind.value


def _volatility(function: Function) -> str:
    if function.volatility != "immutable":
        return function.volatility[0]
    if "txn." in function.template:
        return "v"
    uses_zone = TIMESTAMPTZ in (*function.args, function.result) and function.name not in _ZONE_FREE
    return "s" if uses_zone or "txn" in function.template or function.name in ("to_char", "format") else "i"


def signature_of(function: Function, kind: RoutineKind) -> Signature:
    """The signature of a table entry."""
    result = function.result
    if callable(result):
        result = result([arg if isinstance(arg, SqlType) else TEXT for arg in function.args])
    name = "record" if len(function.rows or ()) > 1 else _type_name(result)
    args, volatility = tuple(map(_type_name, function.args)), _volatility(function)
    flags = function.strict, function.variadic, function.rows is not None
    return Signature(function.name, args, name, kind, volatility, *flags)


def _value_types(folder: Manifest | None = None) -> list[SqlType]:
    """The types that have operators of their own. varchar uses those of text, and cidr those of inet."""
    found = (
        SqlType(one.name) for one in TYPES.of(folder) if one.conversions is not None and one.spellings != ("cidr",)
    )
    return [t for t in found if t != VARCHAR and not t.is_oid_alias and t.name != "record"]


def _operator(name: str, args: tuple[str, ...], result: str) -> Signature:
    return Signature(name, args, result, RoutineKind.OPERATOR)


def _operators() -> Iterator[Signature]:
    ordered = [*(t.name for t in _value_types() if t.has_order), "anyarray", "anyenum"]
    pairs = [(name, name) for name in ordered] + [("name", "text"), ("text", "name")]
    moments = ("date", "timestamp without time zone", TIMESTAMPTZ.name)
    pairs += product(moments, moments)
    for left, right in product(NUMBER_LADDER, repeat=2):
        if (left.is_integer, left.is_float) == (right.is_integer, right.is_float):
            pairs.append((left.name, right.name))
            for name in "+-*/" + "%" * (left == right and not left.is_float):
                yield _operator(name, (left.name, right.name), promoted(left, right).name)
    yield from (_operator(name, pair, "boolean") for pair in pairs for name in COMPARISONS)
    for t in NUMBER_LADDER:
        yield from (_operator(name, (t.name,), t.name) for name in "-+@" + "~" * t.is_integer)
        yield from (_operator(name, (t.name, t.name), t.name) for name in "&|#" * t.is_integer)
    for name in ("~~", "~~*", "~", "~*"):
        yield from (_operator(prefix + name, ("text", "text"), "boolean") for prefix in ("", "!"))
    yield from (_operator("||", (name, name), name) for name in ("text", "bytea"))
    yield from (_operator("^", (name, name), name) for name in ("numeric", DOUBLE.name))
    yield from (_operator(name, ("date", "integer"), "date") for name in "+-")
    yield _operator("+", ("integer", "date"), "date")
    yield _operator("-", ("date", "date"), "integer")
    yield _operator("-", ("interval",), "interval")
    yield from (_operator(name, (DOUBLE.name,), DOUBLE.name) for name in ("|/", "||/"))


def _aggregate(name: str, args: tuple[str, ...], result: str, direct_args: int = 0) -> Signature:
    return Signature(name, args, result, RoutineKind.AGGREGATE, strict=False, direct_args=direct_args)


def _aggregates() -> Iterator[Signature]:
    for t in _value_types():
        for name, rule in aggregates.AGGREGATE_NAMES.items():
            is_listed = name not in ("count", "string_agg") and t != NAME and (t != OID or name in ("min", "max"))
            if is_listed and (simple := aggregates.find_aggregate(rule, t)) is not None:
                yield _aggregate(name, (t.name,), simple.result.name)
        for name in aggregates.BITS:
            if t != OID and (general := aggregates.find_general_aggregate(name, (t,))) is not None:
                yield _aggregate(name, (t.name,), general.result.name)
    for name in (*REGRESSIONS, "regr_count"):
        if (general := aggregates.find_general_aggregate(name, (DOUBLE, DOUBLE))) is not None:
            yield _aggregate(name, (DOUBLE.name, DOUBLE.name), general.result.name)
    for fraction, t in product((DOUBLE, array_of(DOUBLE)), (DOUBLE, INTERVAL)):
        yield _aggregate("percentile_cont", (fraction.name, t.name), t.name + "[]" * fraction.is_array, 1)
        yield _aggregate(
            "percentile_disc", (fraction.name, "anyelement"), "anyarray" if fraction.is_array else "anyelement", 1
        )
    yield from (_aggregate(name, (t,), t) for name in ("min", "max") for t in ("anyarray", "anyenum"))
    yield from (_aggregate("count", args, "bigint") for args in ((), (_ANY,)))
    yield from (_aggregate(name, ("anyelement",), "anyelement") for name in ("mode", "any_value"))
    yield from (_aggregate("string_agg", (name, name), name) for name in ("text", "bytea"))
    yield _aggregate("array_agg", ("anyelement",), "anyarray")
    for document in ("json", "jsonb"):
        yield _aggregate(f"{document}_agg", ("anyelement",), document)
        yield _aggregate(f"{document}_object_agg", (_ANY, _ANY), document)


def _window_functions() -> Iterator[Signature]:
    value = ("anyelement", "integer", "anyelement")
    forms: list[tuple[str, tuple[str, ...], str]] = [("ntile", ("integer",), "integer")]
    forms += [(name, (), "bigint") for name in ("row_number", "rank", "dense_rank")]
    forms += [(name, (), DOUBLE.name) for name in ("percent_rank", "cume_dist")]
    forms += [(name, value[:n], "anyelement") for name in ("lag", "lead") for n in (1, 2, 3)]
    forms += [(f"{which}_value", value[: 1 + (which == "nth")], "anyelement") for which in ("first", "last", "nth")]
    return (Signature(*form, RoutineKind.WINDOW, strict=bool(form[1])) for form in forms)


def _io_functions(folder: Manifest | None = None) -> Iterator[Signature]:
    """The functions that ``pg_type`` names. Drivers choose their codecs by these names, but SQL can call only a few."""
    kinds = {
        one.io_function(""): one.name for one in TYPES.of(folder) if one.io_prefix != TEXT.name or one.name == TEXT.name
    }
    kinds |= {f"{name}_": f"any{name}" for name in ("range", "multirange") if f"{name}_" in kinds}
    if folder is None:
        yield Signature("array_subscript_handler", ("internal",), "internal")
    generic = (("array_", "anyarray"), ("enum_", "anyenum"), ("domain_", _ANY)) if folder is None else ()
    for prefix, name in (*kinds.items(), *generic):
        more = ("oid", "integer") if prefix in ("array_", "record_", "domain_") else ()
        yield Signature(f"{prefix}in", ("cstring", *more), name)
        yield Signature(f"{prefix}recv", ("internal", *more), name)
        if prefix != "domain_":
            yield Signature(f"{prefix}out", (name,), "cstring")
            yield Signature(f"{prefix}send", (name,), "bytea")


def of_folder(folder: Manifest) -> Iterator[Signature]:
    """What the binder's rules provide for the types of a folder."""
    ordered = [t for t in _value_types(folder) if t.has_order]
    yield from (_operator(name, (t.name, t.name), "boolean") for t in ordered for name in COMPARISONS)
    yield from _io_functions(folder)


def _declared() -> Iterator[Signature]:
    yield from _SPECIAL_FORMS
    for attribute, more in (("restrict", ("integer",)), ("join", ("smallint", "internal"))):
        args = ("internal", "oid", "internal", *more)
        yield from (Signature(name, args, DOUBLE.name, volatility="s") for name in ESTIMATORS[attribute])
    yield from (Signature(one.name, one.args, one.result or one.args[0]) for one in OPERATOR_FUNCTIONS.values())
    for signatures in (_operators, _aggregates, _window_functions, _io_functions):
        yield from signatures()


MODULE: Final = Module(declared=_declared)
