"""Binds system information functions and casts to object identifier types such as ``regclass``.

A value of such a type is the OID where it is compared or passed to a catalog function. It is the object's
name as text where it is a result or is cast to text.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.query.binder.system.role_functions import (
    CURRENT_USER,
    INQUIRIES,
    PrivilegeInquiry,
    role_name,
)
from exdbsql.engine.query.binder.system.system_relations import catalog_source
from exdbsql.engine.query.catalog.lookups import Lookups, elementwise
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.information_functions import IDENTIFIER_TYPES, SIGNATURES, Overloads
from exdbsql.engine.query.functions.signatures import Function, resolve
from exdbsql.engine.query.ir.expressions import Call, Const, Expr
from exdbsql.engine.query.library.single_bytes import integer_to_char, text_to_char
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.base.overrides import overridable
from exdbsql.schema.base.stored_names import SYSTEM_SCHEMAS
from exdbsql.schema.model.search_path import ALL_NAMES, note_names, split_identifiers
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import children, walk
from exdbsql.schema.types.catalog_types import CHAR
from exdbsql.schema.types.sql_types import INTEGER, OID, REGPROC, TEXT, SqlType, array_of

if TYPE_CHECKING:
    from exdbsql.engine.query.binder.scalars.expressions import ExpressionBinder


@overridable
def alias_cast(binder: ExpressionBinder, node: syntax.Cast) -> Expr | None:
    """Bind a cast to ``"char"``, an object identifier type or an array of one. Return None for other casts."""
    target = system_type_name(node.type)
    kind, brackets, _ = target.partition("[")
    if kind == "jsonpath" and not brackets:  # Paths are text, and the functions that take them parse them.
        return operators.cast(binder.context, node, binder.bind(node.operand), TEXT)
    if target == "unknown" and isinstance(node.operand, syntax.Null | syntax.String):  # pg_dump writes NULL::unknown.
        return binder.bind(node.operand)
    if kind == "oid" and _called(node.operand) == "pg_typeof":
        return _converted(binder.context, binder.bind(node.operand), "regtype", "oid")
    if kind == '"char"':
        return _to_char(binder, node, is_array=bool(brackets))
    if kind not in IDENTIFIER_TYPES:
        return None
    arg = binder.bind(node.operand)
    if arg.type is None:
        arg = operators.resolved(binder.context, node, arg, array_of(TEXT) if brackets else TEXT)
    if arg.type == REGPROC:
        arg = convert(arg, OID)
    given = arg.known_type.element or arg.known_type
    if not (given.is_integer or given.is_text) or arg.known_type.is_array != bool(brackets):
        raise binder.context.error(node, f"cannot cast type {arg.type} to {target}", sqlstate.CANNOT_COERCE)
    if given.is_text and _called(_consumer(binder.context, node)) in ("nextval", "currval", "setval"):
        return arg
    if kind == "regclass" and isinstance(node.operand, syntax.String) and not brackets:
        arg = _with_schema(binder.context, arg, node.operand.value)
    oid = _converted(binder.context, arg, kind, "oid") if given.is_text else arg
    return _converted(binder.context, oid, kind, "name") if _is_printed(binder.context, node, given.is_integer) else oid


def _to_char(binder: ExpressionBinder, node: syntax.Cast, *, is_array: bool) -> Expr | None:
    """A cast to ``"char"`` or to its array, which keeps one byte of each value."""
    if isinstance(node.operand, syntax.Array) and not node.operand.elements:
        return None
    arg, target = binder.bind(node.operand), array_of(TEXT) if is_array else CHAR
    if arg.type is None:
        arg = operators.resolved(binder.context, node, arg, target)
    given = arg.known_type.element or arg.known_type
    if not (given.is_text or given == INTEGER):
        raise binder.context.error(node, f'cannot cast type {arg.type} to "char"', sqlstate.CANNOT_COERCE)
    if given.is_text or arg.known_type.is_array != is_array:
        arg = operators.cast(binder.context, node, arg, target)
    function = integer_to_char if given == INTEGER else text_to_char
    names = ("elementwise", elementwise), (function.__name__, function)
    return Call(target, arg.nullable, "cast", f"elementwise({function.__name__}, {{0}})", (arg,), names=names)


def _with_schema(context: StatementContext, value: Expr, name: str) -> Expr:
    """A constant of a stored text that names a relation. The session's search path must not change its meaning."""
    session, parts = context.catalog_names, split_identifiers(name)
    if session.path.database or len(parts) > 1 or not context.names.path.is_stored:
        return value
    return Const(TEXT, False, session.qualified(parts[0])) if session.is_relation(parts[0]) else value


def identifier_variable(context: StatementContext, node: syntax.Expression, value: Expr) -> Expr:
    """A routine's variable of a type such as ``regclass``, which holds a name, as an OID where its place needs one."""
    if not _holds_name(value.type):
        return value
    match parent := _consumer(context, node):
        case syntax.InList() | syntax.InQuery():
            is_oid = not any(isinstance(one, syntax.String) or _called(one) == "pg_typeof" for one in children(parent))
        case syntax.Cast():
            is_oid = system_type_name(parent.type) in ("oid", "int", "int4", "integer", "int8", "bigint")
        case _:
            is_oid = _called(parent) in SIGNATURES
    return _converted(context, value, value.known_type.name, "oid") if is_oid else value


def compared_identifiers(context: StatementContext, left: Expr, right: Expr) -> tuple[Expr, Expr]:
    """The operands of a comparison. A routine's value of a type such as ``regclass`` meets an OID as an OID."""
    if right.type == OID and _holds_name(left.type):
        return _converted(context, left, left.known_type.name, "oid"), right
    if left.type == OID and _holds_name(right.type):
        return left, _converted(context, right, right.known_type.name, "oid")
    return left, right


def _holds_name(t: SqlType | None) -> bool:
    return t is not None and t.name in IDENTIFIER_TYPES and t != REGPROC and t.definition is not None


def identifier_argument(context: StatementContext, value: Expr, target: SqlType) -> Expr:
    """An OID as the name that a routine's parameter of a type such as ``regclass`` holds."""
    is_needed = value.type == OID and _holds_name(target)
    return replace(_converted(context, value, target.name, "name"), type=target) if is_needed else value


def _optional_oid(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    """``to_regclass`` and the like."""
    kind = node.name.removeprefix("to_")
    (arg,) = _call(binder, node, ((TEXT,),), OID).args
    oid = replace(_converted(binder.context, arg, kind, "optional_oid"), nullable=True)
    return _converted(binder.context, oid, kind, "name") if _is_printed(binder.context, node, False) else oid


def system_type_name(node: syntax.TypeName) -> str:
    """The lower-case spelling of a type without a system schema. Only ``"char"`` keeps its quotes."""
    text = node.text.lower()
    if len(node.parts) == 2 and node.parts[0] in SYSTEM_SCHEMAS:
        text = text.partition(".")[2].lstrip()
    return text if text.startswith('"char"') or not node.parts[-1].islower() else text.replace('"', "")


def _called(node: syntax.Node | None) -> str:
    return node.name if isinstance(node, syntax.Call) else ""


def _consumer(context: StatementContext, node: syntax.Node) -> syntax.Node | None:
    """The node that has `node` as an operand or as an item of its select list."""
    tree, parents = context.fragment or context.tree, _once(context, "parents", dict)
    if tree is not None and tree not in parents:
        parents.update({tree: None} | {child: parent for parent in walk(tree) for child in children(parent)})
    parent: syntax.Node | None = parents.get(node)
    return _consumer(context, parent) if isinstance(parent, syntax.Target) else parent


def _is_printed(context: StatementContext, node: syntax.Expression, default: bool) -> bool:
    """Whether the place of an object identifier calls for the name instead of the OID."""
    match parent := _consumer(context, node):
        case syntax.Cast():
            return system_type_name(parent.type).startswith(("text", "varchar", "name", "character varying"))
        case syntax.Operator(op="=" | "<>") | syntax.InList() | syntax.InQuery():
            operands = children(parent)
            if any(_called(one) == "pg_typeof" for one in operands):
                return True
            return default and any(isinstance(one, (syntax.String, syntax.Parameter)) for one in operands)
        case syntax.Operator(op="||") | syntax.Select() if parent is context.tree or isinstance(
            parent, syntax.Operator
        ):
            return default or not context.names.path.is_stored  # Stored definitions keep the types that they had.
    return default and _called(parent) not in FORMS


def _converted(context: StatementContext, arg: Expr, kind: str, method: str) -> Call:
    name, result = f"{kind}_{method}", TEXT if method == "name" else OID
    function = _once(
        context, name, lambda: partial(elementwise, text_cache(128)(partial(getattr(_lookups(context), method), kind)))
    )
    result = array_of(result) if arg.known_type.is_array else result
    return Call(result, arg.nullable, "cast", f"{name}({{0}})", (arg,), names=((name, function),))


def _once(context: StatementContext, name: str, make: Callable[[], Any]) -> Any:
    """The result of `make`. It is the same object throughout a statement, so that equal calls are equal."""
    if name not in context.made:
        context.made[name] = make()
    return context.made[name]


def _lookups(context: StatementContext) -> Any:
    return _once(context, "lookups", lambda: Lookups(catalog_source(context)))


def _call(binder: ExpressionBinder, node: syntax.Call, overloads: Overloads, result: SqlType) -> Call:
    name = node.name
    args = [binder.bind(a) for a in node.args]
    if name in INQUIRIES and len(args) == len(overloads[0]) - 1:
        args.insert(0, CURRENT_USER)
    slots = ["txn"] * name.endswith("_size") + [f"{{{i}}}" for i in range(len(args))]
    template = f"{name}({', '.join(slots)})"
    candidates = [Function(name, types, result, template, strict=name != "format_type") for types in overloads]
    found = resolve(candidates, [a.type for a in args])
    if found is None:
        raise operators.no_function(binder.context, node, name, args)
    return operators.call_of(binder.context, node, found, args)


def _implementation(context: StatementContext, name: str) -> Any:
    note_names(ALL_NAMES)
    if name in INQUIRIES:
        inquiry = PrivilegeInquiry(INQUIRIES[name], context.names, _lookups(context))
        return lambda role, target, *rest: inquiry(
            role, target, rest[-1]
        )  # Columns have the privileges of their table.
    if name == "pg_get_userbyid":
        return partial(role_name, context.dictionary.access)
    return getattr(_lookups(context), name)


def _information_function(binder: ExpressionBinder, node: syntax.Call) -> Expr:
    name = node.name
    function = _once(binder.context, name, partial(_implementation, binder.context, name))
    return replace(_call(binder, node, *SIGNATURES[name]), nullable=True, names=((name, function),))


FORMS: Final[dict[str, Callable[[ExpressionBinder, syntax.Call], Expr]]] = {
    **dict.fromkeys(SIGNATURES, _information_function),
    **{f"to_{kind}": _optional_oid for kind in IDENTIFIER_TYPES},
}
