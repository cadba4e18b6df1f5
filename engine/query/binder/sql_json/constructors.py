"""Binds the SQL/JSON functions that build documents."""

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.sql_json import formats
from exdbsql.engine.query.functions.signatures import Function, Poly, Resolved
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.json_constructors import construct_array, construct_object, with_unique_keys
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BYTEA, JSON, JSONB, TEXT


def parse(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON."""
    value = formats.document(binder, node.args[0], JSON)
    if not clauses.unique_keys:
        return value
    return Call(JSON, value.nullable, node.name, "unique({0})", (value,), names=(("unique", with_unique_keys),))


def scalar(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_SCALAR."""
    return binder.call(node, "to_json", [binder.typed(node.args[0])])


def serialize(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_SERIALIZE."""
    target, _ = formats.result_type(binder, clauses, TEXT)
    if not (target.is_text or target == BYTEA):
        message = f"cannot use type {target} in RETURNING clause of JSON_SERIALIZE()"
        raise binder.context.error(node, message, sqlstate.DATATYPE_MISMATCH)
    text = operators.cast(binder.context, node, formats.document(binder, node.args[0]), TEXT)
    return formats.returned(binder, node, clauses, text)


def container(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_OBJECT and JSON_ARRAY."""
    if clauses.is_query:
        return _array_of_query(binder, node, clauses)
    args = [binder.typed(arg) for arg in _operands(binder, node)]
    is_object, is_jsonb = "object" in node.name, _builds_jsonb(binder, clauses, args)
    options = f"{is_jsonb}, {_omits_nulls(node, clauses)}" + f", {clauses.unique_keys}" * is_object
    result, names = JSONB if is_jsonb else JSON, (("construct", construct_object if is_object else construct_array),)
    template = f"construct({options}, {{all}})"
    function = Function(node.name, (Poly.ANY,), result, template, strict=False, variadic=True, names=names)
    made = operators.call_of(binder.context, node, Resolved(function, (None,) * len(args), result), args)
    return formats.returned(binder, node, clauses, made)


def aggregate(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """JSON_OBJECTAGG and JSON_ARRAYAGG, as calls of ``json_agg`` and its kin."""
    args = _operands(binder, node)
    is_jsonb = _builds_jsonb(binder, clauses, [] if clauses.returning else [binder.bind(arg) for arg in args])
    name = ("jsonb" if is_jsonb else "json") + "_object" * ("object" in node.name) + "_agg"
    name += "_unique" * clauses.unique_keys + "_strict" * _omits_nulls(node, clauses)
    made = binder.bind(replace(node, name=name, args=args, json=None, is_sql_form=True))
    return formats.returned(binder, node, clauses, made)


def _array_of_query(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses) -> Expr:
    """``JSON_ARRAY(query)`` is ``(SELECT JSON_ARRAYAGG(a) FROM (query) q (a))``."""
    at, arg = node.start, node.args[0]
    column = syntax.ColumnRef(at, ("a",), at)
    value: syntax.Expression = column
    if isinstance(arg, syntax.JsonFormatted):
        value, arg = replace(arg, operand=value), arg.operand
    assert isinstance(arg, syntax.Subquery)
    binder.one_column(binder.query(arg.query), node)
    call = replace(node, name="json_arrayagg", args=[value])
    source = syntax.DerivedTable(at, syntax.Alias(at, "q", [syntax.ColumnDefinition(at, "a")], at), arg.query, False)
    query = syntax.Select(at, targets=[syntax.Target(at, call, node.name, at, at)], from_=[source])
    return binder.bind(syntax.Subquery(at, query))


def _operands(binder: ExpressionBinder, node: syntax.Call) -> list[syntax.Expression]:
    """The elements, or the alternating keys and values."""
    if "object" not in node.name:
        return node.args
    parts = []
    for arg in node.args:
        if not isinstance(arg, syntax.JsonMember):
            raise binder.context.error(arg, f"{node.name.upper()} takes key : value", sqlstate.SYNTAX_ERROR)
        parts += [arg.key, arg.value]
    return parts


def _builds_jsonb(binder: ExpressionBinder, clauses: syntax.JsonClauses, args: Sequence[Expr]) -> bool:
    default = JSONB if any(arg.type == JSONB for arg in args) else JSON
    return formats.result_type(binder, clauses, default)[0] == JSONB


def _omits_nulls(node: syntax.Call, clauses: syntax.JsonClauses) -> bool:
    return clauses.on_null == "absent" if clauses.on_null else "array" in node.name
