"""Binds the system information functions that need the dictionary."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.system.path_functions import following_session
from exdbsql.engine.query.binder.system.role_functions import (
    CURRENT_USER,
    INQUIRIES,
    PrivilegeInquiry,
    role_name,
)
from exdbsql.engine.query.binder.system.system_relations import catalog_source, new_source
from exdbsql.engine.query.catalog.lookups import Lookups
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.information_functions import SET_COLUMNS, SIGNATURES, Overloads
from exdbsql.engine.query.functions.signatures import Function, resolve
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.sql_types import OID, REGCLASS, TEXT, SqlType
from exdbsql.schema.versioning.overrides import overridable


@overridable
def alias_cast(binder: ExpressionBinder, node: syntax.Cast) -> Expr | None:
    """Bind a cast to ``unknown``. Return None for other casts."""
    target = system_type_name(node.type)
    if target == "unknown" and isinstance(node.operand, syntax.Null | syntax.String):  # pg_dump writes NULL::unknown.
        return binder.bind(node.operand)
    return None


def _optional_oid(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``to_regclass`` and the like."""
    return _with_implementation(binder.context, _call(binder, node, ((TEXT,),), SqlType(node.name.removeprefix("to_"))))


def _sequence_function(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``nextval`` and the like find their sequence by name, so a name is not converted to an OID and back."""
    args = list(node.args)
    if args and isinstance(cast := args[0], syntax.Cast) and system_type_name(cast.type) == "regclass":
        args[0] = cast.operand
    bound = [binder.bind(arg) for arg in args]
    if bound and bound[0].type is not None and bound[0].type.is_integer:
        bound[0] = convert(bound[0], REGCLASS)
    return binder.call(node, node.name, bound)


def system_type_name(node: syntax.TypeName) -> str:
    """The lower-case spelling of a type without a system schema. Only ``"char"`` keeps its quotes."""
    text = node.text.lower()
    if len(node.parts) == 2 and node.parts[0] in SYSTEM_SCHEMAS:
        text = text.partition(".")[2].lstrip()
    return text if text.startswith('"char"') or not node.parts[-1].islower() else text.replace('"', "")


def _call(binder: ExpressionBinder, node: syntax.Call, overloads: Overloads, result: SqlType) -> Call:
    name = node.name
    args = [binder.bind(a) for a in node.args]
    if name in INQUIRIES and len(args) == len(overloads[0]) - 1:
        args.insert(0, CURRENT_USER)
    slots = ["txn"] * name.endswith(("_size", "obj_description")) + [f"{{{i}}}" for i in range(len(args))]
    template = f"{name}({', '.join(slots)})"
    candidates = [Function(name, types, result, template, strict=name != "format_type") for types in overloads]
    types = [a.type for a in args]
    found = resolve(candidates, [OID if t and t.is_oid_alias else t for t in types]) or resolve(candidates, types)
    if found is None:
        raise operators.no_function(binder.context, node, name, args)
    return operators.call_of(binder.context, node, found, args)


def _implementation(name: str, names: Names, found: Lookups | None = None) -> Any:
    found = found or Lookups(new_source(names))
    if name in INQUIRIES:
        inquiry = PrivilegeInquiry(INQUIRIES[name], names, found)
        return inquiry.of_column if name == "has_column_privilege" else inquiry
    if name == "pg_get_userbyid":
        return partial(role_name, names.dictionary.access)
    return getattr(found, name) if name in SIGNATURES else partial(found.optional_oid, name.removeprefix("to_"))


def _with_implementation(context: StatementContext, call: Call) -> Call:
    name, path, source = call.name, context.names.path, catalog_source(context)
    function = context.per_dictionary(
        name, lambda known: _implementation(name, Names(known, path), source.at(known).once(Lookups))
    )
    volatility = "stable" if isinstance(function, PerDictionary) else call.volatility
    call = replace(call, nullable=True, names=((name, function),), volatility=volatility)
    return following_session(context, call, partial(_implementation, name))


def _information_function(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    name = node.name
    call = _with_implementation(binder.context, _call(binder, node, *SIGNATURES[name]))
    return binder.set_value(node, call, SET_COLUMNS[name]) if name in SET_COLUMNS else call


FORMS: Final[dict[str, Callable[[ExpressionBinder, syntax.Call], Expr]]] = {
    **dict.fromkeys(SIGNATURES, _information_function),
    **dict.fromkeys(("nextval", "currval", "setval"), _sequence_function),
    **{f"to_{kind}": _optional_oid for kind in OID_ALIASES},
}
