"""Decides what a call refers to: a window function, an aggregate, a special form or a function of the table."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.functions import (
    aggregates,
    datetimes,
    json_records,
    special_functions,
    variadic,
)
from exdbsql.engine.query.binder.routines import built_in_calls, named_arguments, routine_calls, routine_lookup
from exdbsql.engine.query.binder.scalars import casts, conditional, field_domains, records, texts, whole_rows
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, WINDOW_FUNCTIONS, is_aggregate_name
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import resolve
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.other_dialects import standard_call
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import install_hint, listing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, TEMPORARY_SCHEMA, bare_name
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.sql_json import SQL_JSON_NAMES, is_sql_json
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.type_names import LATEST_TYPE_NAMES, names_folder_type, unreserved_folder

FORMS: Final[dict[str, Callable[[ExpressionBinder, syntax.Call], Expr]]] = {
    **special_functions.FORMS,
    **conditional.FORMS,
    **datetimes.FORMS,
    **field_domains.FORMS,
    **json_records.FORMS,
    **texts.FORMS,
}
"""The functions that no signature describes. Each is given a call that has nothing but arguments."""

_VARIADIC_FORMS: Final = frozenset({"concat", "concat_ws", "num_nulls", "num_nonnulls"})


def bind(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """Bind a call of any kind."""
    context, clause = binder.context, binder.clause
    context.names.require_database(node.database)
    match = None
    if context.dictionary.routines and not (node.is_sql_form or _is_typed_literal(context, node)):
        match = routine_lookup.find(binder, node, is_built_in=_is_built_in(context, node))
        if match is None and node.name != bare_name(node.name):
            node = replace(node, name=bare_name(node.name))
    if match is None and (field := records.field_by_call(binder, node, is_built_in=_may_take_row(context, node))):
        return field
    if match is None and is_sql_json(node) and not _is_registered_by_user(context, node):
        from exdbsql.engine.query.binder.sql_json import forms  # Few statements need it.

        return forms.bind(binder, node)
    if match is None and _is_cast(context, node):
        cast = binder.bind(_as_cast(node))
        if isinstance(node.args[0], syntax.Row) or whole_rows.source_of(binder, node.args[0]) is not None:
            raise context.error(node, f"function {node.name}(record) does not exist", sqlstate.UNDEFINED_FUNCTION)
        return cast
    if match is None:
        node = named_arguments.positional(context, identified(context, node))
        if not _is_registered_by_user(context, node):
            built_in_calls.require_execute(binder, node)
    if node.over is not None:
        if binder.add_window is None:
            raise context.error(node, f"window functions are not allowed in {clause}", sqlstate.WINDOWING_ERROR)
        return binder.add_window(binder, node, match)
    if match.routine.aggregation if match else is_aggregate(context, node):
        return aggregates.bind(binder, node, match)
    if match is not None:
        _refuse_clauses(context, node)
        return routine_calls.function(binder, node, match)
    if node.name in WINDOW_FUNCTIONS:
        raise context.error(node, f"window function {node.name} requires an OVER clause", sqlstate.WRONG_OBJECT_TYPE)
    if _has_clauses(node) and node.name not in FORMS and node.name not in REGISTRY.functions:
        binder.overloads(node, node.name)  # An unknown name is reported first.
    _refuse_clauses(context, node)
    form = None if _is_user_defined(context, node) else FORMS.get(node.name)
    if node.is_variadic and (form is None or node.name not in _VARIADIC_FORMS):
        return variadic.call(binder, node)
    if form is not None:
        return form(binder, node)
    if len(node.args) == 1 and node.schema is None and not _is_built_in(context, node):
        with suppress(ProgrammingError):  # ``name(row)`` is ``row.name``
            return records.field(binder, syntax.Field(node.start, node.args[0], node.name))
    args = [records.argument(binder, a, node.name) for a in node.args]
    if len(args) == 1 and (converted := _conversion(binder, node, args[0])) is not None:
        return converted
    return binder.call(node, node.name, args)


def _conversion(binder: ExpressionBinder, node: syntax.Call, value: Expr) -> Expr | None:
    """A call such as ``daterange(text)`` is a cast, because no function with the type's name takes the argument."""
    if value.type is None or not (node.name in TYPES.by_short_name or unreserved_folder(node.name)):
        return None
    context, types = binder.context, [value.type]
    if _is_user_defined(context, node) or resolve(binder.overloads(node, node.name, types), types):
        return None
    target = casts.declared_type(context, _as_cast(node).type)
    return operators.cast(context, node, value, target) if value.type.is_text or value.type == target else None


def json_formatted(binder: ExpressionBinder, node: syntax.JsonFormatted) -> Expr:
    """``value FORMAT JSON``."""
    from exdbsql.engine.query.binder.sql_json import formats  # Few statements need it.

    return formats.document(binder, node)


def _is_registered_by_user(context: StatementContext, node: syntax.Call) -> bool:
    return _is_user_defined(context, node) or (node.name in context.aggregates and not node.is_sql_form)


def _is_built_in(context: StatementContext, node: syntax.Call) -> bool:
    """Whether a call may mean something other than a routine of the dictionary."""
    if node.schema not in (None, *SYSTEM_SCHEMAS):
        return _is_cast(context, node) or _is_in_extension(context, node)
    name = bare_name(node.name)
    is_registered = name in context.functions or name in context.aggregates
    return is_registered or is_built_in_function(name) or _is_cast(context, node) or _is_in_extension(context, node)


def _may_take_row(context: StatementContext, node: syntax.Call) -> bool:
    """Like `_is_built_in`. The latest types and their functions take no row, so ``path(row)`` remains its field."""
    folders = listing("types", node.name) + listing("functions", node.name)
    is_latest = bool(folders) and all(LATEST_TYPE_NAMES.intersection(one.types) for one in folders)
    is_own = is_latest and node.name not in AGGREGATE_NAMES and node.name not in REGISTRY.functions
    return node.name in context.functions or (not is_own and _is_built_in(context, node))


def _is_typed_literal(context: StatementContext, node: syntax.Call) -> bool:
    """Whether a call is a cast even if a routine fits. Stored calls of a routine may be older than the type."""
    if len(node.args) != 1 or not isinstance(node.args[0], syntax.String):
        return False
    is_newer = node.name in LATEST_TYPE_NAMES and names_folder_type([node.name], context.names.types)
    return not is_newer and _is_cast(context, node)


def is_built_in_function(name: str) -> bool:
    """Whether every database has a function or an aggregate of this name."""
    is_core = any(name in names for names in (REGISTRY.functions, FORMS, AGGREGATE_NAMES, WINDOW_FUNCTIONS))
    return is_core or name in SQL_JSON_NAMES or any(one.version is None for one in listing("functions", name))


def _is_in_extension(context: StatementContext, node: syntax.Call) -> bool:
    """Whether the name of a call reaches the functions of an installed extension."""
    folders = listing("functions", name := bare_name(node.name)) + listing("refused", name)
    return any(one.version is not None and context.names.reaches(one, node.schema) for one in folders)


def _invisible(context: StatementContext, node: syntax.Call) -> ProgrammingError:
    hint = next((install_hint(one) for one in listing("functions", node.name) if one.version), None)
    name = ".".join(filter(None, (node.schema, node.name)))
    return context.error(node, f"function {name} does not exist", sqlstate.UNDEFINED_FUNCTION, hint)


def field(binder: ExpressionBinder, node: syntax.Field) -> Expr:
    """``(value).name``, which may be the call of a routine."""
    if node.name is None or not binder.context.dictionary.routines:
        return records.field(binder, node)
    call = syntax.Call(node.operand.start, node.name, [node.operand])
    return or_function(binder, node, lambda: records.field(binder, node), call)


def or_function(binder: ExpressionBinder, node: syntax.Node, bind_field: Callable[[], Expr], call: syntax.Call) -> Expr:
    """The field of a row, or else the `call` of the routine of that name with the row."""
    context = binder.context
    try:
        return bind_field()
    except ProgrammingError as error:
        is_missing = error.sqlstate in (sqlstate.UNDEFINED_COLUMN, sqlstate.WRONG_OBJECT_TYPE)
        if is_missing and context.field_call_names and (found := context.field_call_names.routines((call.name,))):
            call = replace(call, name=next((one.name for one in found if one.takes(1)), call.name))
        if is_missing and routine_lookup.visible_routines(context.call_names, None, call.name):
            with suppress(ProgrammingError):
                value = bind(binder, call)
                if context.name_log is not None and call in context.called:
                    context.name_log.field_calls[node.start] = context.called[call]
                return value
        raise


def identified(context: StatementContext, node: syntax.Call) -> syntax.Call:
    """The call under its function's own name. Only the system schemas have built-in functions."""
    if _is_in_extension(context, node):
        return node
    if listing("functions", node.name) and not _is_built_in(context, node) and node.schema is None:
        raise _invisible(context, node)
    if node.schema is not None and node.schema not in SYSTEM_SCHEMAS:
        if node.schema not in (*context.names.schemas, TEMPORARY_SCHEMA):
            raise context.error(node, f'schema "{node.schema}" does not exist', sqlstate.INVALID_SCHEMA_NAME)
        raise _invisible(context, node)
    return node if node.name in context.functions or node.name in context.aggregates else standard_call(node)


def is_aggregate(context: StatementContext, node: syntax.Call) -> bool:
    """Whether an `identified` call names an aggregate. ``rank`` and its kin do so with WITHIN GROUP."""
    name = node.name
    is_shadowed = name in FORMS or (name in context.functions and name not in AGGREGATE_NAMES)
    is_registered = not is_shadowed and is_aggregate_name(name, context.names.extensions)
    return is_registered or name in context.aggregates or (node.is_within_group and name in WINDOW_FUNCTIONS)


def _has_clauses(node: syntax.Call) -> bool:
    return bool(node.is_star or node.is_distinct or node.order or node.filter is not None)


def _refuse_clauses(context: StatementContext, node: syntax.Call) -> None:
    if not _has_clauses(node):
        return
    if node.is_star:
        clause = f"{node.name}(*)"
    elif node.is_distinct:
        clause = "DISTINCT"
    else:
        clause = "WITHIN GROUP" if node.is_within_group else "ORDER BY" if node.order else "FILTER"
    message = f"{clause} specified, but {node.name} is not an aggregate function"
    raise context.error(node, message, sqlstate.WRONG_OBJECT_TYPE)


def _is_cast(context: StatementContext, node: syntax.Call) -> bool:
    """Whether a call has one plain argument and the name of a type, as ``float8(x)``, and no function has that name."""
    name = node.name
    if name in REGISTRY.functions or name in FORMS or name in context.functions or len(node.args) != 1:
        return False
    if node.is_distinct or node.is_variadic or node.order or node.filter or node.over or is_aggregate(context, node):
        return False
    parts = list(filter(None, (node.schema, name)))
    if (folder := unreserved_folder(name)) is not None:
        if names_folder_type(parts, context.names.types):
            return name not in folder.functions or _has_literal_of_type(context, node)
    elif name in TYPES.by_short_name:
        is_function = bool(listing("functions", name)) and not _has_literal_of_type(context, node)
        return node.schema in (None, "pg_catalog") and not (is_function or TYPES.by_short_name[name].is_pseudo)
    return context.names.type(parts) in context.dictionary.types


def _has_literal_of_type(context: StatementContext, node: syntax.Call) -> bool:
    """A string constant prefers a type to the function of its name. A multirange's constructor still takes a range."""
    argument = node.args[0]
    if not isinstance(argument, syntax.String):
        return False
    return not node.name.endswith("multirange") or context.literal_value(argument).lstrip().startswith("{")


def _as_cast(node: syntax.Call) -> syntax.Cast:
    parts = tuple(filter(None, (node.schema, node.name)))
    is_built_in = not unreserved_folder(node.name) and node.name in TYPES.by_short_name and node.name != "char"
    quoted = ('"char"' if part == "char" else quote_name(part) for part in parts)
    text = node.name if is_built_in else ".".join(quoted)
    return syntax.Cast(node.start, node.args[0], syntax.TypeName(node.start, text, parts, (), False))


def _is_user_defined(context: StatementContext, node: syntax.Call) -> bool:
    own = () if node.is_sql_form else context.functions.get(node.name, ())
    return any(function.variadic or len(function.args) == len(node.args) for function in own)
