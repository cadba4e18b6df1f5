"""Binds the expressions of the syntax tree to typed expressions.

`_METHODS` has one function for each node class. The typing rules are in `semantics.operators`, and the functions are in
`functions.registry`. The query binder binds subqueries, with the current scope as their parent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import field, replace
from typing import Any, Final

from exdbsql.engine.query.binder import literal_lists
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.functions import calls, datetimes
from exdbsql.engine.query.binder.routines import user_operators, variables
from exdbsql.engine.query.binder.scalars import (
    casts,
    conditional,
    distances,
    field_domains,
    operator_calls,
    quantifiers,
    records,
    rows,
    structures,
    texts,
    value_domains,
    whole_rows,
)
from exdbsql.engine.query.binder.system import role_functions, system_columns
from exdbsql.engine.query.binder.system.path_functions import under_search_path
from exdbsql.engine.query.binder.system.system_columns import table_oid
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES
from exdbsql.engine.query.functions.conversions import common_type, convert, retyped
from exdbsql.engine.query.functions.registry import REGISTRY, Types
from exdbsql.engine.query.functions.signatures import Function, resolve, takes
from exdbsql.engine.query.ir.expressions import (
    Const,
    Exists,
    Expr,
    InList,
    IsDistinct,
    IsNull,
    IsTruth,
    Logical,
    Not,
    ScalarSubquery,
    combined,
    null,
)
from exdbsql.engine.query.ir.plan import used_rels
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics import single_evaluation as once
from exdbsql.engine.query.semantics.context import COMPARE
from exdbsql.engine.query.semantics.partition_rows import as_common_rows
from exdbsql.schema import sqlstate
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import (
    BOOLEAN,
    BPCHAR,
    REAL,
    TEXT,
    SqlType,
)
from exdbsql.schema.versioning.overrides import overridable


@lazy_dataclass()
class NodeBinder(ExpressionBinder):
    """Passes each node to the function for its class."""

    _methods: Methods = field(init=False)

    def __post_init__(self) -> None:
        self._methods = binding_methods() if self.context.node_types is None else _RECORDING

    @recursive
    def bind(self, node: syntax.Expression) -> Expr:
        expr = self._methods[type(node)](self, node)
        if self.context.dictionary.types:
            self.context.bound[node] = expr
        return expr

    def common_domain(self, nodes: Sequence[syntax.Expression]) -> SqlType | None:
        return value_domains.common_domain(self, nodes)

    def with_checked_fields(self, value: Expr) -> Expr:
        return field_domains.checked(self.context.dictionary, value)

    # leaves

    def column(self, node: syntax.ColumnRef | syntax.Star) -> Expr:
        if self.context.variables is not None:
            return variables.column_or_variable(self.scope, node, lambda: self._column(node))
        return self._column(node)

    def _column(self, node: syntax.ColumnRef | syntax.Star) -> Expr:
        source = whole_rows.source_of(self, node)
        if source is not None:
            return records.whole_row(self, node, source)
        if isinstance(node, syntax.Star):
            return self.misplaced(node)
        if node.parts[-1] in system_columns.NAMES:
            return system_columns.resolve(self.scope, node)
        if node.parts[-1] == "tableoid":
            return table_oid(self.scope, node)
        if len(node.parts) > 1 and self.context.dictionary.routines:
            call = syntax.Call(node.start, node.parts[-1], [syntax.Star(node.start, node.parts[:-1], node.end)])
            return calls.or_function(self, node, lambda: self.scope.resolve(node), call)
        return self.scope.resolve(node)

    def literal(self, node: syntax.String | syntax.Number) -> Expr:
        return self.context.literal(node)

    def parameter(self, node: syntax.Parameter) -> Expr:
        if self.context.variables is not None:
            return variables.numbered(self.context, node)
        return self.context.parameter(node.number)

    def boolean(self, node: syntax.Boolean) -> Expr:
        return Const(BOOLEAN, False, node.value)

    def null(self, node: syntax.Null) -> Expr:
        return null()

    def value_keyword(self, node: syntax.ValueKeyword) -> Expr:
        if node.name in ("current_catalog", "current_schema"):
            return self.call(node, "current_database" if node.name == "current_catalog" else node.name, [])
        if node.name in datetimes.CLOCKS:
            return datetimes.clock(self, node)
        if node.name in ("user", "current_user", "current_role", "session_user"):
            return role_functions.SESSION_USER if node.name == "session_user" else role_functions.CURRENT_USER
        raise self.context.unsupported(node, node.name.upper())

    def misplaced(self, node: syntax.Expression) -> Expr:
        raise self.context.error(
            node, f"{_MISPLACED[type(node)]} is not allowed in this context", sqlstate.SYNTAX_ERROR
        )

    def bit_string(self, node: syntax.BitString) -> Expr:
        return operators.resolved(self.context, node, Const(None, False, node.text), SqlType("bit"))

    # predicates

    def logical(self, node: syntax.Logical) -> Expr:
        args = [operators.boolean(self.context, part, self.bind(part), node.op.upper()) for part in node.args]
        return Logical(BOOLEAN, any(a.nullable for a in args), node.op, tuple(args))

    def negated(self, node: syntax.Not) -> Expr:
        arg = operators.boolean(self.context, node.operand, self.bind(node.operand), "NOT")
        return Not(BOOLEAN, arg.nullable, arg)

    def is_null(self, node: syntax.IsNull) -> Expr:
        if rows.has_fields(self, node.operand):
            return rows.is_null(self, node)
        arg = self.typed(node.operand)
        is_record = arg.known_type.is_record
        return records.is_null(arg, node.negated) if is_record else IsNull(BOOLEAN, False, arg, node.negated)

    def is_truth(self, node: syntax.IsTruth) -> Expr:
        if node.value is None:  # Releases read UNKNOWN as NULL, and so accept an operand of any type.
            return IsNull(BOOLEAN, False, self.typed(node.operand, BOOLEAN), node.negated)
        arg = operators.boolean(self.context, node.operand, self.bind(node.operand), "IS")
        return IsTruth(BOOLEAN, False, arg, node.value, node.negated)

    def is_distinct(self, node: syntax.IsDistinct) -> Expr:
        sides = node.left, node.right
        if any(map(rows.is_row, sides)) and not any(isinstance(side, syntax.Null) for side in sides):
            return rows.distinct_from(self, node)
        left, right = self.bind(node.left), self.bind(node.right)
        if node.is_symbol and (found := distances.distance(self.context, node, left, right)):
            return found
        for value, other in ((left, node.right), (right, node.left)):  # A bare NULL needs no equality.
            if isinstance(other, syntax.Null) and value.type is not None and not value.type.has_order:
                return IsNull(BOOLEAN, False, value, not node.negated)
        left, right = operators.comparable(self.context, node, "=", left, right)
        return IsDistinct(BOOLEAN, False, left, right, node.negated)

    def between(self, node: syntax.Between) -> Expr:
        if (test := rows.between(self, node)) is not None:
            return test
        arg, low, high = self.bind(node.operand), self.bind(node.low), self.bind(node.high)
        if arg.type is None:
            _, target = operators.unify(self.context, node, [low, high], "BETWEEN")
            arg = operators.resolved(self.context, node, arg, target or TEXT, COMPARE)
        if once.must_be_repeated(arg, low, high):
            inside = self._between(node, arg, low, high)
        elif node.symmetric:
            inside = once.all_evaluated_once([arg, low, high], lambda operands: self._between(node, *operands))
        else:
            inside = once.evaluated_once(arg, lambda operand: self._between(node, operand, low, high))
        return Not(BOOLEAN, inside.nullable, inside) if node.negated else inside

    def _between(self, node: syntax.Between, arg: Expr, low: Expr, high: Expr) -> Expr:
        bounds = [(low, high), (high, low)] if node.symmetric else [(low, high)]
        parts: list[Expr] = []
        for lowest, highest in bounds:
            above = operators.comparison(self.context, node, ">=", arg, lowest)
            below = operators.comparison(self.context, node, "<=", arg, highest)
            parts.append(combined("and", (above, below)))
        return combined("or", parts)

    def in_(self, node: syntax.InList | syntax.InQuery) -> Expr:
        if isinstance(node, syntax.InList):
            found = self.in_list(node)
        else:
            found = quantifiers.in_query(self, node, node.operand, node.query)
        return Not(BOOLEAN, found.nullable, found) if node.negated else found

    def in_list(self, node: syntax.InList) -> Expr:
        if not node.items:
            for part in node.operand.fields if isinstance(node.operand, syntax.Row) else [node.operand]:
                self.bind(part)
            return Const(BOOLEAN, False, False)  # PostgreSQL has no empty list; SQLite's meaning is taken
        if rows.is_row(node.operand) and all(
            rows.has_fields(self, i) or isinstance(i, syntax.Subquery) for i in node.items
        ):
            return rows.in_list(self, node)
        listed = literal_lists.find(self.context, "items", node.items)
        arg = self.bind(node.operand)
        bound_items = [self.bind(item) for item in node.items]
        if arg.type is None:
            _, target = operators.unify(self.context, node, [arg, *bound_items], "IN")
            arg = operators.resolved(self.context, node, arg, target or TEXT, COMPARE)
        items = self.of_common_type(node, arg, bound_items)
        if arg.known_type.is_unsortable:
            return self._in_by_comparisons(node, arg, items)
        pairs = [
            operators.comparable(self.context, place, "=", arg, item)
            for place, item in zip(node.items, items, strict=True)
        ]
        compared, values = pairs[0][0], [value for _, value in pairs]
        if any(other is not compared and other != compared for other, _ in pairs):
            return self._in_by_comparisons(node, arg, items)
        if listed is None and once.must_be_repeated(arg):
            return self._in_with_volatile(compared, values)
        found = InList(BOOLEAN, arg.nullable or any(v.nullable for v in values), compared, tuple(values))
        return found if listed is None else literal_lists.in_items(self.context, listed, found)

    @overridable
    def of_common_type(self, node: syntax.InList, arg: Expr, items: list[Expr]) -> list[Expr]:
        """The items of an IN list. Two or more items without columns take the type that they share with `arg`."""
        fixed = {i for i, item in enumerate(items) if not used_rels(item)}
        if len(fixed) < 2:
            return items
        try:
            target = common_type([arg.type, *(items[i].type for i in fixed)]) or TEXT
        except TypeError:
            return items
        if target.is_text and arg.known_type.is_text:
            target = arg.known_type.unconstrained

        def converted(place: syntax.Expression, item: Expr) -> Expr:
            if item.type is None:
                return operators.resolved(self.context, place, item, target, COMPARE)
            if target.is_numeric and target != REAL and (not target.is_float or arg.known_type.is_float):
                return item  # the comparison gives the same result
            return retyped(item, target) if target == BPCHAR else convert(item, target)

        return [converted(node.items[i], item) if i in fixed else item for i, item in enumerate(items)]

    def _in_by_comparisons(self, node: syntax.InList, arg: Expr, items: list[Expr]) -> Expr:
        def any_of(operand: Expr) -> Expr:
            pairs = zip(node.items, items, strict=True)
            parts = [operators.comparison(self.context, place, "==", operand, item) for place, item in pairs]
            return Logical(BOOLEAN, any(p.nullable for p in parts), "or", tuple(parts))

        is_repeated = once.must_be_repeated(arg) and used_rels(tuple(items))
        return any_of(arg) if is_repeated else once.evaluated_once(arg, any_of)

    def _in_with_volatile(self, arg: Expr, items: list[Expr]) -> Expr:
        """Two or more items without columns of this query share a value of `arg`. Each other item gets its own."""
        own = self.scope.rels()
        fixed = tuple(item for item in items if used_rels(item).isdisjoint(own))
        groups = [fixed] if len(fixed) > 1 else []
        groups += [(item,) for item in items if len(fixed) < 2 or not used_rels(item).isdisjoint(own)]
        tests = tuple(InList(BOOLEAN, any(e.nullable for e in (arg, *group)), arg, group) for group in groups)
        return combined("or", tests)

    def subquery(self, node: syntax.Subquery) -> Expr:
        plan = self.query(node.query)
        return ScalarSubquery(self.one_column(plan, node).type, True, plan)

    def exists(self, node: syntax.Exists) -> Expr:
        query = node.query
        if isinstance(query, syntax.Select) and not query.targets:
            query = replace(query, targets=[syntax.Target(query.start, syntax.Null(query.start), None, 0, 0)])
        return Exists(BOOLEAN, False, self.query(query))

    # functions

    def overloads(self, node: syntax.Expression, name: str, types: Types = ()) -> Sequence[Function]:
        registered = REGISTRY.functions_for(name, types, self.context.names.extensions)
        found = [*self.context.functions.get(name, ()), *registered]
        if not found and any(
            one.version is None or one.name in self.context.names.extensions for one in listing("refused", name)
        ):
            raise self.context.unsupported(node, f"the function {name}")
        if not found:
            known = REGISTRY.functions, calls.FORMS, AGGREGATE_NAMES, self.context.functions
            message, state = f"function {name} does not exist", sqlstate.UNDEFINED_FUNCTION
            raise self.context.error(node, message, state, lambda: did_you_mean(name, {"exists"}.union(*known)))
        return found

    def call(self, node: syntax.Expression, name: str, args: list[Expr]) -> Expr:
        types = [a.type for a in args]
        overloads = self.overloads(node, name, types)
        found = resolve(overloads, types) or resolve(REGISTRY.all_functions(name, self.context.names.extensions), types)
        found = found or resolve(overloads, [a.type for a in as_common_rows(self.context.dictionary, args)])
        if found is None:
            raise operators.no_function(self.context, node, name, args, takes(name, overloads))
        made = under_search_path(self.context, operators.call_of(self.context, node, found, args), types)
        if found.function.rows is None:
            absent = any(isinstance(a, Const) and a.value is None for a in made.args)
            if found.function.types_too:  # It may build a row.
                return field_domains.checked(self.context.dictionary, made)
            return null(made.type) if made.strict and absent else made
        return self.set_value(node, made, found.columns)


_MISPLACED: Final[dict[type[syntax.Expression], str]] = {
    syntax.Default: "DEFAULT",
    syntax.Star: '"*"',
    syntax.GroupingSet: "a grouping set",
    syntax.NamedArgument: "a named argument",
    syntax.JsonMember: "key : value",
}
_B: Final = NodeBinder
Methods = dict[type[syntax.Expression], Callable[[Any, Any], Expr]]
_METHODS: Final[Methods] = {
    **dict.fromkeys(_MISPLACED, _B.misplaced),
    syntax.BitString: _B.bit_string,
    syntax.Star: _B.column,
    syntax.Row: records.constructor,
    syntax.ColumnRef: _B.column,
    syntax.String: _B.literal,
    syntax.Number: _B.literal,
    syntax.Parameter: _B.parameter,
    syntax.Boolean: _B.boolean,
    syntax.Null: _B.null,
    syntax.ValueKeyword: _B.value_keyword,
    syntax.Operator: operator_calls.infix,
    syntax.Prefix: operator_calls.prefix,
    syntax.Quantified: quantifiers.bind,
    syntax.Logical: _B.logical,
    syntax.Not: _B.negated,
    syntax.IsNull: _B.is_null,
    syntax.IsTruth: _B.is_truth,
    syntax.IsDistinct: user_operators.built_in_only(_B.is_distinct),
    syntax.TwoGroupings: distances.either_grouping,
    syntax.IsJson: structures.is_json,
    syntax.Like: user_operators.built_in_only(texts.like),
    syntax.Between: user_operators.built_in_only(_B.between),
    syntax.InList: user_operators.built_in_only(_B.in_),
    syntax.InQuery: user_operators.built_in_only(_B.in_),
    syntax.Subquery: _B.subquery,
    syntax.Exists: _B.exists,
    syntax.ArrayQuery: lambda binder, node: structures.array_of_query(binder, node.query),
    syntax.Array: structures.array,
    syntax.Case: user_operators.built_in_only(conditional.case),
    syntax.Cast: casts.cast,
    syntax.Collate: texts.collate,
    syntax.Subscript: structures.subscript,
    syntax.Field: calls.field,
    syntax.Call: calls.bind,
    syntax.JsonFormatted: calls.json_formatted,
}


def _recorded(binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    bound, types = binding_methods()[type(node)](binder, node), binder.context.node_types
    assert types is not None
    types[node] = bound.type
    return bound


_RECORDING: Final[Methods] = dict.fromkeys(_METHODS, _recorded)


@overridable
def binding_methods() -> Methods:
    """The function that binds each kind of node."""
    return _METHODS
