"""Applies ICU collations to a bound statement, before it is optimized.

Operations that depend on order get sort keys as their operands. The optimizer and the indexes therefore know only code
point order. Equality is the same in all collations.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

from exdbsql.engine.query.functions.aggregates import find_aggregate
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, Quantified
from exdbsql.engine.query.ir.statements import (
    STATEMENT_FIELDS,
    Change,
    Insert,
    Returning,
    as_tuple,
)
from exdbsql.engine.query.library import icu
from exdbsql.engine.query.semantics.collation_derivation import COLLATE, Collations, has_icu_column, is_collatable
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.padding_keys import has_mixed_padding, with_padding_keys
from exdbsql.schema.base.recursion import recursive
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.table import Table
from exdbsql.schema.types.sql_types import TEXT

T = TypeVar("T")

_INEQUALITIES: Final = ("<", "<=", ">", ">=")
_HYPOTHETICAL_SETS: Final = ("rank", "dense_rank", "percent_rank", "cume_dist")


def collate_statement(context: StatementContext, body: T, ctes: tuple[tuple[int, p.Plan | Change], ...] = ()) -> T:
    """Apply collations and padding keys to a plan or a change. `ctes` are the CTEs that it does not contain."""
    parts = body, *(part for _, part in ctes)
    nodes = [node for part in parts for node in p.walk(as_tuple(part))]
    tables = {node.rel: context.dictionary.table(node.table) for node in nodes if isinstance(node, p.Scan)}
    for part in parts:
        if isinstance(part, Change):
            tables[part.row.row_rel] = part.row.table
        if isinstance(part, Insert) and part.conflict is not None:
            tables[part.conflict.old_rel] = tables[part.conflict.excluded_rel] = part.row.table
    if any(map(has_icu_column, tables.values())) or any(map(_is_clause, nodes)):
        plans = {number: part if isinstance(part, p.Plan) else _returned(part) for number, part in ctes}
        body = _Rewriter(Collations(nodes, tables, plans), context).apply(body)
    if has_mixed_padding(nodes):
        body = with_padding_keys(context, body, nodes)
    return body


def collate_definition(expr: Expr, table: Table | None, rel: int) -> Expr:
    """Apply collations to an expression over a row. It must not need ICU, whose version can differ between nodes."""
    nodes = list(p.walk(expr))
    if not (table and has_icu_column(table)) and not any(map(_is_clause, nodes)):
        return expr
    result: Expr = _Rewriter(Collations(nodes, {rel: table} if table else {}, {}), None).apply(expr)
    return result


def _is_clause(node: Any) -> bool:
    return type(node) is Call and node.name == COLLATE


def _returned(change: Change) -> p.Plan:
    returning = change.returning or Returning((), ())
    return p.Values((returning.exprs,), returning.columns)


def _call(function: Callable[[Any, str], Any], arg: Expr, collation: str | None) -> Expr:
    if collation is None or not is_collatable(arg):
        return arg
    name, args = function.__name__, (arg, Const(TEXT, False, collation))
    return Call(arg.type, arg.nullable, name, f"{name}({{0}}, {{1}})", args, names=((name, function),))


def _sort_key(collation: str, value: Any) -> Any:
    return icu.collation_key(value, collation)


class _Rewriter:
    """Derives collations from the original nodes (`old`), and changes the rewritten ones (`new`)."""

    def __init__(self, collations: Collations, context: StatementContext | None) -> None:
        self._collations = collations
        self._name = collations.icu_name
        self._context = context

    @recursive
    def apply(self, old: Any) -> Any:
        if type(old) is tuple:
            return tuple([self.apply(item) for item in old])
        names = p.CHILD_FIELDS.get(type(old)) or STATEMENT_FIELDS.get(type(old))
        new = replace(old, **{name: self.apply(getattr(old, name)) for name in names}) if names else old
        match old:
            case Call():
                return self._function(old, new)
            case Column():
                return self._extreme(old)
            case Compare() if old.op in _INEQUALITIES:
                name = self._name(old.left, old.right)
                return replace(new, left=self._key(new.left, name), right=self._key(new.right, name))
            case Quantified() if old.op in _INEQUALITIES:
                if name := self._name(old.arg, self._collations.output(old.plan, 0)):
                    return replace(new, arg=self._key(new.arg, name), plan=self._project(new.plan, [(0, name)]))
            case p.SortKey():
                return replace(new, expr=self._key(new.expr, self._name(old.expr)))
            case p.AggregateCall():
                return self._aggregate(old, new)
            case p.Sort():
                return self._sort(old, new)
        return new

    def _key(self, arg: Expr, name: str | None) -> Expr:
        if name is not None:
            if self._context is None:
                message = f'comparing with collation "{name}" in a table or index definition is not supported'
                raise NotSupportedError(message, hint='Add COLLATE "C" to the comparison.')
            icu.collator(name)
        return _call(icu.collation_key, arg, name)

    def _pairs(self, old: tuple[Expr, ...], new: tuple[Expr, ...]) -> tuple[Expr, ...]:
        """Return the keys of operands that are compared in consecutive pairs."""
        names = list(map(self._name, old[::2], old[1::2]))
        return tuple(self._key(arg, names[i // 2]) for i, arg in enumerate(new))

    def _function(self, old: Call, new: Call) -> Expr:
        if old.name == COLLATE:
            return new.args[0]
        if old.name == "record":
            keys = [(i, partial(_sort_key, name)) for i, arg in enumerate(old.args) if (name := self._name(arg))]
            return replace(
                new, names=tuple((label, replace(shape, sort_keys=tuple(keys))) for label, shape in new.names)
            )
        if old.name.partition(" ")[0] in _INEQUALITIES:
            return replace(new, args=self._pairs(old.args, new.args))
        if old.name not in ("greatest", "least", "lower", "upper", "ILIKE") or not (name := self._name(*old.args)):
            return new
        if old.name == "ILIKE":
            return replace(new, args=(*(_call(icu.collation_lower, arg, name) for arg in new.args[:2]), *new.args[2:]))
        if old.name in ("lower", "upper"):
            return _call(icu.collation_lower if old.name == "lower" else icu.collation_upper, new.args[0], name)
        return _call(icu.collation_value, replace(new, args=tuple(self._key(arg, name) for arg in new.args)), name)

    def _aggregate(self, old: p.AggregateCall, new: p.AggregateCall) -> p.AggregateCall:
        if old.name in ("min", "max"):
            return replace(new, args=(self._key(new.args[0], self._name(*old.args)),))
        if old.name in _HYPOTHETICAL_SETS:
            names = list(map(self._name, old.args, old.direct))
            args, direct = (tuple(map(self._key, values, names)) for values in (new.args, new.direct))
            return replace(new, args=args, direct=direct)
        if old.distinct and old.name != "count" and (name := self._name(old.args[0])):
            # DISTINCT sorts the values themselves, by code point, so they are sorted again.
            builtin = find_aggregate(old.name, old.args[0].type)
            template = old.template or (builtin.template if builtin else "")
            descending = any(key.descending for key in old.order[:1])
            template = template.replace("{0}", f"collation_sorted({{0}}, {{1}}, {descending})")
            used = *old.names, ("collation_sorted", icu.collation_sorted)
            return replace(new, template=template, direct=(Const(TEXT, False, name),), names=used)
        return new

    def _extreme(self, column: Column) -> Expr:
        """Convert the result of min or max, which is a sort key, back to its value."""
        call: Any = None
        match node := self._collations.relations.get(column.rel):
            case p.Aggregate() | p.GroupingSets():
                call = (*node.keys, *node.calls, None)[column.index]
            case p.Window():
                call = node.calls[column.index].aggregate
        if isinstance(call, p.AggregateCall) and call.name in ("min", "max"):
            return _call(icu.collation_value, column, self._name(*call.args))
        return column

    def _sort(self, old: p.Sort, new: p.Sort) -> p.Plan:
        keys = [(key.index, self._name(self._collations.output(old.child, key.index))) for key in old.keys]
        if not any(name for _, name in keys):
            return new
        width = len(p.output_columns(new.child))
        child = self._project(new.child, [*((i, None) for i in range(width)), *keys])
        return p.Cut(p.Sort(child, tuple(replace(key, index=i) for i, key in enumerate(old.keys, width))), width)

    def _project(self, plan: p.Plan, wanted: list[tuple[int, str | None]]) -> p.Plan:
        """Select columns by position, as sort keys where a collation is given."""
        assert self._context is not None
        rel, columns = self._context.new_rel(), p.output_columns(plan)
        values = [Column(column.type, column.nullable, rel, i, column.name) for i, column in enumerate(columns)]
        exprs = tuple(self._key(values[i], name) for i, name in wanted)
        source = p.Derived(rel, plan, "collated", len(columns))
        return p.Project(source, exprs, tuple(columns[i] for i, _ in wanted), len(wanted))
