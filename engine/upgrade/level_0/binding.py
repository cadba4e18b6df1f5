"""Binds expressions as level 0 did, and refuses the functions that it lacks."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.expressions import Methods, NodeBinder, binding_methods
from exdbsql.engine.query.binder.scalars import conditional, texts
from exdbsql.engine.query.functions import conversions, output_forms, relative_dates
from exdbsql.engine.query.functions.catalog_functions import without_session
from exdbsql.engine.query.functions.signatures import Resolved
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.datetime_values import at_zone, in_zone, make_timestamp
from exdbsql.engine.query.runtime.datetimes import date_trunc
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.upgrade.level_0 import datetime_reading
from exdbsql.engine.upgrade.level_1.binding import Bind, bound_operand
from exdbsql.engine.upgrade.level_1.dates import check_time_of_day, truncated
from exdbsql.engine.upgrade.replacements import LEVEL_0, AnyFunction
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BPCHAR, NUMERIC, TEXT, SqlType, array_of

_ADDED: Final = """
_pg_expandarray acldefault broadcast exdb_members exdb_segment exdb_segment_changes exdb_segment_rows
exdb_segment_samples exdb_status family getdatabaseencoding has_any_column_privilege has_column_privilege hashtext
hashtextextended host hostmask inet_merge inet_same_family like_escape masklen netmask network pg_advisory_lock
pg_advisory_lock_shared pg_advisory_unlock pg_advisory_unlock_all pg_advisory_unlock_shared pg_advisory_xact_lock
pg_advisory_xact_lock_shared pg_blocking_pids pg_cancel_backend pg_char_to_encoding pg_conversion_is_visible pg_cursor
pg_database_size pg_export_snapshot pg_get_function_sqlbody pg_get_functiondef pg_get_keywords pg_get_partkeydef
pg_get_ruledef pg_is_other_temp_schema pg_isolation_test_session_is_blocked pg_listening_channels pg_lock_status
pg_my_temp_schema pg_notify pg_operator_is_visible pg_opfamily_is_visible pg_options_to_table pg_postmaster_start_time
pg_prepared_statement pg_relation_size pg_show_all_settings pg_size_pretty pg_sleep pg_sleep_for pg_sleep_until
pg_stat_clear_snapshot pg_stat_get_activity pg_stat_get_databases pg_stat_get_tables pg_stat_statements
pg_stat_statements_info pg_stat_statements_reset pg_statistics_obj_is_visible pg_table_size pg_tablespace_location
pg_terminate_backend pg_timezone_names pg_total_relation_size pg_try_advisory_lock pg_try_advisory_lock_shared
pg_try_advisory_xact_lock pg_try_advisory_xact_lock_shared pg_ts_config_is_visible set_config set_masklen
similar_to_escape to_regnamespace to_regrole
"""
ADDED_FUNCTIONS: Final = frozenset(_ADDED.split())
"""The functions of level 1 that level 0 lacks."""


def _make_timestamptz(*parts: Any) -> Any:
    check_time_of_day(*parts[3:6])
    return at_zone(parts[6], make_timestamp(*parts[:6]))


_BY_NAME_AND_ARITY: Final[dict[tuple[str, int], AnyFunction]] = {
    ("lower", 1): str.lower,
    ("upper", 1): str.upper,
    ("initcap", 1): lambda text: re.sub(r"[^\W_]+", lambda word: word[0][0].upper() + word[0][1:].lower(), text),
    ("to_date", 2): datetime_reading.to_date,
    ("to_timestamp", 2): datetime_reading.to_timestamp,
    ("make_timestamptz", 7): _make_timestamptz,
    ("date_trunc", 3): lambda unit, value, zone: at_zone(zone, truncated(date_trunc, unit, in_zone(zone, value))),
}


@LEVEL_0.replaces(operators.call_of)
def _call_of(current: AnyFunction, context: StatementContext, node: syntax.Node, found: Resolved, args: Any) -> Any:
    function = found.function
    if function.name in ADDED_FUNCTIONS:
        LEVEL_0.refuse(f"the function {function.name}()")
    if function.name == "current_setting":
        function = replace(function, template=without_session(function.template))
    elif function.name == "octet_length" and found.args[0] is not None:
        args = [operators.coerced(context, node, args[0], found.args[0])]
    elif (old := _BY_NAME_AND_ARITY.get((function.name, len(function.args)))) is not None:
        slots = ", ".join(f"{{{i}}}" for i in range(len(function.args)))
        function = replace(function, template=f"old_function({slots})", names=(("old_function", old),))
    return current(context, node, replace(found, function=function), args)


@LEVEL_0.replaces(binding_methods)
@cache
def _binding_methods(current: Callable[[], Methods]) -> Methods:
    methods = current()
    return methods | {kind: partial(method, methods[kind]) for kind, method in _METHODS.items()}


def _column(bind: Bind, binder: ExpressionBinder, node: syntax.ColumnRef) -> Expr:
    return binder.scope.resolve(node) if node.parts[-1] == "tableoid" else bind(binder, node)


def _call(bind: Bind, binder: ExpressionBinder, node: syntax.Call) -> Expr:
    if node.name == "date":
        LEVEL_0.refuse("the function date()")
    bound = bind(binder, node)
    if isinstance(bound, Call) and node.name in ("concat", "concat_ws") and not node.is_variadic:
        return replace(bound, args=tuple(operators.coerced(binder.context, node, arg, TEXT) for arg in bound.args))
    return bound


def _operator(bind: Bind, binder: ExpressionBinder, node: syntax.Operator) -> Expr:
    """Arithmetic on reals keeps the precision of a double."""
    bound = bind(binder, node)
    if isinstance(bound, Call) and bound.name == node.op and bound.template.startswith("coerce_real("):
        return replace(bound, template=bound.template.removeprefix("coerce_real"), names=(), checked=node.op != "/")
    return bound


def _quantified(bind: Bind, binder: ExpressionBinder, node: syntax.Quantified) -> Expr:
    """A negated pattern match exchanges ANY and ALL. The elements of an array of char(n) keep their spaces."""
    if node.op in texts.MATCH_OPERATORS:
        return bind(binder, replace(node, is_all=node.is_all != node.op.startswith("!")))
    bound, left, items = bind(binder, node), bound_operand(binder, node.left), bound_operand(binder, node.right)
    if not isinstance(bound, Call) or left is None or items is None:
        return bound
    if items.type is None:
        items = operators.resolved(
            binder.context, node, items, array_of(left.type.unconstrained if left.type else TEXT)
        )
    element = items.known_type.element
    return replace(bound, args=(bound.args[0], items)) if element is not None and element.is_text else bound


_METHODS: Final[dict[type[syntax.Expression], Callable[[Bind, ExpressionBinder, Any], Expr]]] = {
    syntax.Call: _call,
    syntax.ColumnRef: _column,
    syntax.Operator: _operator,
    syntax.Quantified: _quantified,
}


@LEVEL_0.replaces(conversions.comparison_types)
def _comparison_types(current: AnyFunction, left: SqlType, right: SqlType) -> Any:
    """A bigint compares exactly with a float, and char(n) beside text ignores the trailing spaces of both."""
    if left.is_numeric and right.is_numeric and NUMERIC not in (left, right):
        return left, right
    if left.is_text and right.is_text and BPCHAR.name in (left.name, right.name):
        return BPCHAR, BPCHAR
    return current(left, right)


@LEVEL_0.replaces(conditional.as_left_operand, output_forms.for_output)
def _unconverted(_: AnyFunction, operand: Expr, *others: Any) -> Expr:
    return operand


@LEVEL_0.replaces(NodeBinder.of_common_type)
def _of_own_types(_: AnyFunction, binder: Any, node: Any, arg: Expr, items: Sequence[Expr]) -> Any:
    return items


@LEVEL_0.replaces(texts.text_argument)
def _without_padding(current: AnyFunction, *arguments: Any, padded: bool = False) -> Any:
    return current(*arguments)


@LEVEL_0.replaces(relative_dates.relative_date)
def _no_relative_date(*_: Any) -> None:
    return None
