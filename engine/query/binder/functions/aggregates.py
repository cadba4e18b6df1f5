"""Binds the calls of aggregates: built-in, ordered-set and user-defined ones."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines import routine_aggregates
from exdbsql.engine.query.binder.scalars import records, whole_rows
from exdbsql.engine.query.functions.aggregates import (
    AGGREGATE_NAMES,
    GENERAL_AGGREGATES,
    ORDERED_SETS,
    RANKS,
    AggregateFunction,
    find_aggregate,
    find_general_aggregate,
    ordered_set,
)
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.output_forms import for_output
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import Resolved, resolve
from exdbsql.engine.query.ir.expressions import Call, Case, Expr, null, true
from exdbsql.engine.query.ir.plan import AggregateCall, SortKey, used_rels
from exdbsql.engine.query.library.number_values import hypothetical_rank
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.collation_derivation import with_collation
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.extension_operators import as_text
from exdbsql.engine.query.semantics.ordering_operators import check_ordering_operator, image_of, sorts_by_image
from exdbsql.engine.query.semantics.overloads import Match
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, BYTEA, DOUBLE, TEXT, array_of


def sort_key(binder: ExpressionBinder, node: syntax.SortKey) -> SortKey:
    """One key of the ORDER BY of an aggregate or a window."""
    expr = binder.typed(node.value)
    check_ordering_operator(binder.context, node, expr.type)
    if sorts_by_image(node):
        expr = image_of(expr)
    elif node.using and expr.known_type.is_text:
        expr = with_collation(binder.context, expr, "C")
    expr = operators.sortable(binder.context, node, expr)
    return SortKey(expr, node.descending, node.descending if node.nulls_first is None else node.nulls_first)


def bind(binder: ExpressionBinder, node: syntax.Call, match: Match | None = None) -> Expr:
    """The value of an aggregate. `match` is set for one of the dictionary."""
    context, scope = binder.context, binder.scope
    if scope.parent is None and binder.grouping is None:
        raise binder.misplaced_aggregate(node)
    counts = [(source, source.references) for level in scope.outwards() for source in level.relations]
    call = bound_call(binder.for_clause("an aggregate's arguments"), binder.for_clause("FILTER"), node, match)
    direct = used_rels(call.direct)
    named = {source.rel for source, before in counts if source.references > before} - direct
    if not direct:
        return _added(binder, node, call, named)
    # The direct arguments differ between groups, so the aggregate only collects the values.
    if call.name in RANKS and any(arg.known_type.is_text for arg in call.direct):
        raise context.unsupported(node, f"a text argument of {call.name} that uses columns")
    collecting = replace(call, name="values", type=TEXT, template="list({0})", direct=(), names=())
    values = _added(binder, node, collecting, named)
    return Call(call.type, True, call.name, call.template, (values, *call.direct), strict=False, names=call.names)


def _added(binder: ExpressionBinder, node: syntax.Call, call: AggregateCall, named: set[int]) -> Expr:
    """An aggregate belongs to the innermost query whose columns it uses, or else to its own.

    `named` has the relations that its text refers to. `call` may have lost some, as in ``coalesce(1, x)``.
    """
    context, scope = binder.context, binder.scope
    used = used_rels((call.args, call.condition, call.order)) if scope.parent is not None else frozenset()
    owner = next((one for one in scope.outwards() if (used | named) & one.rels()), scope)
    if owner is scope:
        return binder.add_aggregate(node, call)
    if owner.add_aggregate is None:
        message = "aggregate functions are not allowed in FROM clause of their own query level"
        raise context.error(node, message, sqlstate.GROUPING_ERROR)
    return owner.add_aggregate(node, call)


def bound_call(
    inner: ExpressionBinder, filtering: ExpressionBinder, node: syntax.Call, match: Match | None
) -> AggregateCall:
    """The call of an aggregate. `inner` binds its arguments, and `filtering` binds its FILTER."""
    context, name = inner.context, AGGREGATE_NAMES.get(node.name, node.name)
    condition = None if node.filter is None else filtering.condition(node.filter)
    if (node.is_distinct or node.is_within_group) and any(map(sorts_by_image, node.order)):
        raise context.unsupported(node, "ordering by *< or *> in an aggregate with DISTINCT or WITHIN GROUP")
    if match is not None:
        call = routine_aggregates.bound_call(inner, node, match)
        order = tuple(sort_key(inner, key) for key in node.order)
        if node.is_distinct:
            operators.sortable(context, node, call.args[0])
            _check_distinct(context, node, [inner.bind(arg) for arg in node.args], order)
        return replace(call, distinct=node.is_distinct, condition=condition, order=order)
    if node.is_variadic:
        raise context.error(node, f"function {node.name}(VARIADIC ...) does not exist", sqlstate.UNDEFINED_FUNCTION)
    if node.is_star and name != "count":
        raise context.error(node, f"{name}(*) does not exist", sqlstate.UNDEFINED_FUNCTION)
    if node.is_within_group and node.is_distinct:
        raise context.error(node, "cannot use DISTINCT with WITHIN GROUP", sqlstate.SYNTAX_ERROR)
    if node.is_within_group and name in RANKS:
        return replace(_hypothetical_call(context, inner, node, name), condition=condition)
    if node.is_within_group or (name in ORDERED_SETS and node.name not in context.aggregates):
        return replace(_ordered_set_call(context, inner, node, name), condition=condition)
    args = _arguments(inner, node, name)
    order = tuple(sort_key(inner, key) for key in node.order)
    if node.is_distinct:
        if any(key.using for key in node.order) and args and order[0].expr == with_collation(context, args[0], "C"):
            args[0] = order[0].expr  # DISTINCT sorts the argument itself.
        _check_distinct(context, node, args, order)
    if node.name in context.aggregates:
        call = _user_defined_call(context, node, context.aggregates[node.name], args)
    elif (overload := _registered_overload(context, name, args)) is not None:
        made = operators.call_of(context, node, overload, args)
        nulls = "keep" if not made.strict else "skip" if len(args) == 1 else "skip_any"
        call = AggregateCall(name, made.args, made.known_type, template=made.template, nulls=nulls, names=made.names)
    elif name in GENERAL_AGGREGATES:
        call = _general_call(context, node, name, args)
    else:
        call = _plain_call(context, node, name, args)
    return replace(call, distinct=node.is_distinct, condition=condition, order=order)


def _registered_overload(context: StatementContext, name: str, args: list[Expr]) -> Resolved | None:
    """The aggregate of a `Module`. An overload of a built-in aggregate applies only to its own types."""
    types, installed = [arg.type for arg in args], None if name in AGGREGATE_NAMES else context.names.extensions
    found = resolve(REGISTRY.aggregates_for(name, types, installed), types)
    if found is None or name not in AGGREGATE_NAMES:
        return found
    pairs = zip(args, found.args, strict=True)
    return found if all(t is None or t.name == arg.known_type.name for arg, t in pairs) else None


def _arguments(inner: ExpressionBinder, node: syntax.Call, name: str) -> list[Expr]:
    if name == "count" and len(node.args) == 1 and not node.is_distinct:
        source = whole_rows.source_of(inner, node.args[0])
        if source is not None:
            whole_rows.columns(source)  # They need SELECT, although only the presence of the row counts.
            found = whole_rows.is_present(inner, node, source)
            return [] if found is None else [Case(BOOLEAN, True, ((found, true()),), null(BOOLEAN))]
    if name == "string_agg" and len(node.args) == 2:
        value = inner.typed(node.args[0], TEXT)
        return [value, inner.typed(node.args[1], BYTEA if value.type == BYTEA else TEXT)]
    default = BOOLEAN if name in ("bool_and", "bool_or") else TEXT
    args = [(part, records.argument(inner, part, name)) for part in node.args]
    return [operators.typed(inner.context, part, arg, default) for part, arg in args]


def _check_distinct(context: StatementContext, node: syntax.Call, args: list[Expr], order: Sequence[SortKey]) -> None:
    if len(args) > 1 and node.name != "string_agg":
        raise context.unsupported(node, f"{node.name}(DISTINCT ...) of several expressions")
    if args and (node.name in GENERAL_AGGREGATES or args[0].known_type.is_record):
        operators.sortable(context, node, args[0])
    if any(key.expr not in args for key in order):
        raise context.error(
            node,
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
            sqlstate.INVALID_COLUMN_REFERENCE,
        )


def _plain_call(context: StatementContext, node: syntax.Call, name: str, args: list[Expr]) -> AggregateCall:
    if name == "count" and not args:
        if not (node.is_star or node.args):
            raise context.error(node, "count() needs one argument", sqlstate.UNDEFINED_FUNCTION, "count(*) counts rows")
        return AggregateCall(name, (), BIGINT)
    if name == "string_agg" and len(args) == 1:
        raise operators.no_function(context, node, name, args, "give a separator")
    if name == "string_agg":
        args = [as_text(arg) for arg in args]
    has_width = name in AGGREGATE_NAMES and len(args) == 1 + (name == "string_agg")
    if not has_width or (found := find_aggregate(name, args[0].type)) is None:
        raise _missing(context, node, node.name, args)
    if name == "string_agg":
        separator = operators.implicit(context, node, args[1], found.result, "the separator")
        args = [convert(args[0], found.result), separator]
    return AggregateCall(name, tuple(args), found.result)


def _general_call(context: StatementContext, node: syntax.Call, name: str, args: list[Expr]) -> AggregateCall:
    found = find_general_aggregate(name, [a.known_type for a in args])
    if found is None:
        raise _missing(context, node, name, args)
    if found.argument is not None:
        args = [operators.coerced(context, node, arg, found.argument) for arg in args]
    if "json" in name:
        args = [operators.embedded_json(for_output(arg)) for arg in args]
    return _call_of(name, found, args)


def _call_of(name: str, found: AggregateFunction, args: Sequence[Expr]) -> AggregateCall:
    return AggregateCall(name, tuple(args), found.result, template=found.template, nulls=found.nulls, names=found.names)


def _missing(context: StatementContext, node: syntax.Expression, name: str, args: list[Expr]) -> Exception:
    hint = "no aggregate matches the name and argument types; you might need a cast"
    return operators.no_function(context, node, name, args, hint)


def _ordered_set_call(
    context: StatementContext, inner: ExpressionBinder, node: syntax.Call, name: str
) -> AggregateCall:
    """``percentile_cont(fraction) WITHIN GROUP (ORDER BY value)`` and its kin."""
    if name not in ORDERED_SETS:
        raise context.error(node, f"{name} is not an ordered-set aggregate", sqlstate.WRONG_OBJECT_TYPE)
    if not node.is_within_group:
        raise context.error(
            node,
            f"WITHIN GROUP is required for ordered-set aggregate {name}",
            sqlstate.WRONG_OBJECT_TYPE,
            f"{name}(...) WITHIN GROUP (ORDER BY ...)",
        )
    if len(node.order) != 1 or len(node.args) > 1:
        raise context.unsupported(node, f"{name} of several expressions")
    key = sort_key(inner, node.order[0])
    direct: list[Expr] = [inner.bind(n) for n in node.args]
    fraction = None
    if direct:
        fraction = array_of(DOUBLE) if direct[0].type is not None and direct[0].type.is_array else DOUBLE
        direct = [operators.implicit(context, node, direct[0], fraction, f"the fraction of {name}")]
    found = ordered_set(name, key.expr.known_type, fraction)
    if found is None:
        raise _missing(context, node, name, [*direct, key.expr])
    value = key.expr if found.argument is None else operators.coerced(context, node, key.expr, found.argument)
    order = (SortKey(value, key.descending, key.nulls_first),)
    return replace(_call_of(name, found, [value]), order=order, direct=tuple(direct))


def _hypothetical_call(
    context: StatementContext, inner: ExpressionBinder, node: syntax.Call, name: str
) -> AggregateCall:
    """``rank(values) WITHIN GROUP (ORDER BY keys)`` and its kin."""
    if len(node.args) != len(node.order):
        raise context.error(
            node,
            f"function {name} needs as many arguments as there are ORDER BY expressions",
            sqlstate.UNDEFINED_FUNCTION,
        )
    args, direct = [], []
    keys = [sort_key(inner, item) for item in node.order]
    for part, key in zip(node.args, keys, strict=True):
        value = inner.bind(part)
        (value, sorted_by), _ = operators.unify(context, node, [value, key.expr], "WITHIN GROUP")
        args.append(sorted_by)
        direct.append(value)
    order = tuple((key.descending, key.nulls_first) for key in keys)
    values = "".join(f"{{{i + 1}}}, " for i in range(len(direct)))
    template = f"hypothetical_rank({name!r}, {{0}}, ({values}), {order!r})"
    found = AggregateFunction(RANKS[name], template, "keep", (("hypothetical_rank", hypothetical_rank),))
    return replace(_call_of(name, found, args), direct=tuple(direct))


def _user_defined_call(context: StatementContext, node: syntax.Call, own: Any, args: list[Expr]) -> AggregateCall:
    """A call of a `user_aggregates.UserAggregate`."""
    if len(args) != len(own.args):
        raise _missing(context, node, own.name, args)
    converted = [
        operators.implicit(context, node, a, t, f"argument of {own.name}") for a, t in zip(args, own.args, strict=True)
    ]
    name = f"own_{own.name}"
    return _call_of(own.name, AggregateFunction(own.result, f"{name}({{0}})", "keep", ((name, own.run),)), converted)
