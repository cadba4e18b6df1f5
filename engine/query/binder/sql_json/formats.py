"""Binds FORMAT JSON and RETURNING, which convert between documents and strings."""

from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import casts
from exdbsql.engine.query.functions.conversions import apply_modifiers
from exdbsql.engine.query.ir.expressions import Const, Expr
from exdbsql.engine.query.semantics import operators
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.pseudo_types import is_pseudo
from exdbsql.schema.types.sql_types import BYTEA, JSON, JSONB, RECORD, TEXT, SqlType


def holds_json(t: SqlType) -> bool:
    """Whether a type can have FORMAT JSON."""
    return t.is_json or t.is_text or t == BYTEA


def document(binder: ExpressionBinder, node: syntax.Expression, target: SqlType | None = None) -> Expr:
    """An argument that is read as JSON, with or without FORMAT JSON. By default only jsonb becomes jsonb."""
    context = binder.context
    value = binder.bind(node.operand if isinstance(node, syntax.JsonFormatted) else node)
    if isinstance(node, syntax.JsonFormatted):
        _check_encoding(binder, node, node.encoding, value.type, sqlstate.DATATYPE_MISMATCH)
        if value.type is not None and not holds_json(value.type):
            message = "cannot use non-string types with explicit FORMAT JSON clause"
            raise context.error(node, message, sqlstate.DATATYPE_MISMATCH)
    if value.type == BYTEA:
        value = binder.call(node, "convert_from", [value, Const(None, False, "UTF8")])
    return operators.cast(context, node, value, target or (JSONB if value.type == JSONB else JSON))


def _check_encoding(binder: ExpressionBinder, node: syntax.Node, encoding: str, t: SqlType | None, state: str) -> None:
    if encoding not in ("", "utf8", "utf16", "utf32"):
        raise binder.context.error(node, f"unrecognized JSON encoding: {encoding}", sqlstate.INVALID_PARAMETER_VALUE)
    if encoding and t != BYTEA:
        raise binder.context.error(node, "JSON ENCODING clause is only allowed for bytea", state)
    if encoding not in ("", "utf8"):
        raise binder.context.unsupported(node, f"the JSON encoding {encoding}")


def result_type(
    binder: ExpressionBinder, clauses: syntax.JsonClauses, default: SqlType
) -> tuple[SqlType, Domain | None]:
    """The base type of RETURNING, and its domain."""
    node = clauses.returning
    if node is None:
        return default, None
    target, domain = base_and_domain(casts.declared_type(binder.context, node))
    if (target.element or target) == RECORD or is_pseudo(target):
        raise binder.context.unsupported(node, "returning a pseudo-type from an SQL/JSON function")
    if clauses.encoding is not None:
        _check_encoding(binder, node, clauses.encoding, target, sqlstate.FEATURE_NOT_SUPPORTED)
        if not holds_json(target):
            raise binder.context.unsupported(node, "FORMAT JSON for a type that is no string")
    return target, domain


def returned(binder: ExpressionBinder, node: syntax.Call, clauses: syntax.JsonClauses, value: Expr) -> Expr:
    """The document of a constructor as the type of RETURNING."""
    context, (target, domain) = binder.context, result_type(binder, clauses, value.known_type)
    if target == BYTEA:
        value = binder.call(
            node, "convert_to", [operators.cast(context, node, value, TEXT), Const(None, False, "UTF8")]
        )
    else:
        value = apply_modifiers(operators.cast(context, node, value, target.unconstrained), target, explicit=False)
    return value if domain is None else domain_casts.checked(context.dictionary, domain, value)
