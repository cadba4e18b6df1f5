"""Applies collations to a bound statement, before it is optimized.

Operations that depend on order get sort keys as their operands. The optimizer and the indexes therefore know only code
point order. :mod:`.nondeterministic` does the same for equality. Under the collations of C and ICU, the functions of
case and patterns get other forms.
"""

from collections.abc import Iterable, Mapping
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.functions.aggregates import RANKS, find_aggregate
from exdbsql.engine.query.functions.c_locale import depends_on_locale, under_c_locale, under_icu
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, Quantified
from exdbsql.engine.query.ir.statements import (
    Change,
    Insert,
    Returning,
    as_tuple,
    map_children,
)
from exdbsql.engine.query.library import icu
from exdbsql.engine.query.semantics.collation_derivation import (
    COLLATE,
    Collations,
    domain_collation,
    is_name,
    row_members,
    uses_collations,
    with_implicit_collation,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.nondeterministic import EqualityKeys, KeyFunction, key_call, keyed_plan
from exdbsql.engine.query.semantics.padding_keys import has_mixed_padding, unpadded_key, with_padding_keys
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import PADDING_RULE, IndexColumn, Table
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.collations import is_nondeterministic
from exdbsql.schema.types.sql_types import TEXT
from exdbsql.schema.versioning.overrides import has_current_rules

_INEQUALITIES: Final = ("<", "<=", ">", ">=")
_ILIKE: Final = ("ILIKE", "ilike ANY", "ilike ALL")


def collate_statement[T](
    context: StatementContext,
    body: T,
    ctes: tuple[tuple[int, p.Plan | Change], ...] = (),
    rows: Mapping[int, Table] | None = None,
) -> T:
    """Apply collations and padding keys to a plan or a change.

    `ctes` are the CTEs that it does not contain, and `rows` the tables of the relations that it does not scan.
    """
    nodes, collations = _analyzed(context.dictionary, body, ctes, rows, has_c_locale=context.has_c_locale)
    context.result_collations = {}
    if collations is not None:
        collations.passes_icu, collations.has_c_locale = not context.computes_stored_values, context.has_c_locale
        if isinstance(body, (p.Plan, Change)):
            context.result_collations = collations.of_result(_result(body))
        body = _Rewriter(collations, context).apply(body)
    if has_mixed_padding(nodes):
        body = with_padding_keys(context, body, nodes)
    return body


def result_collations(dictionary: Dictionary, query: p.Plan) -> dict[int, str]:
    """The collations of the columns of a query to which they have not yet been applied."""
    collations = _analyzed(dictionary, query, (), None)[1] if uses_collations(dictionary) else None
    return {} if collations is None else collations.of_result(query)


def _analyzed(
    dictionary: Dictionary,
    body: Any,
    ctes: tuple[tuple[int, p.Plan | Change], ...],
    rows: Mapping[int, Table] | None,
    *,
    has_c_locale: bool = False,
) -> tuple[list[Any], Collations | None]:
    """The nodes of a statement, and its collations if it has any."""
    parts = body, *(part for _, part in ctes)
    nodes = [node for part in parts for node in p.walk(as_tuple(part))]
    tables = {node.rel: dictionary.table(node.table) for node in nodes if isinstance(node, p.Scan)}
    tables.update(rows or {})
    for part in parts:
        if isinstance(part, Change):
            tables[part.row.row_rel] = part.row.table
        if isinstance(part, Insert) and part.conflict is not None:
            tables[part.conflict.old_rel] = tables[part.conflict.excluded_rel] = part.row.table
    if _has_collations(nodes, tables.values(), has_c_locale=has_c_locale):
        return nodes, Collations(dictionary, nodes, tables, {number: _result(part) for number, part in ctes})
    return nodes, None


def collate_definition(
    context: StatementContext, expr: Expr, table: Table | None, rel: int, *, is_key: bool = False
) -> Expr:
    """Apply collations to an expression over a row, or to the key of an index.

    The expression must not need an ICU order, because ICU's version can differ between nodes.
    """
    nodes = list(p.walk(expr))
    if not _has_collations(nodes, [table] if table else (), has_c_locale=context.has_c_locale):
        return expr
    collations = Collations(context.dictionary, nodes, {rel: table} if table else {}, {})
    collations.passes_icu, collations.has_c_locale = False, context.has_c_locale
    result: Expr = _Rewriter(collations, None).apply(expr)
    return key_call(icu.collation_key, result, collations.key_rule(expr) if is_key else None)


def column_key(table: Table, part: IndexColumn, rel: int) -> Expr:
    """The key of an index for a column with a `key_rule`."""
    column = Column(table.column(part.name).type, True, rel, table.column_index(part.name), part.name)
    return unpadded_key(column) if part.key_rule == PADDING_RULE else key_call(icu.collation_key, column, part.key_rule)


def _has_collations(nodes: list[Any], tables: Iterable[Table], *, has_c_locale: bool) -> bool:
    if any(one.collation for table in tables for one in table.columns) or any(map(_is_clause, nodes)):
        return True
    reads_locale = any(type(node) is Call and depends_on_locale(node) for node in nodes)
    return reads_locale and (has_c_locale or any(map(is_name, nodes)))


def _is_clause(node: Any) -> bool:
    """Whether a node is a COLLATE clause, or has a collation from a row type or a domain."""
    if type(node) is not Call:
        return type(node) is p.FunctionScan and any(one.collation for call in node.calls for one in row_members(call))
    members = getattr(node.args[0].type, "members", ()) if node.name == "field" else ()
    return node.name == COLLATE or bool(domain_collation(node)) or any(one.collation for one in members)


def _result(part: p.Plan | Change) -> p.Plan:
    if isinstance(part, p.Plan):
        return part
    returning = part.returning or Returning((), ())
    return p.Values((returning.exprs,), returning.columns)


def _with_inputs_in(collation: str, context: StatementContext, function: Expr) -> Expr:
    """Apply the collation of an aggregate's arguments to one of its functions."""
    marked = p.rewrite(function, lambda one: with_implicit_collation(one, collation) if type(one) is Column else None)
    return collate_statement(copy(context), marked)


def _sort_key(collation: str, value: Any) -> Any:
    return icu.collation_key(value, collation)


class _Rewriter:
    """Derives collations from the original nodes (`old`), and changes the rewritten ones (`new`)."""

    def __init__(self, collations: Collations, context: StatementContext | None) -> None:
        self._collations = collations
        self._name = collations.order_rule
        self._context = context
        self._equality = EqualityKeys(collations, context) if collations.has_key_rules else None

    @recursive
    def apply(self, old: Any) -> Any:
        new = map_children(old, self.apply)
        new = self._ordered(old, new)
        return new if self._equality is None else self._equality.apply(old, new)

    def _ordered(self, old: Any, new: Any) -> Any:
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
                    return replace(
                        new,
                        arg=self._key(new.arg, name),
                        plan=keyed_plan(self._context, new.plan, [(0, name)], icu.collation_key),
                    )
            case p.SortKey():
                return replace(new, expr=self._key(new.expr, self._name(old.expr)))
            case p.AggregateCall():
                return self._aggregate(old, new)
            case p.Sort():
                return self._sort(old, new)
        return new

    def _key(self, arg: Expr, name: str | None, function: KeyFunction = icu.collation_key) -> Expr:
        if name is not None:
            if self._context is None:
                message = f'comparing with collation "{name}" in a table or index definition is not supported'
                raise NotSupportedError(message, hint='Add COLLATE "C" to the comparison.')
            icu.collator(name)
        return key_call(function, arg, name)

    def _pairs(self, old: tuple[Expr, ...], new: tuple[Expr, ...]) -> tuple[Expr, ...]:
        """Return the keys of operands that are compared in consecutive pairs."""
        names = list(map(self._name, old[::2], old[1::2]))
        return tuple(self._key(arg, names[i // 2]) for i, arg in enumerate(new))

    def _function(self, old: Call, new: Call) -> Expr:
        if old.name == COLLATE:
            return new.args[0]
        if new.routine is not None:
            is_indexed = self._context is not None and self._context.is_indexed(new.routine.routine)
            passed = self._collations.portable if is_indexed else self._collations.passed_on
            return replace(new, routine=new.routine._replace(collation=passed(*old.args)))
        if depends_on_locale(old) and self._collations.is_c_locale(*old.args):
            return under_c_locale(new)
        if old.name == "record":
            keys = [(i, partial(_sort_key, name)) for i, arg in enumerate(old.args) if (name := self._name(arg))]
            names = tuple(map(self._collations.passed_on, old.args))
            shapes = (
                (label, replace(shape, sort_keys=tuple(keys), collations=shape.collations or names))
                for label, shape in new.names
            )
            return replace(new, names=tuple(shapes))
        if old.name.partition(" ")[0] in _INEQUALITIES:
            return replace(new, args=self._pairs(old.args, new.args))
        if old.name in icu.MISSING_CASE_RULES and has_current_rules():
            icu.require_case_rules(old.name, self._name(*old.args))
        if old.name not in ("greatest", "least", "lower", "upper", *_ILIKE):
            is_icu = depends_on_locale(old) and self._collations.has_icu_provider(*old.args)
            return under_icu(new, self._name(*old.args) or "") if is_icu else new
        if not (name := self._name(*old.args)):
            return new
        if old.name in _ILIKE:
            return replace(
                new, args=(*(key_call(icu.collation_lower, arg, name) for arg in new.args[:2]), *new.args[2:])
            )
        if old.name in ("lower", "upper"):
            return key_call(icu.collation_lower if old.name == "lower" else icu.collation_upper, new.args[0], name)
        return key_call(
            icu.collation_value,
            replace(new, args=tuple(self._key(arg, name, icu.reversible_key) for arg in new.args)),
            name,
        )

    def _aggregate(self, old: p.AggregateCall, new: p.AggregateCall) -> p.AggregateCall:
        if (machine := new.machine) and self._context and (name := self._collations.passed_on(*old.args)):
            step, final = (_with_inputs_in(name, self._context, one) for one in (machine.step, machine.final))
            new = replace(new, machine=replace(machine, step=step, final=final))
        if old.name in ("min", "max"):
            return replace(new, args=(self._key(new.args[0], self._name(*old.args), icu.reversible_key),))
        if old.name in RANKS:
            names = list(map(self._name, old.args, old.direct))
            args, direct = (tuple(map(self._key, values, names)) for values in (new.args, new.direct))
            return replace(new, args=args, direct=direct)
        if old.distinct and old.name != "count" and (name := self._name(old.args[0])):
            if old.machine is not None and is_nondeterministic(name):
                raise NotSupportedError("nondeterministic collations are not supported for DISTINCT in this aggregate")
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
            return key_call(icu.collation_value, column, self._name(*call.args))
        return column

    def _sort(self, old: p.Sort, new: p.Sort) -> p.Plan:
        keys = [
            (key.index, None if key.ignores_collation else self._name(self._collations.output(old.child, key.index)))
            for key in old.keys
        ]
        if not any(name for _, name in keys):
            return new
        width = len(p.output_columns(new.child))
        child = keyed_plan(self._context, new.child, [*((i, None) for i in range(width)), *keys], icu.collation_key)
        return p.Cut(p.Sort(child, tuple(replace(key, index=i) for i, key in enumerate(old.keys, width))), width)
