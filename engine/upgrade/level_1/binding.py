"""Binds expressions as level 1 did, and refuses the functions, types and relations that it lacks."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.expressions import Methods, binding_methods
from exdbsql.engine.query.binder.functions import calls, table_functions
from exdbsql.engine.query.binder.functions.windows import WindowCalls
from exdbsql.engine.query.binder.queries.group_by import GroupKeys
from exdbsql.engine.query.binder.queries.with_clause import CommonTables
from exdbsql.engine.query.binder.scalars import casts, rows, whole_rows
from exdbsql.engine.query.binder.system import catalog_functions, object_identifiers, system_columns, system_relations
from exdbsql.engine.query.functions import conversions, output_forms, relative_dates, signatures
from exdbsql.engine.query.functions.signatures import Function, Resolved, resolve
from exdbsql.engine.query.ir.expressions import Call, Column, Const, Expr, IsDistinct
from exdbsql.engine.query.ir.plan import Plan, SortKey, rewrite, used_rels
from exdbsql.engine.query.semantics import alternatives, column_names, operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.other_dialects import standard_call
from exdbsql.engine.query.semantics.padding_keys import REPLACE_ELEMENTS
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.engine.upgrade import allow_list
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.sql_types import BIGINT, BYTEA, INTERVAL, NUMERIC, TEXT, TIME, SqlType, array_of

Bind = Callable[[ExpressionBinder, Any], Expr]

_ROWS: Final = "a row as a value"
_TAKE_AN_OID: Final = (
    "pg_get_viewdef",
    *(f"pg_{of}_size" for of in ("relation", "table", "total_relation", "database")),
)
"""A string constant is a number for these functions, and not a name."""
WITHOUT_PARTITIONS: Final = {
    "pg_get_partkeydef": Function("pg_get_partkeydef", (BIGINT,), TEXT, "None", nullable=True),
    "pg_partition_ancestors": Function("pg_partition_ancestors", (BIGINT,), BIGINT, "[]", rows=(("relid", BIGINT),)),
}
_KEYWORD_COLUMNS: Final = {
    "current_timestamp": "now",
    "current_catalog": "current_database",
    **dict.fromkeys(("localtime", "localtimestamp"), column_names.NAMELESS),
}


def bound_operand(binder: ExpressionBinder, node: syntax.Node) -> Expr | None:
    """What a node of the statement was last bound to."""
    return _bound(binder.context).get(node)


def _bound(context: StatementContext) -> dict[syntax.Node, Expr]:
    found: dict[syntax.Node, Expr] = context.made.setdefault("bound nodes", {})
    return found


def _has_type(binder: ExpressionBinder, node: syntax.Node, wanted: SqlType) -> bool:
    bound = bound_operand(binder, node)
    return bound is not None and bound.type is not None and bound.type.name == wanted.name


@LEVEL_1.replaces(binding_methods)
@cache
def _binding_methods(current: Callable[[], Methods]) -> Methods:
    methods = current()
    methods = methods | {kind: partial(method, methods[kind]) for kind, method in _METHODS.items()}
    return {kind: partial(_checked, method) for kind, method in methods.items()}


def _checked(bind: Bind, binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    bound = _bound(binder.context)[node] = bind(binder, node)
    if bound.type is not None:
        kind = bound.type.element or bound.type
        if kind.is_record:
            if not (isinstance(node, syntax.Call) and binder.clause == "functions in FROM"):
                LEVEL_1.refuse(_ROWS)
        elif kind.name not in allow_list.TYPES and kind.definition is not None:
            LEVEL_1.refuse(f"the type {kind.name}")
    if binder.clause in ("LIMIT", "OFFSET") and used_rels(bound):
        LEVEL_1.refuse(f"a column in {binder.clause}")
    return bound


def _cast(bind: Bind, binder: ExpressionBinder, node: syntax.Cast) -> Any:
    """A cast of an array refuses long strings instead of truncating them."""

    def as_assignment(expr: Expr) -> Expr | None:
        if isinstance(expr, Call) and expr.name == "cast" and expr.template.startswith("resize_"):
            return conversions.apply_modifiers(expr.args[0], expr.known_type, explicit=False)
        return None

    return rewrite(bind(binder, node), as_assignment)


def _column(bind: Bind, binder: ExpressionBinder, node: syntax.ColumnRef) -> Expr:
    bound = bind(binder, node)
    if node.parts[-1] in system_columns.NAMES:
        try:
            return binder.scope.resolve(node)
        except Error:
            LEVEL_1.refuse(f"the column {node.parts[-1]}")
    return bound


def _is_distinct(bind: Bind, binder: ExpressionBinder, node: syntax.IsDistinct) -> Expr:
    bound = bind(binder, node)
    if isinstance(bound, IsDistinct) and bound.left.type is not None and bound.left.type.is_record:
        LEVEL_1.refuse(_ROWS)
    return bound


def _like(bind: Bind, binder: ExpressionBinder, node: syntax.Like | syntax.Operator) -> Expr:
    bound = bind(binder, node)
    if isinstance(node, syntax.Like):
        operands = [node.operand, node.pattern]
    else:
        operands = [node.left, node.right] if node.op in ("~~", "!~~") else []
    if any(_has_type(binder, operand, BYTEA) for operand in operands):
        LEVEL_1.refuse("LIKE of bytea")
    return bound


def _prefix(bind: Bind, binder: ExpressionBinder, node: syntax.Prefix) -> Expr:
    """Only a minus directly before a number belongs to it: -(2147483648) is a bigint, and -(-2147483648) overflows."""
    bound, operand = bind(binder, node), bound_operand(binder, node.operand)
    if node.op != "-" or not isinstance(bound, Const) or operand is None:
        return bound
    is_apart = isinstance(node.operand, syntax.Prefix) or "(" in binder.context.text[node.start : node.operand.start]
    return operators.negation(binder.context, node, operand) if is_apart and operand.known_type.is_numeric else bound


def _subscript(bind: Bind, binder: ExpressionBinder, node: syntax.Subscript) -> Expr:
    """A subscript of jsonb is the operator ``->``."""

    def as_operator(expr: Expr) -> Expr | None:
        if not (isinstance(expr, Call) and expr.name == "subscript" and expr.template.startswith("jsonb_path(")):
            return None
        return operators.find_operator(binder.context, node, "->", *rewrite(expr.args, as_operator))

    bound: Expr = rewrite(bind(binder, node), as_operator)
    return bound


def _call(bind: Bind, binder: ExpressionBinder, node: syntax.Call) -> Expr:
    context = binder.context
    is_own = node.name in context.functions or node.name in context.aggregates
    name = node.name if is_own else standard_call(node).name
    if not is_own and name not in allow_list.function_names():
        LEVEL_1.refuse(f"the function {name}()")
    if name in WITHOUT_PARTITIONS and not is_own:
        args = [binder.bind(arg) for arg in node.args]
        if (found := resolve([WITHOUT_PARTITIONS[name]], [arg.type for arg in args])) is not None:
            call = operators.call_of(context, node, found, args)
            return binder.set_value(node, call, found.columns) if found.function.rows else call
    is_constant = [isinstance(arg, (syntax.String, syntax.Null)) for arg in node.args]
    if name == "substring" and all(is_constant[1:]) and any(isinstance(arg, syntax.Null) for arg in node.args[1:]):
        return binder.call(node, name, [binder.bind(arg) for arg in node.args])
    if name == "overlaps" and is_constant == [True] * 4:
        node = _with_typed_first_argument(node, "timestamp")
    if name in _TAKE_AN_OID and is_constant[:1] == [True]:
        node = _with_typed_first_argument(node, "bigint")
    if name == "position" and node.schema is not None:
        node = replace(node, args=node.args[::-1])
    bound = bind(binder, node)
    if (feature := _unknown_call(binder, replace(node, name=name), bound)) is not None:
        LEVEL_1.refuse(feature)
    if isinstance(bound, Call) and name in ("num_nulls", "num_nonnulls") and bound.template.startswith("(int("):
        return replace(bound, template="(" + bound.template.removeprefix("(int"))
    if isinstance(bound, Call) and node.is_variadic and "_build_" in name:
        return replace(bound, template=bound.template.partition(" is None else ")[2].removesuffix(")"))
    return bound


def _with_typed_first_argument(node: syntax.Call, name: str) -> syntax.Call:
    cast = syntax.Cast(node.start, node.args[0], syntax.TypeName(node.start, name, (name,), (), False))
    return replace(node, args=[cast, *node.args[1:]])


def _unknown_call(binder: ExpressionBinder, node: syntax.Call, bound: Expr) -> str | None:
    sets = binder.sets
    arguments = [arg for call in (sets.calls if sets else ()) if isinstance(call, Call) for arg in call.args]
    if node.name == "string_agg" and bound.type == BYTEA:
        return "string_agg of bytea"
    if node.name == "overlaps" and any(
        isinstance(start, (syntax.String, syntax.Null)) and _has_type(binder, end, INTERVAL)
        for start, end in zip(node.args[::2], node.args[1::2], strict=True)
    ):
        return "OVERLAPS of a string and an interval"
    if node.name == "count" and len(node.args) == 1 and _counts_optional_row(binder, node):
        return "count() of a row without a NOT NULL column in an outer join"
    if node.over is None and calls.is_aggregate(binder.context, node):
        if binder.grouping is None or binder.grouping.rel not in used_rels(bound):
            return "an aggregate of an outer query"
        if node.is_within_group and not isinstance(bound, Column):
            return f"a direct argument of {node.name} that uses columns"
    if sets and any(isinstance(arg, Column) and arg.rel == sets.rel for arg in arguments):
        return "a nested set-returning function"
    return None


def _counts_optional_row(binder: ExpressionBinder, node: syntax.Call) -> bool:
    source = whole_rows.source_of(binder, node.args[0])
    if source is None or whole_rows.is_present(binder, node, source) is None:
        return False
    table = source.table
    return not (table and (table.primary_key or any(column.not_null for column in table.columns)))


def _array(bind: Bind, binder: ExpressionBinder, node: syntax.Expression) -> Expr:
    """An array constructor dropped the modifiers of its elements."""
    array = bind(binder, node)
    return replace(array, type=array.known_type.unconstrained)


_METHODS: Final[dict[type[syntax.Expression], Callable[[Bind, ExpressionBinder, Any], Expr]]] = {
    syntax.Array: _array,
    syntax.ArrayQuery: _array,
    syntax.Call: _call,
    syntax.Cast: _cast,
    syntax.ColumnRef: _column,
    syntax.IsDistinct: _is_distinct,
    syntax.Like: _like,
    syntax.Operator: _like,
    syntax.Prefix: _prefix,
    syntax.Subscript: _subscript,
}


@LEVEL_1.replaces(operators.call_of)
def _call_of(current: AnyFunction, context: StatementContext, node: syntax.Node, found: Resolved, args: Any) -> Any:
    function = found.function
    if function.name not in context.functions and allow_list.signature(function) not in allow_list.signatures():
        LEVEL_1.refuse(f"the function {allow_list.signature(function)}")
    if function.name not in REPLACE_ELEMENTS or not conversions.is_padded(found.result):
        return current(context, node, found, args)
    mixes_padding, call = context.mixes_padding, current(context, node, found, args)
    context.mixes_padding = mixes_padding
    return replace(call, args=tuple(map(conversions.without_padding, call.args)))


@LEVEL_1.replaces(signatures.preferred_overload)
def _first_overload(_: AnyFunction, tied: list[Resolved]) -> Resolved:
    return tied[0]


@LEVEL_1.replaces(relative_dates.relative_date)
def _relative_date(current: AnyFunction, expr: Expr, target: SqlType) -> Any:
    found = current(expr, target)
    if found is not None and not found.args[1].value.isalpha():
        LEVEL_1.refuse("a relative date with a time of day")
    return found


@LEVEL_1.replaces(casts.array_for)
def _array_of_common_type(_: AnyFunction, binder: ExpressionBinder, node: syntax.Array, target: SqlType) -> Expr:
    elements = [
        casts.array_for(binder, e, target) if isinstance(e, syntax.Array) and e.elements else binder.bind(e)
        for e in node.elements
    ]
    if any(map(relative_dates.is_relative_constant, elements)) and relative_dates.has_dates(target):
        LEVEL_1.refuse("a relative date in an array")
    return alternatives.array_of_elements(binder.context, node, elements)


@LEVEL_1.replaces(catalog_functions.alias_cast)
def _alias_cast(current: AnyFunction, binder: ExpressionBinder, node: syntax.Cast) -> Any:
    """Level 1 takes "char", jsonpath, regproc and regprocedure for text."""
    name = catalog_functions.system_type_name(node.type)
    is_text = name == "jsonpath" or name.partition("[")[0] in ('"char"', "regproc", "regprocedure")
    if not is_text:
        return current(binder, node)
    target = array_of(TEXT) if node.type.is_array else TEXT
    if isinstance(node.operand, syntax.Array) and not node.operand.elements:
        return None
    return operators.cast(binder.context, node, binder.bind(node.operand), target)


@LEVEL_1.replaces(object_identifiers.conversion_volatility)
def _immutable_names(_: AnyFunction, operand: Expr) -> str:
    return "immutable"


@LEVEL_1.replaces(output_forms.for_output)
def _with_numeric_oids(current: AnyFunction, operand: Expr) -> Any:
    return current(operand, False)


@LEVEL_1.replaces(rows.between)
def _between_as_records(*_: Any) -> None:
    """Leave a row to the BETWEEN of other values."""


@LEVEL_1.replaces(rows.compared_as_records)
def _compared_by_fields(_: AnyFunction, binder: ExpressionBinder, node: syntax.Operator, op: str, sides: Any) -> Expr:
    if not all(isinstance(side, list) for side in sides):
        LEVEL_1.refuse(_ROWS)
    rows.check_widths(binder, node, *sides)
    return rows.compared(binder, node, op, *sides)


@LEVEL_1.replaces(column_names.column_name)
def _column_name(current: AnyFunction, node: syntax.Expression, bound: Expr) -> str:
    name: str = current(node, bound)
    is_keyword = name in _KEYWORD_COLUMNS and any(one.name == name for one in find_all(node, syntax.ValueKeyword))
    return _KEYWORD_COLUMNS[name] if is_keyword else name


@LEVEL_1.replaces(table_functions.alias_names_column)
def _alias_always_names_column(*_: Any) -> bool:
    return True


@LEVEL_1.replaces(system_relations.system_relation)
def _system_relation(current: AnyFunction, scope: Scope, node: syntax.TableRef, alias: str, rel: int) -> Any:
    plan: Plan | None = current(scope, node, alias, rel)
    name, dictionary = scope.context.relation_name(node), scope.context.dictionary
    if plan is not None and name not in dictionary.tables and name not in dictionary.sequences:
        LEVEL_1.refuse("a view of the system catalogs")
    return plan


@LEVEL_1.replaces(CommonTables.in_order)
def _in_written_order(current: AnyFunction, tables: CommonTables, node: syntax.With) -> Any:
    return current(tables, replace(node, is_recursive=False))


@LEVEL_1.replaces(GroupKeys.checked_key)
def _checked_key(current: AnyFunction, keys: GroupKeys, item: syntax.Expression, expr: Expr) -> Any:
    if keys.sets.used_in([expr]):
        LEVEL_1.refuse("a set-returning function in GROUP BY")
    try:
        return current(keys, item, expr)
    except Error as error:
        if keys.context.only_checks and error.sqlstate in (sqlstate.GROUPING_ERROR, sqlstate.WINDOWING_ERROR):
            return expr  # Level 1 accepts such a view, although no query can read it.
        raise


@LEVEL_1.replaces(alternatives.unify_alternatives)
def _unify_alternatives(
    _: AnyFunction, context: StatementContext, node: syntax.Node, exprs: Sequence[Expr], what: str, first: int = 0
) -> Any:
    """Different string types become text, and so do different lengths of char(n)."""
    return operators.unify(context, node, exprs, what)


@LEVEL_1.replaces(WindowCalls.frame_offset)
def _frame_offset(
    current: AnyFunction, windows: WindowCalls, node: syntax.Node, mode: str, offset: Expr, order: Sequence[SortKey]
) -> Any:
    """A numeric sort key may have a float offset."""
    if mode == "range" and order[0].expr.known_type.name == TIME.name:
        LEVEL_1.refuse("RANGE with an offset for the type time")
    is_float = mode == "range" and offset.type is not None and offset.type.is_float and not used_rels(offset)
    if is_float and (kind := order[0].expr.known_type).name == NUMERIC.name:
        return operators.unify(windows.context, node, [offset, Const(kind, True, None)], "RANGE")[0][0]
    return current(windows, node, mode, offset, order)
