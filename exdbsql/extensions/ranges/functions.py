"""Constructors, operators, functions and aggregates of ranges and multiranges (PostgreSQL's manual, section 9.20).

Each type has its own overloads. Most templates compare cuts directly; see `values`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce
from itertools import product
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.ranges import OPERATOR_FUNCTIONS, values
from exdbsql.extensions.ranges.values import RANGES, Extent, Multirange, Range
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT, SqlType, array_of

_POSITIONS: Final = {
    "<<": "({0}.start < {0}.end <= {1}.start < {1}.end)",
    ">>": "({1}.start < {1}.end <= {0}.start < {0}.end)",
    "&<": "({0}.start < {0}.end <= {1}.end)",
    "&>": "({1}.start <= {0}.start < {0}.end)",
    "-|-": "({0}.end == {1}.start or {1}.end == {0}.start)",
}
_OF_RANGES: Final = {
    "&&": "({0}.start < {1}.end and {1}.start < {0}.end)",
    "@>": "({0}.start <= {1}.start and {1}.end <= {0}.end)",
    "<@": "({1}.start <= {0}.start and {0}.end <= {1}.end)",
}
_OF_SETS: Final = {"&&": "sets.overlaps({0}, {1})", "@>": "sets.contains({0}, {1})", "<@": "sets.contains({1}, {0})"}
_PROPERTIES: Final = {
    "isempty": "{0}.empty",
    "lower_inc": "({0}.start[2:] == (0,))",
    "upper_inc": "({0}.end[2:] == (1,))",
    "lower_inf": "({0}.start == (0,))",
    "upper_inf": "({0}.end == (2,))",
}
_BOUNDS: Final = {"[)": (False, False), "[]": (False, True), "()": (True, False), "(]": (True, True)}
_SETS: Final = (("sets", values),)


def _construct(kind: type[Range], lower: Any, upper: Any, bounds: str | None) -> Range:
    if bounds is None:
        raise DataError("range constructor flags argument must not be null")
    if bounds not in _BOUNDS:
        hint = 'Valid values are "[]", "[)", "(]", and "()".'
        raise ProgrammingError("invalid range bound flags", sqlstate=sqlstate.SYNTAX_ERROR, hint=hint)
    return kind.of(lower, upper, *_BOUNDS[bounds])


def _collect(kind: type[Multirange], *ranges: Range) -> Multirange:
    if None in ranges:
        raise DataError("multirange values cannot contain null members", sqlstate="22004")
    return kind(ranges)


def _union_of(kind: type[Multirange], group: Sequence[Extent]) -> Multirange | None:
    return kind(part for one in yielding(group) for part in one.parts) if group else None


def _intersection_of(group: Sequence[Any]) -> Any:
    if not group:
        return None
    return (
        reduce(values.intersection, yielding(group))
        if isinstance(group[0], Range)
        else reduce(values.set_intersection, group)
    )


def _functions(kind: type[Range], one: SqlType, many: SqlType) -> Iterator[Function]:
    element = kind.subtype
    names = (("kind", kind), ("construct", _construct))
    yield Function(one.name, (element, element), one, "kind.of({0}, {1})", strict=False, names=names[:1], is_quick=True)
    yield Function(
        one.name,
        (element, element, TEXT),
        one,
        "construct(kind, {0}, {1}, {2})",
        strict=False,
        names=names,
        is_quick=True,
    )
    yield Function(one.name, (one,), one, "{0}")  # A cast in the form of a call.
    yield Function("range_merge", (many,), one, "kind({0}.start, {0}.end)", names=names[:1])
    yield Function.by("range_merge", (one, one), one, values.merged)
    yield Function("unnest", (many,), one, "list(zip({0}.parts))", rows=(("unnest", one),))
    for t in (one, many):
        yield from (Function(name, (t,), element, f"{{0}}.{name}", nullable=True) for name in ("lower", "upper"))
        yield from (Function(name, (t,), BOOLEAN, template) for name, template in _PROPERTIES.items())
    yield from (
        replace(op, name=OPERATOR_FUNCTIONS[op.name]) for op in _operators(kind, one, many) if op.args == (one, one)
    )
    made = (("kind", kind.multirange), ("collect", _collect))
    yield from (Function(name, (one,), many, "kind(({0},))", names=made[:1]) for name in (many.name, "multirange"))
    yield Function(many.name, (one,), many, "collect(kind, {all})", strict=False, variadic=True, names=made)


def _operators(kind: type[Range], one: SqlType, many: SqlType) -> Iterator[Function]:
    element = kind.subtype
    for args in product((one, many), repeat=2):
        yield from (Function(op, args, BOOLEAN, template) for op, template in _POSITIONS.items())
        templates, names = (_OF_SETS, _SETS) if many in args else (_OF_RANGES, ())
        yield from (Function(op, args, BOOLEAN, template, names=names) for op, template in templates.items())
    yield Function("@>", (one, element), BOOLEAN, "({0}.start <= (1, {1}, 0) < {0}.end)")
    yield Function("<@", (element, one), BOOLEAN, "({1}.start <= (1, {0}, 0) < {1}.end)")
    yield Function("@>", (many, element), BOOLEAN, "sets.contains_value({0}, {1})", names=_SETS)
    yield Function("<@", (element, many), BOOLEAN, "sets.contains_value({1}, {0})", names=_SETS)
    for op, name in (("+", "union"), ("*", "intersection"), ("-", "difference")):
        yield Function.by(op, (one, one), one, getattr(values, name))
        yield Function.by(op, (many, many), many, getattr(values, f"set_{name}"))


def _aggregates(kind: type[Range], one: SqlType, many: SqlType) -> Iterator[Function]:
    for t in (one, many):
        names = (("kind", kind.multirange), ("union_of", _union_of))
        yield Function("range_agg", (t,), many, "union_of(kind, {0})", names=names)
        yield Function.by("range_intersect_agg", (t,), t, _intersection_of)


def _module(families: Sequence[tuple[type[Range], SqlType, SqlType]]) -> Module:
    """Each family has a class, its range type and its multirange type."""
    return Module(
        [function for family in families for function in _functions(*family)],
        [operator for family in families for operator in _operators(*family)],
        [
            Cast(one, many, CastContext.EXPLICIT, "kind(({0},))", names=(("kind", kind.multirange),))
            for kind, one, many in families
        ],
        aggregates=[aggregate for family in families for aggregate in _aggregates(*family)],
    )


def user_module(one: RangeType) -> Module:
    """The entries for a user's range type. Its constructors have the names that their routines have as bodies."""
    kind: Any = one.definition.accepts[0]
    many, element = one.partner, one.subtype
    names = (("kind", kind), ("construct", _construct), ("collect", _collect))
    forms = {
        "range_constructor2": ((element, element), one, "kind.of({0}, {1})"),
        "range_constructor3": ((element, element, TEXT), one, "construct(kind, {0}, {1}, {2})"),
        "multirange_constructor0": ((), many, "kind.multirange()"),
        "multirange_constructor1": ((one,), many, "kind.multirange(({0},))"),
        "multirange_constructor2": ((array_of(one),), many, "collect(kind.multirange, *{0}.flat())"),
    }
    module = _module([(kind, one, many)])
    constructors = (Function(name, *form, strict=form[1] is many, names=names) for name, form in forms.items())
    return replace(module, functions=[*constructors, *module.functions])


MODULE: Final = _module([(kind, SqlType(kind.name), SqlType(kind.multirange.name)) for kind in RANGES])
